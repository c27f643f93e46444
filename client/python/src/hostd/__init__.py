"""A client for hostd clusters: `Client` for threads, `AsyncClient` for asyncio."""

from ._async import AsyncClient, AsyncWatch
from ._config import ClientOptions
from ._errors import ConfigError, Error, NotFoundError, OutcomeUnknownError, RejectedError, outcome_unknown
from ._events import Event, EventType, WatchOptions
from ._request import Argument, CallOptions
from ._scope import CancelToken
from ._sync import Client, Watch

__all__ = [
    "Argument",
    "AsyncClient",
    "AsyncWatch",
    "CallOptions",
    "CancelToken",
    "Client",
    "ClientOptions",
    "ConfigError",
    "Error",
    "Event",
    "EventType",
    "NotFoundError",
    "OutcomeUnknownError",
    "RejectedError",
    "Watch",
    "WatchOptions",
    "outcome_unknown",
]
