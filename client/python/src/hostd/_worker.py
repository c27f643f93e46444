"""The thread whose event loop does the work of a `Client`."""

import asyncio
import atexit
import contextlib
import os
import sys
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any

from ._config import Config
from ._core import Core
from ._errors import Error, closed
from ._loop import Loop
from ._scope import call_soon

_running: set[Worker] = set()


class Worker:
    """Belongs to one process, and starts with the first `submit`."""

    def __init__(self, config: Config) -> None:
        self.core = Core(config)
        self._pid = os.getpid()
        # Reentrant, because a signal handler or the garbage collector may close the client at any point.
        self._lock = threading.RLock()
        self._thread = threading.Thread(target=self._run, name="hostd-client", daemon=True)
        self._loop: Loop | None = None
        self._stop = asyncio.Event()
        self._is_closed = False

    @property
    def is_inherited(self) -> bool:
        """Whether this is a copy in a forked child, where the thread does not exist."""
        return self._pid != os.getpid()

    def submit[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        with self._lock:
            # After the `atexit` handlers, the thread does not run any more.
            if self._is_closed or sys.is_finalizing():
                work.close()
                raise closed()
            if self._loop is None:
                self._loop = Loop()
                self._thread.start()
                _running.add(self)
            return asyncio.run_coroutine_threadsafe(work, self._loop)

    def call_soon(self, callback: Callable[[], object]) -> None:
        if self._loop and not self.is_inherited:
            call_soon(self._loop, callback)

    def close(self, *, wait: bool = True) -> None:
        if self.is_inherited or sys.is_finalizing():
            return
        with self._lock:
            self._is_closed = True
            self.call_soon(self._stop.set)
        if wait and self._thread.is_alive():
            self._thread.join()

    def prepare_exit(self) -> None:
        """Frees the cluster's sessions. The client stays open, because other `atexit` handlers may follow."""
        if self._is_closed:
            self.close()
        elif not self.is_inherited:
            with contextlib.suppress(Error, TimeoutError):
                self.submit(self.core.close_sessions()).result(self.core.timeout)

    def _run(self) -> None:
        assert self._loop
        try:
            self._loop.run_and_close(self._serve())
        finally:
            _running.discard(self)

    async def _serve(self) -> None:
        await self._stop.wait()
        await self.core.close()
        if rest := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(rest, timeout=1)


# Handlers run in the reverse order of their registration, so this one follows most of the application's.
@atexit.register
def _prepare_exit() -> None:
    for worker in _running.copy():
        worker.prepare_exit()
