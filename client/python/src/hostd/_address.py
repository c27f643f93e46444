"""Addresses of nodes, in the syntax of hostctl."""

import ipaddress
import re
from typing import NamedTuple

from ._errors import invalid_config

DEFAULT_PORT = 11001


class Address(NamedTuple):
    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    @property
    def is_loopback(self) -> bool:
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host == "localhost"


def parse_address(text: str) -> Address:
    """Parses `HOST:PORT` or `HOST`."""
    host, colon, port = text.rpartition(":")
    # Without brackets, the end of an IPv6 address looks like a port. It is one if the rest is an address.
    if not colon or (_ipv6(text) and not _ipv6(host)):
        host, port = text, str(DEFAULT_PORT)
    name = _ipv6(host) or (host.lower() if re.fullmatch(r"[\w.-]+", host) else None)
    if name and re.fullmatch(r"[0-9]{1,5}", port) and 0 < int(port) < 65536:
        return Address(name, int(port))
    # What looks like a URL with a login may hold a password.
    shown = text.rpartition("@")[2]
    raise invalid_config(f"{shown!r} is not the address of a node; write HOST:PORT, such as 127.0.0.1:11001")


def _ipv6(text: str) -> str | None:
    bare = text[1:-1] if text.startswith("[") and text.endswith("]") else text
    try:
        return str(ipaddress.IPv6Address(bare))
    except ValueError:
        return None
