"""Calls, watches and live queries of one plugin. Values are decoded by the annotations that callers pass."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any, cast

from .._async import AsyncClient, AsyncLive
from .._errors import Error, RejectedError
from .._live import LiveOptions, Update
from .._request import CallOptions
from .._sync import Client, Live
from ._values import decode
from ._watch import AsyncWatch, Message, RowEvent, Watch, message, row_event

Encoded = Mapping[str, Any]
Rejections = Mapping[str, type[RejectedError]]


def _classified(rejections: Rejections, error: Error) -> Error:
    """Gives a rejection the class of its code."""
    kind = rejections.get(error.plugin_code or "") if isinstance(error, RejectedError) else None
    if not kind:
        return error
    rejection = kind(error.code, error.message, error.plugin_code, error.field)
    rejection.trace_id = error.trace_id
    return rejection


def _decoded(rejections: Rejections, reply: object, update: Update[Any]) -> Update[Any]:
    if update.error:
        return Update(update.revision, None, _classified(rejections, update.error))
    return Update(update.revision, decode(reply, update.value))


@contextmanager
def _raising(rejections: Rejections) -> Iterator[None]:
    try:
        yield
    except RejectedError as error:
        raise _classified(rejections, error) from None


class Plugin:
    """A plugin, for threads."""

    def __init__(self, client: Client, name: str, rejections: Rejections) -> None:
        self._client = client
        self._name = name
        self._rejections = rejections

    # `type[T]` alone would refuse annotations such as `int | None`. Type checkers take `T` from the caller's result.
    def call[T](
        self, command: str, arguments: Encoded, reply: type[T] | object, options: CallOptions | None, *, writes: bool
    ) -> T:
        with _raising(self._rejections):
            json = self._client.call_typed(self._name, command, arguments, writes=writes, **options or {})
        return cast(T, decode(reply, json))

    def live(self, command: str, arguments: Encoded, reply: object, options: LiveOptions | None) -> Live[Any]:
        convert = partial(_decoded, self._rejections, reply)
        return self._client.live_typed(self._name, command, arguments, convert=convert, **options or {})

    def watch_table(
        self, table: str, key: object, row: object, prefix: str, present: bool, from_revision: str | None
    ) -> Watch[RowEvent[Any, Any]]:
        watch = self._client.watch(self._name, prefix=f"{table}/{prefix}", present=present, from_revision=from_revision)
        return Watch(watch, partial(row_event, key, row))

    def watch_topic(self, topic: str, payload: object, from_revision: str | None) -> Watch[Message[Any]]:
        watch = self._client.watch(self._name, topics=topic, from_revision=from_revision)
        return Watch(watch, partial(message, topic, payload))


class AsyncPlugin:
    """A plugin, for asyncio."""

    def __init__(self, client: AsyncClient, name: str, rejections: Rejections) -> None:
        self._client = client
        self._name = name
        self._rejections = rejections

    async def call[T](
        self, command: str, arguments: Encoded, reply: type[T] | object, options: CallOptions | None, *, writes: bool
    ) -> T:
        with _raising(self._rejections):
            json = await self._client.call_typed(self._name, command, arguments, writes=writes, **options or {})
        return cast(T, decode(reply, json))

    def live(self, command: str, arguments: Encoded, reply: object, options: LiveOptions | None) -> AsyncLive[Any]:
        convert = partial(_decoded, self._rejections, reply)
        return self._client.live_typed(self._name, command, arguments, convert=convert, **options or {})

    def watch_table(
        self, table: str, key: object, row: object, prefix: str, present: bool, from_revision: str | None
    ) -> AsyncWatch[RowEvent[Any, Any]]:
        watch = self._client.watch(self._name, prefix=f"{table}/{prefix}", present=present, from_revision=from_revision)
        return AsyncWatch(watch, partial(row_event, key, row))

    def watch_topic(self, topic: str, payload: object, from_revision: str | None) -> AsyncWatch[Message[Any]]:
        watch = self._client.watch(self._name, topics=topic, from_revision=from_revision)
        return AsyncWatch(watch, partial(message, topic, payload))
