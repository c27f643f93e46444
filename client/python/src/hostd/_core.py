"""What the calls, watches and live queries of one client share. Both clients run it on an event loop."""

import asyncio
import contextlib
from collections.abc import Coroutine
from typing import Any

from ._cluster import Cluster
from ._config import Config
from ._errors import Error, closed
from ._request import encode
from ._retry import Retrier
from ._scope import Scope
from ._session import Session, Sessions

_CLOSE_SESSION_SECONDS = 1


class Core:
    def __init__(self, config: Config) -> None:
        self.timeout = config.timeout
        self.cluster = Cluster(config)
        self.sessions = Sessions()
        self.writing_commands: set[tuple[str | None, str]] = set()
        self._scopes: set[Scope] = set()
        self._drained = asyncio.Event()
        self._closing: asyncio.Task[None] | None = None

    async def run[T](self, scope: Scope, work: Coroutine[Any, Any, T], seconds: float | None) -> T:
        """As `Scope.run`, and `close` aborts it."""
        if self._closing:
            scope.abort(closed())
        self._scopes.add(scope)
        try:
            return await scope.run(work, seconds)
        finally:
            self._scopes.remove(scope)
            if self._closing and not self._scopes:
                self._drained.set()

    async def connect(self) -> None:
        try:
            await self.run(Scope(), self.cluster.connection(), self.timeout)
        except TimeoutError:
            raise self.cluster.unreachable() from None

    async def close(self) -> None:
        if not self._closing:
            self._closing = asyncio.create_task(self._close())
            for scope in self._scopes:
                scope.abort(closed())
        # Everything is released even if the caller is cancelled meanwhile.
        await asyncio.shield(self._closing)

    async def close_sessions(self) -> None:
        """A later write finds its session expired, and opens another."""
        if self.cluster.is_connected:
            await asyncio.gather(*map(self._close_session, self.sessions.opened()))

    async def _close(self) -> None:
        if self._scopes:
            await self._drained.wait()
        await self.close_sessions()
        await self.cluster.close()

    async def _close_session(self, session: Session) -> None:
        scope = Scope()
        retrier = Retrier(self.cluster, scope, _CLOSE_SESSION_SECONDS)
        properties = encode({"op": "close_session", "session": session.number})
        # If this fails, the session expires by itself.
        with contextlib.suppress(Error, TimeoutError):
            await scope.run(retrier.send(lambda: properties, only_in=session.cluster), _CLOSE_SESSION_SECONDS)
