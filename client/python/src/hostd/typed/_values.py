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
from datetime import date, datetime, timedelta
from decimal import Decimal
from json import dumps
from typing import Any, ClassVar
from uuid import UUID

from .._errors import Error
from .._request import decode_reply
from ._time import format_duration, format_time, parse_duration, parse_time


class MismatchError(Error):
    """A value from the plugin does not have the type for which the client was generated. A write has taken effect."""


class Absent(enum.Enum):
    """The type of `ABSENT`."""

    ABSENT = "absent"


ABSENT = Absent.ABSENT
"""A nullable field that is not given. `None` is null."""


class Variant:
    """A variant of an enum with values: a dataclass with the field `value`, or with none."""

    schema_name: ClassVar[str]

    def __init_subclass__(cls, *, name: str) -> None:
        super().__init_subclass__()
        cls.schema_name = name


@dataclasses.dataclass(frozen=True)
class UnknownVariant:
    """A variant of an enum with values that is newer than the generated client. It can be sent back."""

    name: str
    json: Any = dataclasses.field(repr=False, hash=False)
    """Its typed JSON: `"name"`, or `{"name": value}`. It may have secrets."""


def encode(value: object, annotation: Any = Any) -> Any:
    """The typed JSON of a value. The node checks it, and names the field that is wrong.

    Text and bytes are both strings in JSON, so only `annotation` shows that one was given for the other.
    """
    choices = _choices(annotation)
    match value:
        case float() if choices == [Decimal]:
            raise TypeError('the plugin takes an exact number here, not a float; write it as Decimal("12.30")')
        case int() if choices == [Decimal]:
            return str(value)
        case Decimal():
            # The node takes no exponent. It also refuses NaN, and numbers that are too long to be written out here.
            return "0" if value.is_zero() else f"{value:f}" if abs(value.adjusted()) < 100 else str(value)
        case UUID():
            return str(value)
        case float() if not math.isfinite(value):
            return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
        case str() if choices == [bytes]:
            raise TypeError("the plugin takes bytes here, not a str; convert it with .encode()")
        case enum.Enum():
            return getattr(value, "_json", value.value)
        case UnknownVariant():
            return value.json
        case None | int() | float() | str():
            return value
        case bytes() | bytearray() | memoryview():
            if bytes not in choices and annotation is not Any:
                raise TypeError("the plugin does not take bytes here; if they are text, convert them with .decode()")
            text = base64.b64encode(value).decode()
            return {"base64": text} if str in choices else text
        case datetime():
            return format_time(value)
        case date():
            return value.isoformat()
        case timedelta():
            return format_duration(value)
        case Variant():
            content = _encode_fields(value)
            return {value.schema_name: content["value"]} if content else value.schema_name
        case Mapping() | Sequence():
            return _encode_collection(value, choices[0])
        case _ if dataclasses.is_dataclass(value):
            return _encode_fields(value)
    raise TypeError(f"a value of the type {type(value).__name__} cannot be sent")


def _encode_collection(value: Mapping[Any, Any] | Sequence[Any], annotation: Any) -> Any:
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if isinstance(value, Mapping):
        if dataclasses.is_dataclass(annotation):
            raise TypeError(f"the plugin takes a record here, not a {type(value).__name__}; use the generated class")
        key, item = arguments if origin is dict else (Any, Any)
        pairs = [[encode(k, key), encode(v, item)] for k, v in value.items()]
        # A node takes only pairs once the enum of the keys has a variant with a value.
        return pairs if isinstance(key, enum.EnumType) else {str(k): v for k, v in pairs}
    if origin is tuple and len(arguments) == len(value):
        return [encode(item, hint) for item, hint in zip(value, arguments, strict=True)]
    return [encode(item, arguments[0] if origin is list else Any) for item in value]


def _encode_fields(record: object) -> dict[str, Any]:
    given = ((name, getattr(record, attribute), hint) for attribute, name, hint in _fields(type(record)))
    return {name: encode(value, hint) for name, value, hint in given if value is not ABSENT}


def _choices(annotation: Any) -> list[Any]:
    """The members of a union other than `None` and `Absent`, or the annotation alone."""
    if typing.get_origin(annotation) in (types.UnionType, typing.Union):
        return [choice for choice in typing.get_args(annotation) if choice not in (types.NoneType, Absent)]
    return [annotation]


def decode(annotation: Any, json: Any, path: str = "") -> Any:
    """The value of typed JSON that has the type `annotation`."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if annotation is None or annotation is types.NoneType:
        # A later version of a command may have a reply.
        return None
    if annotation is Any:
        return decode_reply(json)
    if origin is types.UnionType or origin is typing.Union:
        choices = _choices(annotation)
        if json is None and len(choices) < len(arguments):
            return None
        return decode(choices[0], json, path) if len(choices) == 1 else _variant(choices, json, path)
    if origin is list and isinstance(json, list):
        return [decode(arguments[0], item, f"{path}.{index}") for index, item in enumerate(json)]
    if origin is tuple and isinstance(json, list) and len(json) == len(arguments):
        return tuple(decode(arguments[index], item, f"{path}.{index}") for index, item in enumerate(json))
    if origin is dict and isinstance(json, list):
        return dict(decode(types.GenericAlias(tuple, arguments), pair, path) for pair in json)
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
        fields = [field for field in _fields(kind) if field[1] in json or Absent not in typing.get_args(field[2])]
        return kind(**{attribute: decode(hint, json.get(name), f"{path}.{name}") for attribute, name, hint in fields})
    if issubclass(kind, enum.Enum):
        try:
            return kind(json)
        except ValueError:
            return _unknown_member(kind, _split_variant(json, path)[0], json)
    sources, convert = _SCALARS.get(kind, ((), str))
    try:
        if type(json) in sources:
            return convert(json)
    except (ValueError, OverflowError):
        pass
    raise _mismatch(path, f"does not have the type {kind.__name__}")


def _unknown_member(kind: Any, name: str, json: Any) -> Any:
    """An instance of a `StrEnum` that is none of its members. A variant with a value is the text of its JSON."""
    text = json if isinstance(json, str) else dumps(json, separators=(",", ":"))
    member = str.__new__(kind, text)
    vars(member).update(_name_=name, _value_=text, _json=json)
    # Otherwise `copy` and `pickle` would look for it among the members.
    vars(member)["__reduce_ex__"] = lambda _: (_unknown_member, (kind, name, json))
    return member


def _split_variant(json: Any, path: str) -> tuple[str, Any]:
    name, content = next(iter(json.items())) if isinstance(json, dict) and len(json) == 1 else (json, None)
    if not isinstance(name, str):
        raise _mismatch(path, "is not a variant")
    return name, content


def _variant(choices: Sequence[type[Variant]], json: Any, path: str) -> Variant | UnknownVariant:
    name, content = _split_variant(json, path)
    for choice in choices:
        if choice.schema_name == name:
            return choice(*(decode(hint, content, f"{path}.{name}") for _, _, hint in _fields(choice)))
    return UnknownVariant(name, json)


def _parse_decimal(text: str) -> Decimal:
    """`Decimal` alone takes NaN, and returns it for any text if the program's context has no traps."""
    if not re.fullmatch(r"-?[0-9]+(\.[0-9]+)?", text):
        raise ValueError
    return Decimal(text)


# For each scalar, the types that it has in JSON and its conversion.
_SCALARS: dict[type, tuple[tuple[type, ...], Callable[[Any], object]]] = {
    bool: ((bool,), bool),
    int: ((int, str), int),
    float: ((int, float, str), float),
    str: ((str,), str),
    bytes: ((str,), functools.partial(base64.b64decode, validate=True)),
    Decimal: ((str,), _parse_decimal),
    UUID: ((str,), UUID),
    datetime: ((str,), parse_time),
    date: ((str,), date.fromisoformat),
    timedelta: ((str,), parse_duration),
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
