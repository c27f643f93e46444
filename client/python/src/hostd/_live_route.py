"""Keeps a client's live queries on the connection that carries its writes.

A node orders replies and writes only within one connection.
"""

from collections.abc import Callable

from ._connection import Connection

# A little less than the time for which a node holds back the answer to a write, so that the live queries of its
# connection can show it. The answer to a write that took longer may be ahead of them.
_SLOW_WRITE_SECONDS = 0.2


class LiveRoute:
    def __init__(self) -> None:
        # Each makes a query drop its unread reply and subscribe again.
        self.restarts: set[Callable[[], None]] = set()
        # Counts the writes whose answers may have been ahead of the live queries.
        self.slow_writes = 0
        self._connection: Connection | None = None

    def move_to(self, connection: Connection) -> None:
        """Gives this connection the live queries. Those on another one deliver nothing more."""
        if connection is not self._connection:
            self._connection = connection
            for restart in self.restarts.copy():
                restart()

    def wrote(self, connection: Connection, seconds: float) -> None:
        """Must be called before the caller of a write gets its answer."""
        self.move_to(connection)
        self.slow_writes += seconds >= _SLOW_WRITE_SECONDS
