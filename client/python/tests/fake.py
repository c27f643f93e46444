"""A node that answers `hello`, `members` and requests about sessions itself, and leaves the rest to the test."""

import contextlib
import itertools
import json
import queue
import socket
import threading
from dataclasses import dataclass
from typing import Any

from websockets.exceptions import ConnectionClosed
from websockets.sync.server import ServerConnection, serve

# Only a failing test waits this long.
TIMEOUT = 20


@dataclass
class Asked:
    """A request that waits for the test's answer."""

    node: Node
    connection: ServerConnection
    request: dict[str, Any]

    def __getitem__(self, name: str) -> Any:
        return self.request.get(name)

    def answer(self, **fields: object) -> None:
        self.connection.send(json.dumps({"id": self["id"], **fields}))

    def fail(self, code: str, **fields: object) -> None:
        self.answer(error={"code": code, "message": f"the node says {code}", **fields})

    def disconnect(self) -> None:
        self.connection.socket.shutdown(socket.SHUT_RDWR)


class FakeCluster:
    def __init__(self, size: int) -> None:
        self.requests: queue.Queue[Asked] = queue.Queue()
        # These have no answer. Timing decides whether a client sends them, and before or after which other request.
        self.credits: queue.Queue[Asked] = queue.Queue()
        self.cancels: queue.Queue[Asked] = queue.Queue()
        # A timer sends these.
        self.renewals: queue.Queue[Asked] = queue.Queue()
        self.session_numbers = itertools.count(1)
        self.closed_sessions: list[str] = []
        self.messages: list[str | bytes] = []
        self.secret: str | None = None
        # If it is set, every secret is a token with this lifetime.
        self.expires_in_ms: int | None = None
        self.logins: dict[ServerConnection, str | None] = {}
        self.identity = "c0ffee"
        self.lists_members = True
        self.leader: int | None = 1
        self.nodes = [Node(self, number) for number in range(1, size + 1)]

    def expect(self, op: str) -> Asked:
        """The next request, at any node. `credit`, `cancel` and `renew` each have their own order."""
        asked = self.queue_of(op).get(timeout=TIMEOUT)
        assert asked["op"] == op, asked.request
        return asked

    def queue_of(self, op: str) -> queue.Queue[Asked]:
        return {"credit": self.credits, "cancel": self.cancels, "renew": self.renewals}.get(op, self.requests)


class Node:
    def __init__(self, cluster: FakeCluster, number: int) -> None:
        self.number = number
        self.is_silent = False
        self._cluster = cluster
        self._server = serve(self._serve, "127.0.0.1", 0, compression=None)
        self.address = f"127.0.0.1:{self._server.socket.getsockname()[1]}"
        self._thread = threading.Thread(target=self._server.serve_forever)
        self._thread.start()

    def stop(self) -> None:
        self._server.shutdown()
        self._thread.join()

    def _serve(self, connection: ServerConnection) -> None:
        with contextlib.suppress(ConnectionClosed):
            for message in connection:
                self._cluster.messages.append(message)
                requests = json.loads(message)
                for request in requests if isinstance(requests, list) else [requests]:
                    if not self.is_silent:
                        self._handle(Asked(self, connection, request))

    def _handle(self, asked: Asked) -> None:
        cluster = self._cluster
        cluster.logins.setdefault(asked.connection, asked["secret"])
        match asked["op"]:
            case "hello" if asked["secret"] != cluster.secret and cluster.expires_in_ms is None:
                asked.fail("unauthenticated")
            case "hello" | "members":
                members = [{"id": node.number, "address": node.address} for node in cluster.nodes]
                status = {"node": self.number, "cluster": cluster.identity, "leader": cluster.leader}
                status["expires_in_ms"] = cluster.expires_in_ms
                asked.answer(result={**status, "members": members if cluster.lists_members else []})
            case "open_session":
                asked.answer(result=str(next(cluster.session_numbers)))
            case "close_session":
                cluster.closed_sessions.append(asked["session"])
                asked.answer(result=None)
            case _:
                cluster.queue_of(asked["op"]).put(asked)
