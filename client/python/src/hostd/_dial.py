"""Opens a WebSocket to a node, checks who answers, and logs in."""

import asyncio
import json
import logging
import re
import ssl
from dataclasses import dataclass
from typing import Any

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import InvalidStatus, WebSocketException

from ._address import Address
from ._config import Config
from ._errors import Error, from_wire
from ._token import Token

_DIAL_SECONDS = 5

# OpenSSL's names for the alerts with which a node refuses the client's certificate.
_CERTIFICATE_ALERT = re.compile("ALERT.*(CERTIFICATE|UNKNOWN_CA|DECRYPT|DENIED)")

# The changes of one command may have 40 MiB, and are longer as JSON.
_MESSAGE_BYTES_MAX = 256 * 1024 * 1024

# At the level DEBUG, websockets logs the contents of messages, and so the secret.
_LIBRARY_LOG = logging.getLogger("hostd.websockets")
_LIBRARY_LOG.setLevel(logging.INFO)


class Socket(ClientConnection):
    # Set when bytes arrive, so that a large answer on a slow link is not taken for silence.
    heard = False
    # Bytes have arrived since the last complete message.
    is_receiving = False
    _loss: Exception | None = None

    async def handshake(self, *args: Any, **kwargs: Any) -> None:
        try:
            await super().handshake(*args, **kwargs)
        except WebSocketException:
            # In TLS 1.3 a client learns only now that its certificate is refused, and websockets drops the alert.
            if self._loss:
                raise self._loss from None
            raise

    def connection_lost(self, exc: Exception | None) -> None:
        self._loss = exc if isinstance(exc, ssl.SSLError) else None
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        self.heard = self.is_receiving = True
        super().data_received(data)


class _Connect(connect):
    def process_redirect(self, exc: Exception) -> Exception:
        # A redirect would take the secret to an address that nobody has checked.
        return exc


@dataclass(frozen=True)
class Status:
    """A node's answer to `hello` and `members`."""

    node: int
    cluster: str
    leader: int | None
    members: dict[int, str]

    @property
    def is_leaderless(self) -> bool:
        """A client that may not list the members is not told the leader either, so it must assume that there is one."""
        return self.leader is None and bool(self.members)

    @classmethod
    def parse(cls, result: Any) -> Status:
        members = {member["id"]: str(member["address"]) for member in result["members"]}
        return cls(result["node"], result["cluster"], result["leader"], members)


async def dial(address: Address, config: Config, token: Token | None) -> tuple[Socket, Status]:
    """Raises `unauthenticated` or `permission_denied` if trying again cannot help."""
    try:
        async with asyncio.timeout(_DIAL_SECONDS):
            socket = await _open(address, config)
            try:
                return socket, await _hello(socket, config, token)
            except BaseException:
                socket.transport.abort()
                raise
    except (Error, OSError, WebSocketException, ValueError, LookupError, TypeError) as error:
        explained = _explain(error)
        raise Error(explained.code, f"{address}: {explained.message}") from None


async def _open(address: Address, config: Config) -> Socket:
    if config.tls_for_nodes:
        socket = await _handshake(address, config.tls_for_nodes)
        if _is_node(socket):
            return socket
        # `ssl` checks a host name only during a handshake, so a proxy or a node with --tls-cert needs a second one.
        socket.transport.abort()
    return await _handshake(address, config.tls_of(address))


async def _handshake(address: Address, tls: ssl.SSLContext | None) -> Socket:
    socket = await _Connect(
        address.socket_url(has_tls=tls is not None),
        ssl=tls,
        create_connection=Socket,
        compression=None,
        proxy=None,
        open_timeout=None,
        ping_interval=None,
        max_size=_MESSAGE_BYTES_MAX,
        logger=_LIBRARY_LOG,
    )
    assert isinstance(socket, Socket)
    return socket


def _is_node(socket: Socket) -> bool:
    names = socket.transport.get_extra_info("peercert").get("subjectAltName", ())
    return any(kind == "URI" and re.fullmatch(r"hostd://[^/]+/node/[0-9]+", name) for kind, name in names)


async def _hello(socket: Socket, config: Config, token: Token | None) -> Status:
    login = {"secret": await token.fetch()} if token else config.login
    await socket.send(json.dumps({"id": 0, "op": "hello", **login}))
    answer = json.loads(await socket.recv())
    socket.is_receiving = False
    if isinstance(answer, list):
        answer = answer[0]
    if "error" in answer:
        raise from_wire(answer["error"])
    status = Status.parse(answer["result"])
    if token:
        token.accepted(answer["result"])
    return status


def _explain(error: Exception) -> Error:
    match error:
        case Error():
            return error
        case TimeoutError():
            return Error("unreachable", f"no answer within {_DIAL_SECONDS} s")
        case ssl.SSLCertVerificationError():
            return Error("unauthenticated", f"its certificate is not trusted ({error.verify_message}); check pki or ca")
        case InvalidStatus():
            return _explain_status(error.response.status_code, bytes(error.response.body or b""))
        case ssl.SSLError() if _CERTIFICATE_ALERT.search(getattr(error, "reason", None) or ""):
            return Error("unauthenticated", f"it refuses the client's certificate ({error.reason}); check pki or cert")
    return Error("unreachable", str(error) or type(error).__name__)


def _explain_status(status: int, body: bytes) -> Error:
    if status == 404:
        return Error("unreachable", "it has no WebSocket at /v1/socket; check the address, or upgrade hostd")
    code = {401: "unauthenticated", 403: "permission_denied"}.get(status, "unreachable")
    try:
        return Error(code, from_wire(json.loads(body)).message)
    except ValueError:
        return Error(code, f"it answers with the HTTP status {status}")
