"""Watches of tables and topics, with decoded events."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Literal, Self, TypeAlias, TypeVar

from .._async import AsyncWatch as UntypedAsyncWatch
from .._events import Event
from .._sync import Watch as UntypedWatch
from ._values import decode

K = TypeVar("K")
R = TypeVar("R")


@dataclass(frozen=True)
class Row[K, R]:
    """A row of the initial snapshot, or one that was written."""

    type: Literal["present", "put"]
    key: K
    row: R
    revision: str


@dataclass(frozen=True)
class Removed[K]:
    """A row was removed by a call, or by a timer."""

    type: Literal["delete", "expired"]
    key: K
    revision: str


@dataclass(frozen=True)
class Marker:
    """`synced` ends the initial snapshot. After `reset` it begins again: discard the rows so far."""

    type: Literal["synced", "reset"]


RowEvent: TypeAlias = Row[K, R] | Removed[K] | Marker


@dataclass(frozen=True)
class Message[T]:
    """A message of a typed topic."""

    topic: str
    """The topic's name, perhaps with `/` and more."""
    payload: T
    revision: str


def row_event(key: object, row: object, event: Event) -> RowEvent[Any, Any] | None:
    match event.type:
        case "present" | "put":
            return Row(event.type, decode(key, event.primary_key), decode(row, event.value), event.revision)
        case "delete" | "expired":
            return Removed(event.type, decode(key, event.primary_key), event.revision)
        case "synced" | "reset":
            return Marker(event.type)
    return None


def message(topic: str, payload: object, event: Event) -> Message[Any] | None:
    # The node also sends topics whose names only begin with this one.
    if event.type != "publish" or str(event.key).partition("/")[0] != topic:
        return None
    return Message(str(event.key), decode(payload, event.value), event.revision)


class Watch[T]:
    """A `hostd.Watch` whose events are decoded."""

    def __init__(self, watch: UntypedWatch, convert: Callable[[Event], T | None]) -> None:
        self._watch = watch
        self._convert = convert

    @property
    def resume_from(self) -> str | None:
        """The `from_revision` with which a new watch continues this one."""
        return self._watch.resume_from

    def close(self) -> None:
        """Ends the watch. Any thread may call this."""
        self._watch.close()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        while (item := self._convert(next(self._watch))) is None:
            pass
        return item

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncWatch[T]:
    """A `hostd.AsyncWatch` whose events are decoded. It begins in `async with`, or else with the first iteration."""

    def __init__(self, watch: UntypedAsyncWatch, convert: Callable[[Event], T | None]) -> None:
        self._watch = watch
        self._convert = convert

    @property
    def resume_from(self) -> str | None:
        """The `from_revision` with which a new watch continues this one."""
        return self._watch.resume_from

    def close(self) -> None:
        """Ends the watch."""
        self._watch.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        while (item := self._convert(await anext(self._watch))) is None:
            pass
        return item

    async def __aenter__(self) -> Self:
        await self._watch.__aenter__()
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
