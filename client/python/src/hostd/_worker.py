"""The thread whose event loop does the work of a `Client`."""

import asyncio
import atexit
import os
import selectors
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar

from ._config import Config
from ._core import Core
from ._errors import closed
from ._scope import call_soon

T = TypeVar("T")

# A forked child shares an epoll instance with its parent, and could remove the parent's sockets from it. poll has no
# such state.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)


class Worker:
    """Belongs to one process, and starts with the first `submit`."""

    def __init__(self, config: Config) -> None:
        self.core = Core(config)
        self._pid = os.getpid()
        # Reentrant, because a signal handler or the garbage collector may close the client at any point.
        self._lock = threading.RLock()
        self._thread = threading.Thread(target=self._run, name="hostd-client", daemon=True)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._stop = asyncio.Event()
        self._is_closed = False

    @property
    def is_inherited(self) -> bool:
        """Whether this is a copy in a forked child, where the thread does not exist."""
        return self._pid != os.getpid()

    def submit(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        with self._lock:
            if self._is_closed:
                work.close()
                raise closed()
            if self._loop is None:
                self._loop = asyncio.SelectorEventLoop(_Selector())
                self._thread.start()
                atexit.register(self.close)
            return asyncio.run_coroutine_threadsafe(work, self._loop)

    def call_soon(self, callback: Callable[[], object]) -> None:
        if self._loop and not self.is_inherited:
            call_soon(self._loop, callback)

    def close(self, *, wait: bool = True) -> None:
        if self.is_inherited:
            return
        with self._lock:
            self._is_closed = True
            self.call_soon(self._stop.set)
        if wait and self._thread.is_alive():
            self._thread.join()

    def _run(self) -> None:
        assert self._loop
        try:
            self._loop.run_until_complete(self._serve())
        finally:
            self._loop.close()
            atexit.unregister(self.close)

    async def _serve(self) -> None:
        await self._stop.wait()
        await self.core.close()
        if rest := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(rest, timeout=1)
