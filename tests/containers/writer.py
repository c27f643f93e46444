"""A client that takes one ticket after another, and repeats each call with its idempotency key until it is answered.

So it must get 1, 2, 3 and so on. A smaller ticket means that an acknowledged write was lost, a larger one that a call ran twice.
"""

import base64
import http.client
import itertools
import socket
import ssl
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from support import in_background, wait_for

PASSWORD = "a password for the test"

Address = tuple[str, int]

# TLS as a kubelet uses it, which verifies nothing.
ANY_SERVER = (ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "any")
ANY_SERVER[0].check_hostname = False
ANY_SERVER[0].verify_mode = ssl.CERT_NONE


def request(
    address: Address,
    path: str,
    *,
    method: str = "GET",
    headers: dict[str, str] | None = None,
    tls: tuple[ssl.SSLContext, str] | None = None,
    timeout_s: float = 15,
) -> tuple[int, str]:
    """The status and the body; or 0 and the reason why there is no response. `tls` has the server's name."""
    try:
        with closing(http.client.HTTPConnection(*address)) as connection:
            connection.sock = socket.create_connection(address, timeout_s)
            if tls:
                connection.sock = tls[0].wrap_socket(connection.sock, server_hostname=tls[1])
            connection.request(method, path, headers=headers or {})
            response = connection.getresponse()
            return response.status, response.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return 0, str(error)


class Writer:
    def __init__(self, targets: Callable[[], list[Address]], authority: Path) -> None:
        self.ticket = 0
        self._targets = targets
        self._turns = itertools.count()
        self._tls = ssl.create_default_context(cafile=authority)
        self._writing = threading.Lock()
        self._failures: list[str] = []
        self._longest_s = 0.0
        in_background(self._write)

    def trust(self, authority: Path) -> None:
        self._tls.load_verify_locations(authority)

    def _write(self) -> None:
        while True:
            with self._writing:
                begun = time.monotonic()
                ticket = self._take()
                assert ticket == self.ticket + 1, f"ticket {ticket} follows ticket {self.ticket}"
                self.ticket = ticket
                self._longest_s = max(self._longest_s, time.monotonic() - begun)
            time.sleep(0.3)

    def _take(self) -> int:
        login = base64.b64encode(f":{PASSWORD}".encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Idempotency-Key": str(uuid.uuid4())}
        while True:
            if targets := self._targets():
                target = targets[next(self._turns) % len(targets)]
                status, body = request(target, "/v1/call/ticket/ticket", method="POST", headers=headers, tls=(self._tls, "localhost"))
                if status == 200:
                    return int(body)
                assert status == 0 or status >= 500, f"a ready node answers {status}: {body}"
                self._failures.append(f"{status} {body.strip()}")
            time.sleep(0.2)

    def stop(self) -> None:
        wait_for("the end of a call", lambda: self._writing.acquire(timeout=1))

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.stop()
        yield
        self._writing.release()

    def passed(self, step: str) -> None:
        """Waits until each node has had its turn, and prints what the client has seen since the last step."""
        goal = self.ticket + 6
        wait_for(f"writes after: {step}", lambda: self.ticket >= goal)
        failures = f"{len(self._failures)} failed attempts {sorted({it[:120] for it in self._failures}) or ''}"
        print(f"ok  {step}: ticket {self.ticket}, longest call {self._longest_s:.1f} s, {failures}", flush=True)
        self._failures, self._longest_s = [], 0.0
