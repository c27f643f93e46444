"""Counts visits to pages: the plugin that `hostctl plugin new` makes in Rust, in Python.

The state is a map from a page to its visits, written as text.
"""

import re
import struct
from collections.abc import Callable, Iterator

import wit_world
from componentize_py_types import Err
from wit_world.imports import events, state
from wit_world.imports.types import (
    Access,
    Argument,
    ArgumentKind,
    ArgumentKind_Keyword,
    ArgumentKind_Optional,
    ArgumentKind_Required,
    ArgumentType,
    Command,
    Description,
    Refusal,
    Rejection_InvalidArgument,
    Rejection_NotFound,
    Rejection_Rejected,
    Token,
    Token_Array,
    Token_Integer,
    Token_Text,
    WatchedPart,
)

INTEGER_MAX = 2**63 - 1


def argument(name: str, kind: ArgumentKind, value: ArgumentType, is_key: bool = False) -> Argument:
    return Argument(name, kind, value, is_key, secret=False)


PAGE = argument("page", ArgumentKind_Required(), ArgumentType.TEXT, is_key=True)
BY = argument("by", ArgumentKind_Keyword("BY"), ArgumentType.INTEGER)
LIMIT = argument("limit", ArgumentKind_Optional(), ArgumentType.INTEGER)

COMMANDS = [
    Command("visit", Access.WRITE, [PAGE, BY],
            "Counts one or several visits to a page, and replies with their number.", "", ["visit home BY 10"]),
    Command("visits", Access.READ, [PAGE],
            "The number of visits to a page.", "", ["visits home"]),
    Command("top", Access.READ, [LIMIT],
            "Lists the pages with the most visits, 10 by default.", "", ["top 3"]),
    Command("forget", Access.WRITE, [PAGE],
            "Removes a page, and replies with the number of its visits.", "", ["forget home"]),
]


def number(argument: bytes, refusal: str) -> int:
    if not re.fullmatch(rb"[0-9]{1,19}", argument) or int(argument) > INTEGER_MAX:
        raise Err(Rejection_InvalidArgument(refusal))
    return int(argument)


def visits_of(page: bytes) -> int:
    return int(state.get(page) or 0)


def text(argument: bytes, refusal: str) -> str:
    try:
        return argument.decode()
    except UnicodeDecodeError:
        raise Err(Rejection_InvalidArgument(refusal)) from None


def visit(page: bytes, *by: bytes) -> list[Token]:
    text(page, "a page is text in UTF-8")
    count = 1
    if by:
        # hostd checks the number of arguments, not their values.
        if len(by) != 2 or by[0].upper() != b"BY":
            raise Err(Rejection_InvalidArgument("usage: visit page [BY by]"))
        count = number(by[1], "BY is 1 or more")
    if count < 1:
        raise Err(Rejection_InvalidArgument("BY is 1 or more"))
    total = visits_of(page) + count
    if total > INTEGER_MAX:
        raise Err(Rejection_Rejected(Refusal("overflow", "the page is too popular")))
    state.put(page, b"%d" % total)
    events.publish("visited", page)
    return [Token_Integer(total)]


def forget(page: bytes) -> list[Token]:
    had = visits_of(page)
    if not had:
        raise Err(Rejection_NotFound("nobody visited this page"))
    state.delete(page)
    return [Token_Integer(had)]


def visits(page: bytes) -> list[Token]:
    return [Token_Integer(visits_of(page))]


def top(limit: bytes = b"10") -> list[Token]:
    shown = number(limit, "limit is 0 or more")
    pages = sorted(entries(), key=lambda entry: -entry[1])[:shown]
    # A reply is a flat list. An array is written as its length, followed by its items.
    reply: list[Token] = [Token_Array(len(pages))]
    for page, visits in pages:
        reply += [Token_Array(2), Token_Text(page.decode()), Token_Integer(visits)]
    return reply


def entries() -> Iterator[tuple[bytes, int]]:
    """All pages with their visits. The host returns them in several pieces. The last one is empty."""
    start = b""
    while piece := state.scan(state.Range(start, None, reverse=False, keys_only=False, limit=0)):
        at = 0
        while at < len(piece):
            page, at = take(piece, at)
            total, at = take(piece, at)
            yield page, int(total)
        # The next piece begins after the last page: with the same name and a zero byte.
        start = page + b"\0"


def take(piece: bytes, at: int) -> tuple[bytes, int]:
    """Reads a length, and the bytes that follow it."""
    (length,) = struct.unpack_from("<I", piece, at)
    end = at + 4 + length
    return piece[at + 4:end], end


WRITES: dict[str, Callable[..., list[Token]]] = {"visit": visit, "forget": forget}
READS: dict[str, Callable[..., list[Token]]] = {"visits": visits, "top": top}


class WitWorld(wit_world.WitWorld):
    """The functions that hostd calls. If a command raises `Err`, it is rejected, and hostd drops its writes."""

    def describe(self) -> Description:
        return Description("votes", "0.1.0", "Counts visits to pages", 1, [], [], False, COMMANDS)

    def apply(self, command: str, arguments: list[bytes]) -> list[Token]:
        return WRITES[command](*arguments)

    def query(self, command: str, arguments: list[bytes]) -> list[Token]:
        return READS[command](*arguments)

    # Clients cannot watch the state, there are no timers, and there is no older layout.

    def watched(self) -> list[WatchedPart]:
        return []

    def wake(self, id: bytes) -> None:
        pass

    def migrate(self, from_version: int, cursor: bytes) -> bytes | None:
        raise Err(Rejection_NotFound("there is no older layout"))

    def migrate_key(self, from_version: int, key: bytes, value: bytes) -> list[tuple[bytes, bytes]]:
        raise Err(Rejection_NotFound("there is no older layout"))
