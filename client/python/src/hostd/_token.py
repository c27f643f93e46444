"""An end user's token that comes from a function of the application. It must not know connections."""

import asyncio
import inspect
import math
import time
from collections.abc import Awaitable, Callable
from typing import Any, TypeAlias

from ._errors import Error

TokenFunction: TypeAlias = Callable[[], str] | Callable[[], Awaitable[str]]

# How long before its expiry a token is renewed. One that has less than twice this left is renewed after half its time.
_RENEW_AHEAD_SECONDS = 30
# Keeps a function that fails, or returns the old token, from being asked without a pause.
_RENEW_PAUSE_SECONDS = 1
_FETCH_SECONDS = 5


class Token:
    """The login of one connection."""

    def __init__(self, function: TokenFunction) -> None:
        self._function = function
        self._fetched_at = 0.0
        # The node's own expiry is a little later.
        self._expires_at = math.inf

    @property
    def has_expired(self) -> bool:
        return time.monotonic() >= self._expires_at

    async def fetch(self) -> str:
        """Asks the function. Its failure is `unreachable`: the issuer may be back soon, so the client keeps trying."""
        function: Callable[[], Any] = self._function
        try:
            async with asyncio.timeout(_FETCH_SECONDS):
                # An ordinary function may block, which must not stop the other requests.
                token = function() if inspect.iscoroutinefunction(function) else await asyncio.to_thread(function)
                if inspect.isawaitable(token):
                    token = await token
        except Exception as error:
            # The exception's text may contain a secret.
            raise Error("unreachable", f"the token function raised {type(error).__name__}") from None
        # The client must not become anonymous.
        if not (token and isinstance(token, str)):
            raise Error("unauthenticated", "the token function must return a str that is not empty")
        self._fetched_at = time.monotonic()
        return token

    def accepted(self, result: Any) -> None:
        """Takes the result of `hello` or `renew`."""
        lifetime_ms = result.get("expires_in_ms")
        self._expires_at = math.inf if lifetime_ms is None else self._fetched_at + lifetime_ms / 1000

    async def wait_until_due(self) -> None:
        """Returns when it is time to renew the token."""
        left = self._expires_at - time.monotonic()
        await asyncio.sleep(max(left - _RENEW_AHEAD_SECONDS, left / 2, _RENEW_PAUSE_SECONDS))
