"""Encodes calls and decodes their replies. It must not know connections."""

import base64
import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeAlias, TypedDict

from ._config import check_names, check_timeout
from ._errors import Error
from ._scope import CancelToken

Argument: TypeAlias = str | bytes | bytearray | memoryview | int | float | bool

# A node closes the connection after a larger message, which would also break the other calls on it.
REQUEST_BYTES_MAX = 32 * 1024 * 1024 - 1024

_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


class CallOptions(TypedDict, total=False):
    """The keyword arguments of `call` and `call_typed`."""

    database: int | None
    """The plugin's database. By default 0."""
    stale: bool
    """Read the data of the answering node, which may be old. This needs no leader."""
    idempotency_key: str | None
    """Of all writes with this key, one takes effect, and all get its reply."""
    timeout: float | None
    """Seconds, instead of the client's timeout. The time for which a command blocks is added."""
    cancel: CancelToken | None
    """Lets another thread cancel the call."""


@dataclass(frozen=True, slots=True, repr=False)
class Request:
    """A call, encoded once for all its attempts."""

    name: tuple[str | None, str]
    properties: bytes
    # `None` if only the node can tell.
    writes: bool | None
    typed: bool
    has_key: bool
    timeout: float | None
    cancel: CancelToken | None


def positional(plugin: str | None, command: str, args: Sequence[Argument], options: CallOptions) -> Request:
    if plugin is None and "." in command and options.get("database") is not None:
        plugin, command = command.split(".", 1)
    return _request(plugin, command, [encode_argument(arg) for arg in args], None, options)


def named(plugin: str, command: str, arguments: Mapping[str, Any], writes: bool, options: CallOptions) -> Request:
    return _request(plugin, command, dict(arguments), writes, options)


def _request(plugin: str | None, command: str, args: object, writes: bool | None, options: CallOptions) -> Request:
    check_names(options, CallOptions.__optional_keys__)
    key, timeout, database = options.get("idempotency_key"), options.get("timeout"), options.get("database")
    properties = {"command": check_text("command", command), "args": args}
    if plugin is not None:
        properties["plugin"] = with_database(plugin, database)
    elif database is not None:
        raise ValueError(f"a database belongs to a plugin; call it as PLUGIN.{command}")
    if options.get("stale"):
        properties["stale"] = True
    if key is not None:
        properties["key"] = check_text("idempotency_key", key)
    return Request(
        name=(plugin, command),
        properties=encode(properties),
        writes=writes,
        typed=isinstance(args, dict),
        has_key=key is not None,
        timeout=None if timeout is None else check_timeout(timeout),
        cancel=options.get("cancel"),
    )


def check_text(name: str, value: str) -> str:
    if not isinstance(value, str):
        raise TypeError(f"{name} must be a str, not {type(value).__name__}")
    return value


def with_database(plugin: str, database: int | str | None) -> str:
    check_text("plugin", plugin)
    return plugin if database is None else f"{plugin}@{database}"


def encode(properties: Mapping[str, object]) -> bytes:
    """JSON without the braces, so that each attempt can add properties of its own."""
    encoded = _ENCODER.encode(properties)[1:-1].encode()
    if len(encoded) > REQUEST_BYTES_MAX:
        raise Error("too_large", f"the request has {len(encoded)} bytes as JSON; send at most {REQUEST_BYTES_MAX}")
    return encoded


def encode_argument(argument: Argument) -> object:
    if isinstance(argument, str | bool):
        return argument
    # The plugin gets every argument as text, so a string keeps a number of any size exact.
    if isinstance(argument, int):
        return str(int(argument))
    if isinstance(argument, float):
        return argument if math.isfinite(argument) else str(argument)
    if isinstance(argument, bytes | bytearray | memoryview):
        return {"base64": base64.b64encode(bytes(argument)).decode()}
    raise TypeError(f"an argument must be str, bytes, int, float or bool, not {type(argument).__name__}")


def decode_reply(reply: Any) -> Any:
    """Replaces each `{"base64": …}` in an untyped reply by its bytes."""
    if isinstance(reply, list):
        return [decode_reply(item) for item in reply]
    if not isinstance(reply, dict):
        return reply
    decoded = decode_bytes(reply)
    return {name: decode_reply(value) for name, value in reply.items()} if decoded is reply else decoded


def decode_bytes(value: Any) -> Any:
    """The bytes of `{"base64": …}`. Anything else is returned as it is."""
    if not (isinstance(value, dict) and len(value) == 1 and isinstance(value.get("base64"), str)):
        return value
    try:
        decoded = base64.b64decode(value["base64"], validate=True)
        decoded.decode()
    except UnicodeDecodeError:
        return decoded
    except ValueError:
        pass
    # A node sends UTF-8 as a string, so this is a map whose only field happens to have that name.
    return value
