"""An event loop for a background thread, which is safe beside `fork` and works while the interpreter exits.

A child has only the thread that forked. A lock that another thread held, as OpenSSL does in a handshake, stays locked
in it for ever. So a fork waits until each of these loops is idle.
"""

import asyncio
import codecs

# Its own hook for forks takes a lock that a busy loop may need. Hooks that are registered earlier run later.
import concurrent.futures.thread
import contextlib
import os
import selectors
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any

# A loop runs the application's token function and log handlers, which may wait for the thread that forks.
_PAUSE_SECONDS_MAX = 5

# A forked child shares an epoll instance with its parent, and could remove the parent's sockets from it. poll has no
# such state.
if sys.platform == "win32":
    _BaseSelector = selectors.SelectSelector
else:
    _BaseSelector = selectors.PollSelector


class _Selector(_BaseSelector):
    def __init__(self) -> None:
        super().__init__()
        # The loop's thread holds it except while it waits for events.
        self.busy = threading.RLock()

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        self.busy.release()
        try:
            return super().select(timeout)
        finally:
            self.busy.acquire()


_running: set[_Selector] = set()
# Held during a fork, so that no loop starts.
_starting = threading.RLock()
_paused = contextlib.ExitStack()


class Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._pausable = _Selector()
        super().__init__(self._pausable)

    def run_and_close(self, main: Coroutine[Any, Any, None]) -> None:
        with _starting:
            _running.add(self._pausable)
        try:
            with self._pausable.busy, contextlib.closing(self):
                # Otherwise the resolver's thread imports this codec, and a fork does not wait for that thread.
                codecs.lookup("idna")
                self.run_until_complete(main)
        finally:
            _running.discard(self._pausable)

    def run_in_executor[*Arguments, T](
        self, executor: concurrent.futures.Executor | None, func: Callable[[*Arguments], T], *args: *Arguments
    ) -> asyncio.Future[T]:
        try:
            return super().run_in_executor(executor, func, *args)
        except RuntimeError:
            # Executors end before `atexit` handlers run, whose calls may need to resolve a name or fetch a token.
            future: asyncio.Future[T] = self.create_future()
            future.set_result(func(*args))
            return future


def _pause() -> None:
    _paused.enter_context(_starting)
    for selector in _running.copy():
        if selector.busy.acquire(timeout=_PAUSE_SECONDS_MAX):
            _paused.callback(selector.busy.release)


def _resume() -> None:
    _paused.pop_all().close()


def _forget() -> None:
    global _starting
    # Threads that waited for these locks do not exist in the child.
    _paused.pop_all()
    _running.clear()
    _starting = threading.RLock()


if sys.platform != "win32":
    os.register_at_fork(before=_pause, after_in_parent=_resume, after_in_child=_forget)
