"""Converts between Python's values and the typed JSON of a plugin's schema.

A record is a dataclass. A field whose name differs in the schema has that name in its metadata.
"""

import base64
import dataclasses
import enum
import functools
import math
import re
import types
import typing
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, ClassVar

from .._errors import Error
from .._request import decode_reply

_DURATION = re.compile(r"(?=.)(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?(?:(\d+)ms)?(?:(\d+)us)?(?:(\d+)ns)?")


class MismatchError(Error):
    """A value from the plugin does not have the type for which the client was generated. A write has taken effect."""


class Variant:
    """A variant of an enum with values: a dataclass with the field `value`, or with none."""

    schema_name: ClassVar[str]

    def __init_subclass__(cls, *, name: str) -> None:
        super().__init_subclass__()
        cls.schema_name = name


def word(value: object) -> object:
    """Prepares an argument that takes text or bytes, or a repeated one, for `encode`."""
    match value:
        case bytes() | bytearray() | memoryview():
            return {"base64": value}
        case str():
            return value
        case Sequence():
            return [word(item) for item in value]
    return value


def encode(value: object) -> Any:
    """The typed JSON of a value. The node checks it, and names the field that is wrong."""
    match value:
        case float() if not math.isfinite(value):
            return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
        case enum.Enum():
            return value.value
        case None | int() | float() | str():
            return value
        case bytes() | bytearray() | memoryview():
            return base64.b64encode(value).decode()
        case datetime() if value.utcoffset() is None:
            raise ValueError("a datetime needs a time zone, as in datetime.now(UTC)")
        case datetime():
            return value.astimezone(UTC).isoformat().replace("+00:00", "Z")
        case timedelta():
            seconds = value // timedelta(seconds=1)
            return f"{seconds}s{value.microseconds}us" if value.microseconds else f"{seconds}s"
        case Variant():
            return {value.schema_name: encode(value.value)} if hasattr(value, "value") else value.schema_name
        case Mapping():
            return {str(encode(key)): encode(item) for key, item in value.items()}
        case Sequence():
            return [encode(item) for item in value]
        case _ if dataclasses.is_dataclass(value):
            return {name: encode(getattr(value, attribute)) for attribute, name, _ in _fields(type(value))}
    raise TypeError(f"a value of the type {type(value).__name__} cannot be sent")


def decode(annotation: Any, json: Any, path: str = "") -> Any:
    """The value of typed JSON that has the type `annotation`."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if annotation is None or annotation is types.NoneType:
        # A later version of a command may have a reply.
        return None
    if annotation is Any:
        return decode_reply(json)
    if origin is types.UnionType or origin is typing.Union:
        choices = [choice for choice in arguments if choice is not types.NoneType]
        if json is None and len(choices) < len(arguments):
            return None
        return decode(choices[0], json, path) if len(choices) == 1 else _variant(choices, json, path)
    if origin is list and isinstance(json, list):
        return [decode(arguments[0], item, f"{path}.{index}") for index, item in enumerate(json)]
    if origin is tuple and isinstance(json, list) and len(json) == len(arguments):
        return tuple(decode(arguments[index], item, f"{path}.{index}") for index, item in enumerate(json))
    if origin is dict and isinstance(json, dict):
        key, value = arguments
        return {decode(key, k, f"{path}.key"): decode(value, v, f"{path}.value") for k, v in json.items()}
    if origin is None:
        return _instance(annotation, json, path)
    raise _mismatch(path, f"does not have the type {annotation}")


def _instance(kind: type, json: Any, path: str) -> Any:
    if issubclass(kind, Variant):
        return _variant([kind], json, path)
    if dataclasses.is_dataclass(kind) and isinstance(json, dict):
        # Unknown fields are ignored: a newer plugin may have more.
        fields = _fields(kind)
        return kind(**{attribute: decode(hint, json.get(name), f"{path}.{name}") for attribute, name, hint in fields})
    if issubclass(kind, enum.Enum) and isinstance(json, str):
        try:
            return kind(json)
        except ValueError:
            raise _mismatch(path, f"has the unknown variant {json!r}") from None
    sources, convert = _SCALARS.get(kind, ((), str))
    try:
        if type(json) in sources:
            return convert(json)
    except (ValueError, OverflowError):
        pass
    raise _mismatch(path, f"does not have the type {kind.__name__}")


def _variant(choices: Sequence[type[Variant]], json: Any, path: str) -> Variant:
    name, content = next(iter(json.items())) if isinstance(json, dict) and len(json) == 1 else (json, None)
    if not isinstance(name, str):
        raise _mismatch(path, "is not a variant")
    for choice in choices:
        if choice.schema_name == name:
            return choice(*(decode(hint, content, f"{path}.{name}") for _, _, hint in _fields(choice)))
    raise _mismatch(path, f"has the unknown variant {name!r}")


def _duration(text: str) -> timedelta:
    if not (terms := _DURATION.fullmatch(text)):
        raise ValueError
    h, m, s, ms, us, _ = (int(count) for count in terms.groups("0"))
    return timedelta(hours=h, minutes=m, seconds=s, milliseconds=ms, microseconds=us)


# For each scalar, the types that it has in JSON and its conversion.
_SCALARS: dict[type, tuple[tuple[type, ...], Callable[[Any], object]]] = {
    bool: ((bool,), bool),
    int: ((int, str), int),
    float: ((int, float, str), float),
    str: ((str,), str),
    bytes: ((str,), functools.partial(base64.b64decode, validate=True)),
    datetime: ((str,), datetime.fromisoformat),
    timedelta: ((str,), _duration),
}


def _inspect(record: Any) -> list[tuple[str, str, Any]]:
    """The attribute, the name in the schema and the type of each field."""
    hints = typing.get_type_hints(record)
    return [(f.name, f.metadata.get("name", f.name), hints[f.name]) for f in dataclasses.fields(record)]


_fields: Callable[[type], list[tuple[str, str, Any]]] = functools.cache(_inspect)


def _mismatch(path: str, problem: str) -> MismatchError:
    """It does not quote values, which may be secret."""
    place = f" at {path[1:]}" if path else ""
    advice = "generate the client again with `hostctl plugin client`"
    return MismatchError("mismatch", f"the plugin's value{place} {problem}; {advice}")
