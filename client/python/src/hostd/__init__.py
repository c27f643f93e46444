"""A client for hostd clusters: `Client` for threads, `AsyncClient` for asyncio."""

from ._async import AsyncClient, AsyncLive, AsyncLivePages, AsyncWatch
from ._config import ClientOptions
from ._errors import ConfigError, Error, NotFoundError, OutcomeUnknownError, RejectedError, outcome_unknown
from ._events import Event, EventType, WatchOptions
from ._live import LiveOptions, Update
from ._pages import PagedList
from ._request import Argument, CallOptions
from ._scope import CancelToken
from ._sync import Client, Live, LivePages, Watch

__all__ = [
    "Argument",
    "AsyncClient",
    "AsyncLive",
    "AsyncLivePages",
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
    "LivePages",
    "NotFoundError",
    "OutcomeUnknownError",
    "PagedList",
    "RejectedError",
    "Update",
    "Watch",
    "WatchOptions",
    "outcome_unknown",
]
