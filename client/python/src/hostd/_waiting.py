"""Small tools for waiting."""

import asyncio
import random
from collections import deque


class Backoff:
    """Pauses that double, with jitter so that clients do not return all at once."""

    def __init__(self, first: float, last: float) -> None:
        self._pause = first
        self._last = last

    def next(self) -> float:
        pause = self._pause
        self._pause = min(2 * pause, self._last)
        return pause * random.uniform(0.5, 1)


class Inbox[T]:
    """A queue for one reader. Unlike `asyncio.Queue`, it waits for a limited time without a cancellation."""

    def __init__(self) -> None:
        self.items: deque[T] = deque()
        self._waiter: asyncio.Future[None] | None = None

    def put(self, item: T) -> None:
        self.items.append(item)
        self._wake()

    async def get(self, seconds: float | None = None) -> T | None:
        """The oldest item, or `None` after `seconds`."""
        if not self.items:
            loop = asyncio.get_running_loop()
            self._waiter = loop.create_future()
            timer = None if seconds is None else loop.call_later(seconds, self._wake)
            try:
                await self._waiter
            finally:
                if timer:
                    timer.cancel()
        return self.items.popleft() if self.items else None

    def _wake(self) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)
