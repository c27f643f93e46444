"""What the code of `hostctl plugin client --lang python` rests on: a client with a plugin's own types.

Programs meet `MismatchError` and the types of watches. The rest is for generated code.
"""

from ._plugin import AsyncPlugin, Plugin
from ._values import MismatchError, Variant, encode
from ._watch import AsyncWatch, Marker, Message, Removed, Row, RowEvent, Watch

__all__ = [
    "AsyncPlugin",
    "AsyncWatch",
    "Marker",
    "Message",
    "MismatchError",
    "Plugin",
    "Removed",
    "Row",
    "RowEvent",
    "Variant",
    "Watch",
    "encode",
]
