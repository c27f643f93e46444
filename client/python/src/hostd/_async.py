"""The client for asyncio."""

import asyncio
import weakref
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Self, Unpack

from ._call import Call
from ._config import ClientOptions, configure
from ._core import Core
from ._events import Event, WatchOptions
from ._live import Convert, LiveOptions, LiveQuery, Update, call_options
from ._pages import PagedList, PagedQuery
from ._request import Argument, CallOptions, named, positional
from ._scope import call_soon
from ._stream import Stream


class AsyncClient:
    """A client for the tasks of one event loop. It connects when it is first used.

    `servers` are addresses of nodes, by default those of `HOSTCTL_SERVER`, or 127.0.0.1:11001.
    """

    def __init__(self, servers: str | Iterable[str] | None = None, **options: Unpack[ClientOptions]) -> None:
        self._core = Core(configure(servers, options))
        self._loop: asyncio.AbstractEventLoop | None = None

    async def connect(self) -> None:
        """Connects now, to find a wrong address or wrong credentials before the first call."""
        self._bind()
        await self._core.connect()

    async def call(
        self, command: str, /, *args: Argument, plugin: str | None = None, **options: Unpack[CallOptions]
    ) -> Any:
        """As `Client.call`. Cancelling the task cancels the call: see `outcome_unknown`."""
        self._bind()
        return await Call(self._core, positional(plugin, command, args, options)).run()

    async def call_typed(
        self, plugin: str, command: str, arguments: Mapping[str, Any], *, writes: bool, **options: Unpack[CallOptions]
    ) -> Any:
        """As `Client.call_typed`."""
        self._bind()
        return await Call(self._core, named(plugin, command, arguments, writes, options)).run()

    def watch(self, plugin: str, **options: Unpack[WatchOptions]) -> AsyncWatch:
        """Watches keys or topics. The watch begins in `async with`, or else with the first iteration."""
        return AsyncWatch(self._bind(), Stream(self._core, plugin, options))

    def live(
        self, command: str, /, *args: Argument, plugin: str | None = None, **options: Unpack[LiveOptions]
    ) -> AsyncLive[Any]:
        """As `Client.live`. The query begins in `async with`, or else with the first iteration."""
        request = positional(plugin, command, args, call_options(options))
        return AsyncLive(self._bind(), LiveQuery(self._core, request, options))

    def live_typed(
        self,
        plugin: str,
        command: str,
        arguments: Mapping[str, Any],
        *,
        convert: Convert | None = None,
        **options: Unpack[LiveOptions],
    ) -> AsyncLive[Any]:
        """As `Client.live_typed`."""
        request = named(plugin, command, arguments, False, call_options(options))
        return AsyncLive(self._bind(), LiveQuery(self._core, request, options, convert))

    def live_pages(
        self,
        plugin: str,
        command: str,
        arguments: Callable[[str | None], Mapping[str, Any]],
        *,
        row: Callable[[Any], Any] | None = None,
        **options: Unpack[LiveOptions],
    ) -> AsyncLivePages[Any]:
        """As `Client.live_pages`."""
        return AsyncLivePages(self._bind(), PagedQuery(self._core, plugin, command, arguments, options, row))

    async def close(self) -> None:
        """Ends calls, watches and live queries with the code `closed`, and closes sessions and connections."""
        self._bind()
        await self._core.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _bind(self) -> asyncio.AbstractEventLoop:
        loop = asyncio.get_running_loop()
        self._loop = self._loop or loop
        if loop is not self._loop:
            raise RuntimeError("this AsyncClient belongs to another event loop; make one for each loop and process")
        return loop


class AsyncWatch:
    """An async iterator of the events of a watch. `AsyncClient.watch` makes it."""

    def __init__(self, loop: asyncio.AbstractEventLoop, stream: Stream) -> None:
        self._stream = stream
        self._is_entered = False
        weakref.finalize(self, call_soon, loop, stream.close)

    @property
    def resume_from(self) -> str | None:
        """As `Watch.resume_from`."""
        return self._stream.resume_from

    def close(self) -> None:
        """Ends the watch. An iteration that waits ends without an error."""
        self._stream.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Event:
        while not self._stream.is_closed:
            if event := self._stream.take():
                return event
            try:
                await self._stream.fill()
            except asyncio.CancelledError:
                # Outside of `async with`, nothing else would tell the node.
                if not self._is_entered:
                    self._stream.suspend()
                raise
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        await self._stream.begin()
        self._is_entered = True
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class AsyncLive[T]:
    """An async iterator of the updates of a live query. `AsyncClient.live` makes it."""

    def __init__(self, loop: asyncio.AbstractEventLoop, query: LiveQuery | PagedQuery) -> None:
        self._query = query
        weakref.finalize(self, call_soon, loop, query.close)

    def close(self) -> None:
        """Ends the query. An iteration that waits ends without an error."""
        self._query.close()

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Update[T]:
        if update := await self._query.next():
            return update
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        try:
            await self._query.begin()
        except BaseException:
            self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


class AsyncLivePages[T](AsyncLive[PagedList[T]]):
    """An async iterator of the updates of a live list. `AsyncClient.live_pages` makes it."""

    _query: PagedQuery

    def load_more(self) -> None:
        """Adds a page to the next update, unless one is being loaded or none is left."""
        self._query.load_more()
