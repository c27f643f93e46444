"""The known nodes and the connections to them: learns members, and chooses where a request goes."""

import asyncio
import contextlib
import itertools
import math
import time
from collections.abc import Container

from ._address import Address, parse_address
from ._config import Config
from ._connection import Connection
from ._dial import Status, dial
from ._errors import ConfigError, Error
from ._live_route import LiveRoute
from ._token import Token
from ._waiting import Backoff

# How long a dial may take before the next address is dialled too.
_STAGGER_SECONDS = 0.2
# How long other nodes are preferred to one that failed a request.
_AVOID_SECONDS = 3
# How long a refusal of the credentials is reported without asking again.
_REFUSAL_SECONDS = 1
_MEMBERS_MAX = 256

REFUSALS = frozenset({"unauthenticated", "permission_denied"})


class _Node:
    def __init__(self) -> None:
        self.connection: Connection | None = None
        self.dialling: asyncio.Task[None] | None = None
        # Why the last dial failed.
        self.error: Error | None = None
        self.backoff = Backoff(0.05, 1)
        self.dialled_at = -math.inf
        self.redial_at = -math.inf
        self.failed_at = -math.inf

    def may_dial(self, now: float) -> bool:
        return not self.connection and not self.dialling and now >= self.redial_at


class Cluster:
    def __init__(self, config: Config) -> None:
        self.live_route = LiveRoute()
        self._config = config
        self._nodes = {address: _Node() for address in config.servers}
        self._members: dict[int, Address] = {}
        self._identity: str | None = None
        self._changed = asyncio.Event()
        self._waiting = asyncio.Lock()

    @property
    def addresses(self) -> list[Address]:
        return list(self._nodes)

    @property
    def is_connected(self) -> bool:
        return any(node.connection for node in self._nodes.values())

    def pick(self, exclude: Container[Connection] = ()) -> Connection | None:
        """The best open connection. If there may be a better one, it is dialled for later requests."""
        now = time.monotonic()
        best, best_rank = None, (math.inf, True, True)
        for node in self._nodes.values():
            if node.connection and node.connection not in exclude:
                status = node.connection.status
                rank = (max(node.failed_at, now - _AVOID_SECONDS), status.is_leaderless, status.leader != status.node)
                if rank < best_rank:
                    best, best_rank = node.connection, rank
        if best is None or best.status.is_leaderless or best_rank[0] > now - _AVOID_SECONDS:
            self._dial_another(now)
        elif best.status.leader is not None and best.status.leader != best.status.node:
            leader = self._members.get(best.status.leader)
            if leader in self._nodes and self._nodes[leader].may_dial(now):
                self._dial(leader)
        return best

    async def connection(self) -> Connection:
        """Waits for the best connection, without a limit. Raises if the credentials are refused."""
        if connection := self.pick():
            return connection
        # One caller drives the dials, and the others queue behind it.
        async with self._waiting:
            while not (connection := self.pick()):
                self._raise_refusal()
                self._changed.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(0.05):
                        await self._changed.wait()
            return connection

    async def connection_to(self, address: Address) -> Connection | None:
        """The connection to this node, after at most one dial."""
        node = self._nodes.get(address)
        if node and not node.connection:
            await asyncio.wait([node.dialling or self._dial(address)])
        return node.connection if node else None

    def avoid(self, connection: Connection) -> None:
        """Prefers other nodes for a while."""
        if node := self._nodes.get(connection.address):
            node.failed_at = time.monotonic()

    def unreachable(self) -> Error:
        reasons = (node.error.message if node.error else f"{at}: no answer" for at, node in self._nodes.items())
        return Error("unreachable", f"no node answers; check the addresses, and that hostd runs ({'; '.join(reasons)})")

    async def close(self) -> None:
        dials = [node.dialling for node in self._nodes.values() if node.dialling]
        for task in dials:
            task.cancel()
        closing = [node.connection.close() for node in self._nodes.values() if node.connection]
        await asyncio.gather(*dials, *closing, return_exceptions=True)

    def _raise_refusal(self) -> None:
        # A node that was not tried yet may accept the client. Only the given servers count: the address that a
        # member advertises may be that of something else from here.
        if all(node.error for node in self._nodes.values()):
            for address in self._config.servers:
                node = self._nodes[address]
                if node.error and node.error.code in REFUSALS and time.monotonic() < node.redial_at:
                    raise Error(node.error.code, node.error.message)

    def _dial_another(self, now: float) -> None:
        if any(node.dialling and now - node.dialled_at < _STAGGER_SECONDS for node in self._nodes.values()):
            return
        if due := [address for address, node in self._nodes.items() if node.may_dial(now)]:
            self._dial(min(due, key=lambda address: self._nodes[address].dialled_at))

    def _dial(self, address: Address) -> asyncio.Task[None]:
        node = self._nodes[address]
        node.dialled_at = time.monotonic()
        node.dialling = asyncio.create_task(self._connect(address, node))
        return node.dialling

    async def _connect(self, address: Address, node: _Node) -> None:
        token = Token(self._config.token_function) if self._config.token_function else None
        try:
            socket, status = await dial(address, self._config, token)
            if status.cluster != self._identity and not self._adopt(address, status):
                socket.transport.abort()
                raise Error("unreachable", f"{address}: it belongs to another cluster")
        except Error as error:
            node.error = error
            node.redial_at = time.monotonic() + (_REFUSAL_SECONDS if error.code in REFUSALS else node.backoff.next())
        else:
            node.error, node.backoff = None, Backoff(0.05, 1)
            node.connection = Connection(address, socket, status, token, self._update)
            self._update(node.connection)
        finally:
            node.dialling = None
            self._changed.set()

    def _adopt(self, address: Address, status: Status) -> bool:
        """Goes on with this node's cluster, such as a restored one, unless the present one serves as well."""
        old = [node.connection for node in self._nodes.values() if node.connection]
        is_better = all(connection.status.is_leaderless and not status.is_leaderless for connection in old)
        # A member's address may mean another machine here, so only a given server decides which cluster is meant.
        if address not in self._config.servers or not is_better:
            return False
        for connection in old:
            connection.end("its cluster was replaced")
        self._identity, self._members = status.cluster, {}
        return True

    def _update(self, connection: Connection) -> None:
        if connection.is_open:
            self._learn(connection)
        else:
            node = self._nodes[connection.address]
            node.connection = None
            node.dialled_at = node.failed_at = time.monotonic()
            node.redial_at = node.dialled_at + node.backoff.next()

    def _learn(self, connection: Connection) -> None:
        status = connection.status
        # A node without a leader may have missed changes of the membership.
        if self._members and status.leader is None:
            return
        self._members = {}
        for member, text in itertools.islice(status.members.items(), _MEMBERS_MAX):
            with contextlib.suppress(ConfigError):
                if self._config.may_dial(address := parse_address(text)):
                    self._members[member] = address
        wanted = [*self._config.servers, *self._members.values()]
        for address in wanted:
            self._nodes.setdefault(address, _Node())
        for address, node in list(self._nodes.items()):
            if address not in wanted and not node.connection and not node.dialling:
                del self._nodes[address]
