"""The client for threads."""

import concurrent.futures
import contextlib
import os
import weakref
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Self, Unpack

from ._call import Call
from ._config import ClientOptions, configure
from ._errors import Error, closed, mark_unknown
from ._events import Event, WatchOptions
from ._live import Convert, LiveOptions, LiveQuery, Update, call_options
from ._pages import PagedList, PagedQuery
from ._request import Argument, CallOptions, Request, named, positional
from ._stream import Stream
from ._worker import Worker


class Client:
    """A client that any number of threads may share. It connects when it is first used.

    `servers` are addresses of nodes or URLs, by default those of `HOSTCTL_SERVER`, or 127.0.0.1:11001.
    After a fork, the child gets connections and sessions of its own.
    """

    def __init__(self, servers: str | Iterable[str] | None = None, **options: Unpack[ClientOptions]) -> None:
        self._config = configure(servers, options)
        # By process id. A child that used its parent's session would get the replies to the parent's writes.
        self._workers: dict[int, Worker] = {}
        self._is_closed = False
        weakref.finalize(self, _release, self._workers).atexit = False

    def connect(self) -> None:
        """Connects now, to find a wrong address or wrong credentials before the first call."""
        worker = self._worker()
        worker.submit(worker.core.connect()).result()

    def call(self, command: str, /, *args: Argument, plugin: str | None = None, **options: Unpack[CallOptions]) -> Any:
        """Calls a command, such as `"incr"` or `"kv.incr"`.

        The reply is `None`, `int`, `float`, `str`, `bytes` (only if it is not UTF-8), or a `list` or `dict` of these.
        A write takes effect once, or `outcome_unknown` is true of the exception.
        """
        return self._call(positional(plugin, command, args, options))

    def call_typed(
        self, plugin: str, command: str, arguments: Mapping[str, Any], *, writes: bool, **options: Unpack[CallOptions]
    ) -> Any:
        """Calls a command with named arguments. They and the reply are typed JSON, as `json.loads` returns it.

        `writes` says whether the command writes. A wrong hint costs a round trip or a session, and nothing else.
        """
        return self._call(named(plugin, command, arguments, writes, options))

    def watch(self, plugin: str, **options: Unpack[WatchOptions]) -> Watch:
        """Watches keys or topics. The watch has begun when this returns, so it sees every later change."""
        worker = self._worker()
        return Watch(self, worker, Stream(worker.core, plugin, options))

    def live(
        self, command: str, /, *args: Argument, plugin: str | None = None, **options: Unpack[LiveOptions]
    ) -> Live[Any]:
        """Subscribes to a command that only reads: its reply now, and again whenever it changes.

        The first reply has come when this returns. Once a write of this client has returned, no older state follows.
        """
        worker = self._worker()
        request = positional(plugin, command, args, call_options(options))
        return Live(self, worker, LiveQuery(worker.core, request, options))

    def live_typed(
        self,
        plugin: str,
        command: str,
        arguments: Mapping[str, Any],
        *,
        convert: Convert | None = None,
        **options: Unpack[LiveOptions],
    ) -> Live[Any]:
        """As `live`, with the arguments and replies of `call_typed`. Generated clients decode them in `convert`."""
        worker = self._worker()
        request = named(plugin, command, arguments, False, call_options(options))
        return Live(self, worker, LiveQuery(worker.core, request, options, convert))

    def live_pages(
        self,
        plugin: str,
        command: str,
        arguments: Callable[[str | None], Mapping[str, Any]],
        *,
        row: Callable[[Any], Any] | None = None,
        **options: Unpack[LiveOptions],
    ) -> LivePages[Any]:
        """As `live_typed`, for a command that replies with a page. Each update has all rows that are loaded.

        `arguments` returns those for a cursor, which is `None` at first. `row` converts each row's typed JSON.
        """
        worker = self._worker()
        return LivePages(self, worker, PagedQuery(worker.core, plugin, command, arguments, options, row))

    def close(self) -> None:
        """Ends calls, watches and live queries with the code `closed`, and closes sessions and connections."""
        self._is_closed = True
        if worker := self._workers.get(os.getpid()):
            worker.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _worker(self) -> Worker:
        pid = os.getpid()
        worker = self._workers.get(pid) or self._workers.setdefault(pid, Worker(self._config))
        if self._is_closed:
            raise closed()
        return worker

    def _call(self, request: Request) -> Any:
        worker = self._worker()
        call = Call(worker.core, request)
        future = None
        try:
            future = worker.submit(call.run())
            return _result(future)
        except Error:
            raise
        except BaseException as interruption:
            # Ctrl-C, or another exception of a signal handler. Only a call that has ended can say that it did not run.
            worker.call_soon(call.cancel)
            has_ended = future is not None and concurrent.futures.wait([future], timeout=1).done
            if call.may_have_run or not has_ended:
                mark_unknown(interruption)
            raise


def _result[T](future: concurrent.futures.Future[T]) -> T:
    while not future.done():
        # A signal that comes just before a wait does not interrupt it, and on Windows none does.
        with contextlib.suppress(TimeoutError):
            future.exception(timeout=1)
    return future.result()


def _release(workers: dict[int, Worker]) -> None:
    for worker in workers.values():
        worker.close(wait=False)


class Watch:
    """An iterator of the events of a watch. `Client.watch` makes it."""

    def __init__(self, client: Client, worker: Worker, stream: Stream) -> None:
        # A client that is garbage collected closes itself.
        self._client = client
        self._worker = worker
        self._stream = stream
        self._filling: concurrent.futures.Future[None] | None = None
        self._release = weakref.finalize(self, worker.call_soon, stream.close)
        self._release.atexit = False
        try:
            worker.submit(stream.begin()).result()
        except BaseException:
            self.close()
            raise

    @property
    def resume_from(self) -> str | None:
        """The `from_revision` with which a new watch continues this one. `None` until a snapshot is complete.

        Between the changes of one command, it is that command's revision: a new watch repeats all of them.
        """
        return self._stream.resume_from

    def next(self, timeout: float | None = None) -> Event | None:
        """The next event. `None` after `timeout` seconds without one, or if the watch is closed."""
        if self._worker.is_inherited:
            raise RuntimeError("this watch belongs to the parent process; make a new one after a fork")
        while self._release.alive:
            if event := self._stream.take():
                return event
            # It outlives a timeout, so that a reader who only polls still gets the watch resumed.
            filling = self._filling = self._filling or self._worker.submit(self._stream.fill())
            if not concurrent.futures.wait([filling], timeout).done:
                break
            self._filling = None
            filling.result()
        return None

    def close(self) -> None:
        """Ends the watch. Any thread may call this: an iteration that waits ends without an error."""
        self._release()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        if event := self.next():
            return event
        raise StopIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Live[T]:
    """An iterator of the updates of a live query. A slow reader gets only the newest. `Client.live` makes it."""

    def __init__(self, client: Client, worker: Worker, query: LiveQuery | PagedQuery) -> None:
        # A client that is garbage collected closes itself.
        self._client = client
        self._worker = worker
        self._query = query
        self._release = weakref.finalize(self, worker.call_soon, query.close)
        self._release.atexit = False
        try:
            worker.submit(query.begin()).result()
        except BaseException:
            self.close()
            raise

    def next(self, timeout: float | None = None) -> Update[T] | None:
        """The next update. `None` after `timeout` seconds without one, or if the query is closed."""
        if self._worker.is_inherited:
            raise RuntimeError("this live query belongs to the parent process; make a new one after a fork")
        if not self._release.alive:
            return None
        future = self._worker.submit(self._query.next(timeout))
        try:
            return _result(future)
        finally:
            # After Ctrl-C, nobody would get the update that it takes.
            future.cancel()

    def close(self) -> None:
        """Ends the query. Any thread may call this: an iteration that waits ends without an error."""
        self._release()

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Update[T]:
        if update := self.next():
            return update
        raise StopIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class LivePages[T](Live[PagedList[T]]):
    """An iterator of the updates of a live list. `Client.live_pages` makes it."""

    _query: PagedQuery

    def load_more(self) -> None:
        """Adds a page to the next update, unless one is being loaded or none is left. Any thread may call this."""
        self._worker.call_soon(self._query.load_more)
