"""What the code of `hostctl plugin client --lang python` rests on: a client with a plugin's own types.

Programs meet `MismatchError`, `UnknownVariant`, the types of watches, and times with nanoseconds. The rest is for
generated code.
"""

from ._plugin import AsyncPlugin, Plugin
from ._time import NanoDatetime, NanoTimedelta, format_time, parse_time
from ._values import ABSENT, Absent, MismatchError, UnknownVariant, Variant, decode, encode
from ._watch import AsyncWatch, Marker, Message, Removed, Row, RowEvent, Watch

__all__ = [
    "ABSENT",
    "Absent",
    "AsyncPlugin",
    "AsyncWatch",
    "Marker",
    "Message",
    "MismatchError",
    "NanoDatetime",
    "NanoTimedelta",
    "Plugin",
    "Removed",
    "Row",
    "RowEvent",
    "UnknownVariant",
    "Variant",
    "Watch",
    "decode",
    "encode",
    "format_time",
    "parse_time",
]
