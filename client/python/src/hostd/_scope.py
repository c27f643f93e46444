"""Ends a wait from outside: by a deadline, a cancellation, or the closing of the client."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from typing import Any

from ._errors import Error


class CancelToken:
    """Cancels the calls that have it as their option `cancel`, also later ones. They raise the code `cancelled`."""

    def __init__(self) -> None:
        self._cancelled = False
        self._callbacks: set[Callable[[], object]] = set()

    @property
    def cancelled(self) -> bool:
        return self._cancelled

    def cancel(self) -> None:
        """Any thread may call this, and so may a signal handler: it takes no lock."""
        self._cancelled = True
        for callback in self._callbacks.copy():
            callback()

    @contextlib.contextmanager
    def _calling(self, callback: Callable[[], None]) -> Iterator[None]:
        """Runs `callback` on the current event loop if the token is cancelled before the block ends."""
        loop = asyncio.get_running_loop()

        def schedule() -> None:
            call_soon(loop, callback)

        self._callbacks.add(schedule)
        try:
            if self._cancelled:
                callback()
            yield
        finally:
            self._callbacks.discard(schedule)


def call_soon(loop: asyncio.AbstractEventLoop, callback: Callable[[], object]) -> None:
    """Schedules a clean-up from any thread. If the loop is closed, nothing is left to clean up."""
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(callback)


class Scope:
    """Interrupts one coroutine without cancelling the task that awaits it."""

    def __init__(self) -> None:
        self._reason: Error | None = None
        self._timeout: asyncio.Timeout | None = None

    async def run[T](self, work: Coroutine[Any, Any, T], seconds: float | None) -> T:
        """Raises the reason of `abort`, or `TimeoutError` after `seconds`."""
        if self._reason:
            work.close()
            raise self._reason
        try:
            async with asyncio.timeout(seconds) as self._timeout:
                return await work
        except TimeoutError:
            if self._reason:
                raise self._reason from None
            raise
        finally:
            self._timeout = None

    @property
    def deadline(self) -> float | None:
        """In the time of the event loop."""
        return self._timeout.when() if self._timeout else None

    def move_deadline(self, deadline: float | None) -> None:
        if self._timeout and not self._timeout.expired() and not self._reason:
            self._timeout.reschedule(deadline)

    def abort(self, reason: Error) -> None:
        self.move_deadline(0)
        self._reason = self._reason or reason
