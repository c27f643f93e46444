"""Sessions, by which the cluster recognises repeated writes. It must not know how requests are sent."""

import asyncio
from collections.abc import Awaitable, Callable

# How many writes may follow the oldest unacknowledged one.
WINDOW = 2048


class Session:
    """Numbers writes from 1, and knows up to which number none will be sent again."""

    def __init__(self, number: str, cluster: str) -> None:
        self.number = number
        # In another cluster, such as a restored one, the same number may belong to another client.
        self.cluster = cluster
        self.acknowledged = 0
        self._last = 0
        self._ended: set[int] = set()

    @property
    def is_full(self) -> bool:
        return self._last - self.acknowledged >= WINDOW

    def begin(self) -> int:
        self._last += 1
        return self._last

    def end(self, sequence: int) -> None:
        self._ended.add(sequence)
        while self.acknowledged + 1 in self._ended:
            self.acknowledged += 1
            self._ended.remove(self.acknowledged)


class SessionSlot:
    """Holds one session: opened when a write needs it, replaced when it has expired."""

    def __init__(self) -> None:
        self.session: Session | None = None
        self._turn = asyncio.Lock()
        self._advanced = asyncio.Event()

    async def begin(self, open_session: Callable[[], Awaitable[Session]]) -> tuple[Session, int]:
        """Waits for a place in the window. The caller must `end` the write."""
        async with self._turn:
            while self.session and self.session.is_full:
                self._advanced.clear()
                await self._advanced.wait()
            if not self.session:
                self.session = await open_session()
            return self.session, self.session.begin()

    def end(self, session: Session, sequence: int) -> None:
        session.end(sequence)
        self._advanced.set()

    def expire(self, session: Session) -> None:
        if self.session is session:
            self.session = None
            self._advanced.set()


class Sessions:
    """The sessions of a client. A blocked write borrows one for itself, or it would hold up the shared window."""

    def __init__(self) -> None:
        self.shared = SessionSlot()
        self.spare: list[SessionSlot] = []

    def opened(self) -> list[Session]:
        return [slot.session for slot in (self.shared, *self.spare) if slot.session]
