"""One connection to a node: matches answers to requests, batches requests, and notices silence.

It must not know retries or sessions.
"""

import asyncio
import contextlib
import functools
import itertools
import json
import logging
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, TypeAlias

from ._address import Address
from ._dial import Socket, Status
from ._errors import Error, from_wire
from ._token import Token

Message: TypeAlias = dict[str, Any]
# Gets each message of a request, or `None` if the connection is lost.
Handler: TypeAlias = Callable[[Message | None], None]

BATCH_BYTES_MAX = 64 * 1024
BATCH_REQUESTS_MAX = 256

# Silence is counted in ticks and not by the clock, so a blocked event loop does not look like a dead node.
TICK_SECONDS = 0.25
_PROBE_AFTER_TICKS = 2
_DEAD_AFTER_TICKS = 4
# Even a busy or an idle connection probes, to learn of a new leader.
_PROBE_EVERY_TICKS = 8
# Large requests get the time that a link of this speed needs, and so does a probe that waits behind them.
SLOW_LINK_BYTES_PER_SECOND = 64 * 1024
_UPLOAD_SECONDS_MAX = 30

log = logging.getLogger("hostd")


class Connection:
    def __init__(
        self,
        address: Address,
        socket: Socket,
        status: Status,
        token: Token | None,
        on_change: Callable[[Connection], None],
    ) -> None:
        """`on_change` is called after a change of `status` or `is_open`."""
        self.address = address
        self.status = status
        self.is_open = True
        self._socket = socket
        self._token = token
        self._on_change = on_change
        self._ids = itertools.count(1)
        self._handlers: dict[int, Handler] = {}
        self._outbox: deque[tuple[int | None, bytes]] = deque()
        self._has_output = asyncio.Event()
        self._is_probing = False
        self._upload_seconds = 0
        self._tasks = [asyncio.create_task(self._guard(job)) for job in (self._read, self._write, self._monitor)]
        if token:
            self._tasks.append(asyncio.create_task(self._guard(functools.partial(self._renew, token))))

    @property
    def is_transferring(self) -> bool:
        """Whether a large message is on its way, in either direction."""
        return self._upload_seconds > 0 or self._socket.is_receiving

    def request(self, properties: bytes, handler: Handler) -> int:
        """Queues a request, and returns its id."""
        assert self.is_open
        request_id = next(self._ids)
        self._handlers[request_id] = handler
        self._queue(request_id, b'{"id":%d,%b}' % (request_id, properties))
        return request_id

    def credit(self, request_id: int, count: int) -> None:
        self._queue(request_id, b'{"id":%d,"op":"credit","count":%d}' % (request_id, count))

    def abandon(self, request_id: int, *, cancel: bool) -> None:
        """Ignores further answers. `cancel` is for watches, live queries and blocked calls, which would go on."""
        if self._handlers.pop(request_id, None) and cancel:
            self._queue(None, b'{"id":%d,"op":"cancel"}' % request_id)

    async def close(self) -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(0.5):
                await self._socket.close()
        self.end("the client closed it")
        await asyncio.wait(self._tasks)

    def _queue(self, request_id: int | None, text: bytes) -> None:
        self._outbox.append((request_id, text))
        self._has_output.set()

    async def _guard(self, job: Callable[[], Coroutine[Any, Any, None]]) -> None:
        reason = "its event loop ends"
        try:
            await job()
        except Exception as error:
            reason = str(error) or type(error).__name__
        finally:
            self.end(reason)

    def end(self, reason: str) -> None:
        if not self.is_open:
            return
        log.debug("the connection to %s has ended: %s", self.address, reason)
        self.is_open = False
        self._socket.transport.abort()
        for task in self._tasks:
            task.cancel()
        handlers, self._handlers = self._handlers, {}
        for handler in handlers.values():
            handler(None)
        self._on_change(self)

    async def _read(self) -> None:
        while True:
            received = json.loads(await self._socket.recv())
            self._socket.is_receiving = False
            for message in received if isinstance(received, list) else (received,):
                if handler := self._handlers.get(message.get("id")):
                    if "event" not in message:
                        del self._handlers[message["id"]]
                    if self._token and self._token.has_expired and _is_unauthenticated(message):
                        # A new connection has a new token, and the request has not run.
                        handler({"error": {"code": "unreachable", "message": "the connection's token has expired"}})
                        raise PermissionError("its token has expired")
                    handler(message)

    async def _renew(self, token: Token) -> None:
        while True:
            await token.wait_until_due()
            with contextlib.suppress(Error):
                answers: asyncio.Queue[Message | None] = asyncio.Queue()
                self.request(b'"op":"renew","secret":%b' % json.dumps(await token.fetch()).encode(), answers.put_nowait)
                answer = await answers.get() or {}
                if _is_unauthenticated(answer):
                    raise PermissionError("the new token needs a new connection")
                if "result" in answer:
                    token.accepted(answer["result"])

    async def _write(self) -> None:
        while True:
            await self._has_output.wait()
            self._has_output.clear()
            while batch := self._take_batch():
                text = batch[0] if len(batch) == 1 else b"[%b]" % b",".join(batch)
                self._upload_seconds += len(text) // SLOW_LINK_BYTES_PER_SECOND
                await self._socket.send(text, text=True)

    def _take_batch(self) -> list[bytes]:
        batch: list[bytes] = []
        size = 1
        while self._outbox and len(batch) < BATCH_REQUESTS_MAX:
            request_id, text = self._outbox[0]
            if request_id is None or request_id in self._handlers:
                size += len(text) + 1
                if batch and size >= BATCH_BYTES_MAX:
                    break
                batch.append(text)
            self._outbox.popleft()
        return batch

    async def _monitor(self) -> None:
        silent = since_probe = 0
        while True:
            await asyncio.sleep(TICK_SECONDS)
            silent = 0 if self._socket.heard else silent + 1
            self._socket.heard = False
            since_probe += 1
            if self._is_probing:
                upload_ticks = min(self._upload_seconds, _UPLOAD_SECONDS_MAX) / TICK_SECONDS
                if min(silent, since_probe) >= _DEAD_AFTER_TICKS + upload_ticks:
                    raise TimeoutError("the node is silent")
            elif since_probe >= _PROBE_EVERY_TICKS or (self._handlers and silent >= _PROBE_AFTER_TICKS):
                since_probe = 0
                self._probe()

    def _probe(self) -> None:
        uploaded = self._upload_seconds

        def answered(answer: Message | None) -> None:
            self._is_probing = False
            self._upload_seconds -= uploaded
            if answer and "result" in answer:
                status = Status.parse(answer["result"])
                if status != self.status:
                    self.status = status
                    self._on_change(self)

        self._is_probing = True
        self.request(b'"op":"members"', answered)


def _is_unauthenticated(answer: Message) -> bool:
    return "error" in answer and from_wire(answer["error"]).code == "unauthenticated"
