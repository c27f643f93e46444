"""Calls and watches of one plugin. Replies, rows and payloads are decoded by the annotations that callers pass."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Any, TypeVar, cast

from .._async import AsyncClient
from .._errors import RejectedError
from .._request import CallOptions
from .._sync import Client
from ._values import decode
from ._watch import AsyncWatch, Message, RowEvent, Watch, message, row_event

T = TypeVar("T")

Encoded = Mapping[str, Any]
Rejections = Mapping[str, type[RejectedError]]


@contextmanager
def _raising(rejections: Rejections) -> Iterator[None]:
    """Gives a rejection the class of its code."""
    try:
        yield
    except RejectedError as error:
        if kind := rejections.get(error.plugin_code or ""):
            raise kind(error.code, error.message, error.plugin_code, error.field) from None
        raise


class Plugin:
    """A plugin, for threads."""

    def __init__(self, client: Client, name: str, rejections: Rejections) -> None:
        self._client = client
        self._name = name
        self._rejections = rejections

    # `type[T]` alone would refuse annotations such as `int | None`. Type checkers take `T` from the caller's result.
    def call(
        self, command: str, arguments: Encoded, reply: type[T] | object, options: CallOptions | None, *, writes: bool
    ) -> T:
        with _raising(self._rejections):
            json = self._client.call_typed(self._name, command, arguments, writes=writes, **options or {})
        return cast(T, decode(reply, json))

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

    async def call(
        self, command: str, arguments: Encoded, reply: type[T] | object, options: CallOptions | None, *, writes: bool
    ) -> T:
        with _raising(self._rejections):
            json = await self._client.call_typed(self._name, command, arguments, writes=writes, **options or {})
        return cast(T, decode(reply, json))

    def watch_table(
        self, table: str, key: object, row: object, prefix: str, present: bool, from_revision: str | None
    ) -> AsyncWatch[RowEvent[Any, Any]]:
        watch = self._client.watch(self._name, prefix=f"{table}/{prefix}", present=present, from_revision=from_revision)
        return AsyncWatch(watch, partial(row_event, key, row))

    def watch_topic(self, topic: str, payload: object, from_revision: str | None) -> AsyncWatch[Message[Any]]:
        watch = self._client.watch(self._name, topics=topic, from_revision=from_revision)
        return AsyncWatch(watch, partial(message, topic, payload))
