"""A client for hostd clusters: `Client` for threads, `AsyncClient` for asyncio."""

from ._async import AsyncClient, AsyncLive, AsyncWatch
from ._config import ClientOptions
from ._errors import ConfigError, Error, NotFoundError, OutcomeUnknownError, RejectedError, outcome_unknown
from ._events import Event, EventType, WatchOptions
from ._live import LiveOptions, Update
from ._request import Argument, CallOptions
from ._scope import CancelToken
from ._sync import Client, Live, Watch

__all__ = [
    "Argument",
    "AsyncClient",
    "AsyncLive",
    "AsyncWatch",
    "CallOptions",
    "CancelToken",
    "Client",
    "ClientOptions",
    "ConfigError",
    "Error",
    "Event",
    "EventType",
    "Live",
    "LiveOptions",
    "NotFoundError",
    "OutcomeUnknownError",
    "RejectedError",
    "Update",
    "Watch",
    "WatchOptions",
    "outcome_unknown",
]
