"""One live query: keeps the newest reply, never goes back, and subscribes again when it has to.

All of it runs on the event loop. So a reader runs only between two messages of a node, and no query is behind another.
"""

import asyncio
import contextlib
import json
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Self, TypeAlias, TypedDict

from ._config import check_names
from ._connection import Connection, Message, log
from ._core import Core
from ._errors import SAME_ELSEWHERE, TRANSIENT, Error, cancelled, from_wire
from ._request import CallOptions, Request, decode_reply
from ._scope import Scope
from ._waiting import Backoff

_WARN_SECONDS = 10
_REFRESH_SECONDS = 5


class LiveOptions(TypedDict, total=False):
    """The keyword arguments of `live` and `live_typed`."""

    database: int | None
    """The plugin's database. By default 0."""
    stale: bool
    """The first reply may be old."""
    timeout: float | None
    """Seconds until the first reply, instead of the client's timeout."""


def call_options(options: LiveOptions) -> CallOptions:
    """Leaves out `stale`, which only the first subscription has."""
    check_names(options, LiveOptions.__optional_keys__)
    return {"database": options.get("database"), "timeout": options.get("timeout")}


@dataclass(frozen=True)
class Update[T]:
    """What the command of a live query replies at one revision, or its rejection."""

    revision: str
    _value: T
    error: Error | None = None
    """The rejection, such as a `NotFoundError`. The query goes on after it."""

    @property
    def value(self) -> T:
        """The reply. Raises `error` if there is one."""
        if self.error:
            raise self.error
        return self._value


Convert: TypeAlias = Callable[[Update[Any]], Update[Any]]


class LiveQuery:
    def __init__(self, core: Core, request: Request, options: LiveOptions, convert: Convert | None = None) -> None:
        self._core = core
        self._route = core.cluster.live_route
        self._request = request
        self._convert = convert
        self._is_stale = bool(options.get("stale"))
        self._scope = Scope()
        self._task: asyncio.Task[None] | None = None
        # The connection, the request's id, and a future for the error that ends the request.
        self._subscription: tuple[Connection, int, asyncio.Future[Error | None]] | None = None
        self._backoff = Backoff(0.02, 1)
        self._last_error: Error | None = None
        self._failure: Error | None = None
        self._changed = asyncio.Event()
        self._unread: Message | None = None
        # The route's count when the unread reply came.
        self._slow_writes = 0
        self._delivered: str | None = None
        self._has_begun = False
        self._is_closed = False
        # The present subscription has replied.
        self._is_current = False
        self._has_deadline = True

    def in_group(self, changed: asyncio.Event, *, has_deadline: bool = True) -> Self:
        """Sets this event at each change, for a reader of several queries."""
        self._changed, self._has_deadline = changed, has_deadline
        return self

    async def begin(self) -> None:
        """Waits for the first reply, at most as long as a call may take."""
        await self._wait_for(lambda: self._has_begun)

    async def next(self, seconds: float | None = None) -> Update[Any] | None:
        """`None` after `seconds`, or if the query is closed. An interruption loses nothing."""
        deadline = None if seconds is None else asyncio.get_running_loop().time() + seconds
        if self._has_news() and self._slow_writes != self._route.slow_writes:
            await self._refresh()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                await self._wait_for(self._has_news)
        return self.take()

    def poll(self) -> bool:
        """Starts the query. All queries for which this is true are of one revision."""
        self._start()
        if self._failure:
            raise self._failure
        if self._has_news() and self._slow_writes != self._route.slow_writes:
            self._restart()
        return self._is_current

    def take(self) -> Update[Any] | None:
        """The unread update, if there is one."""
        if not self._has_news() or (message := self._unread) is None:
            return None
        self._unread, self._delivered = None, _content(message)
        revision, data = str(message.get("revision")), message.get("data")
        update: Update[Any]
        if message["event"] == "rejected":
            update = Update(revision, None, from_wire(data))
        else:
            update = Update(revision, data if self._request.typed else decode_reply(data))
        return self._convert(update) if self._convert else update

    def close(self) -> None:
        self._is_closed = True
        self._scope.abort(cancelled())
        self._restart()
        self._changed.set()

    async def _refresh(self) -> None:
        """Replaces a reply that may be older than a write. Even a poll waits, or the next write outdates it again."""
        self._restart()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_REFRESH_SECONDS):
                await self._wait_for(lambda: self._unread is not None)

    def _has_news(self) -> bool:
        if self._unread and _content(self._unread) == self._delivered:
            self._unread = None
        return self._unread is not None

    def _start(self) -> None:
        if not self._task and not self._is_closed:
            self._task = asyncio.create_task(self._run())

    async def _wait_for(self, condition: Callable[[], bool]) -> None:
        self._start()
        while not self._is_closed and not condition():
            if self._failure:
                raise self._failure
            self._changed.clear()
            await self._changed.wait()

    async def _run(self) -> None:
        seconds = self._request.timeout or self._core.timeout
        try:
            await self._core.run(self._scope, self._follow(), seconds)
        except TimeoutError:
            cluster = self._core.cluster
            late = Error("timeout", f"no reply within {seconds:g} s; check the cluster with `hostctl status`")
            self._failure = (self._last_error or late) if cluster.is_connected else cluster.unreachable()
        except Error as error:
            self._failure = error
        finally:
            self._failure = self._failure or cancelled()
            self._restart()
            self._changed.set()

    async def _follow(self) -> None:
        if not self._has_deadline:
            self._scope.move_deadline(None)
        while True:
            connection = await self._connection()
            self._route.move_to(connection)
            if error := await self._subscribe(connection):
                if error.code not in TRANSIENT:
                    raise error
                if error.code not in SAME_ELSEWHERE:
                    self._core.cluster.avoid(connection)
                self._last_error = error
                await asyncio.sleep(self._backoff.next())

    async def _connection(self) -> Connection:
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_WARN_SECONDS):
                    return await self._core.cluster.connection()
            log.warning("no node serves the live query; trying again: %s", self._core.cluster.unreachable())

    def _subscribe(self, connection: Connection) -> asyncio.Future[Error | None]:
        ended: asyncio.Future[Error | None] = asyncio.get_running_loop().create_future()
        properties = b'"op":"subscribe",%b%b' % (self._request.properties, b',"stale":true' if self._is_stale else b"")
        self._subscription = connection, connection.request(properties, self._receive), ended
        self._route.restarts.add(self._restart)
        return ended

    def _receive(self, message: Message | None) -> None:
        if message is None:
            self._restart(Error("unreachable", "the connection was lost; check that hostd runs"))
        elif "event" not in message:
            self._restart(from_wire(message.get("error")))
        elif message["event"] in ("reply", "rejected"):
            self._unread, self._slow_writes = message, self._route.slow_writes
            # A stale read at another node could go back in time.
            self._has_begun, self._is_current, self._is_stale = True, True, False
            self._backoff = Backoff(0.02, 1)
            self._scope.move_deadline(None)
            self._changed.set()

    def _restart(self, error: Error | None = None) -> None:
        """Ends the subscription. Its unread reply could be older than a later write, so it is dropped."""
        self._unread, self._is_current = None, False
        if self._subscription:
            (connection, request_id, ended), self._subscription = self._subscription, None
            self._route.restarts.discard(self._restart)
            connection.abandon(request_id, cancel=True)
            if not ended.done():
                ended.set_result(error)


def _content(message: Message) -> str:
    """As text, because Python takes 1, 1.0 and True for equal."""
    return json.dumps([message["event"], message.get("data")])
