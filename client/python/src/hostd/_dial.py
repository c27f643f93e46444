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

_DIAL_SECONDS = 5

# The changes of one command may have 40 MiB, and are longer as JSON.
_MESSAGE_BYTES_MAX = 256 * 1024 * 1024

# At the level DEBUG, websockets logs the contents of messages, and so the secret.
_LIBRARY_LOG = logging.getLogger("hostd.websockets")
_LIBRARY_LOG.setLevel(logging.INFO)


class Socket(ClientConnection):
    """Notes when bytes arrive, so that a large answer on a slow link is not taken for silence."""

    heard = False

    def data_received(self, data: bytes) -> None:
        self.heard = True
        super().data_received(data)


class _Connect(connect):
    def process_redirect(self, exc: Exception) -> Exception:
        # A redirect would take the secret to an address that nobody has checked.
        return exc


@dataclass(frozen=True)
class Status:
    """A node's answer to `hello` and `members`."""

    node: int
    cluster: str | None
    leader: int | None
    members: dict[int, str]

    @classmethod
    def parse(cls, result: Any) -> "Status":
        members = {member["id"]: str(member["address"]) for member in result["members"]}
        return cls(result["node"], result["cluster"], result["leader"], members)


async def dial(address: Address, config: Config) -> tuple[Socket, Status]:
    """Raises `unauthenticated` or `permission_denied` if trying again cannot help."""
    try:
        async with asyncio.timeout(_DIAL_SECONDS):
            socket = await _open(address, config)
            try:
                if config.expects_node:
                    _check_node(socket)
                return socket, await _hello(socket, config)
            except BaseException:
                socket.transport.abort()
                raise
    except (Error, OSError, WebSocketException, ValueError, LookupError, TypeError) as error:
        explained = _explain(error)
        raise Error(explained.code, f"{address}: {explained.message}") from None


async def _open(address: Address, config: Config) -> Socket:
    socket = await _Connect(
        f"{'wss' if config.tls else 'ws'}://{address}/v1/socket",
        ssl=config.tls,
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


def _check_node(socket: Socket) -> None:
    names = socket.transport.get_extra_info("peercert").get("subjectAltName", ())
    if not any(kind == "URI" and re.fullmatch(r"hostd://[^/]+/node/[0-9]+", name) for kind, name in names):
        raise Error("unauthenticated", "its certificate is not that of a hostd node; for a proxy, use the option tls")


async def _hello(socket: Socket, config: Config) -> Status:
    await socket.send(json.dumps({"id": 0, "op": "hello", **config.login}))
    answer = json.loads(await socket.recv())
    if isinstance(answer, list):
        answer = answer[0]
    if "error" in answer:
        raise from_wire(answer["error"])
    return Status.parse(answer["result"])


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
    cause = error.__cause__ or error
    if isinstance(cause, ssl.SSLError) and re.search("ALERT.*(CERTIFICATE|UNKNOWN_CA|DECRYPT|DENIED)", str(cause)):
        return Error("unauthenticated", f"it refuses the client's certificate ({cause.reason}); check pki or cert")
    return Error("unreachable", str(error) or type(error).__name__)


def _explain_status(status: int, body: bytes) -> Error:
    if status == 404:
        return Error("unreachable", "it has no WebSocket at /v1/socket; check the address, or upgrade hostd")
    code = {401: "unauthenticated", 403: "permission_denied"}.get(status, "unreachable")
    try:
        return Error(code, from_wire(json.loads(body)).message)
    except ValueError:
        return Error(code, f"it answers with the HTTP status {status}")
