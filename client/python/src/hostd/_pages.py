"""A live list that is loaded page by page, with one live query for each. All of it runs on the event loop."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from ._chain import Chain
from ._core import Core
from ._errors import Error
from ._live import LiveOptions, LiveQuery, Update, call_options
from ._request import Request, named


@dataclass(frozen=True)
class PagedList[T]:
    """The first rows of a query at one revision: none is missing, and none comes twice."""

    rows: list[T]
    has_more: bool
    """Whether `load_more` may find further rows."""


class PagedQuery:
    """Has the methods of `LiveQuery`."""

    def __init__(
        self,
        core: Core,
        plugin: str,
        command: str,
        arguments: Callable[[str | None], Mapping[str, Any]],
        options: LiveOptions,
        row: Callable[[Any], Any] | None,
    ) -> None:
        def request(cursor: str) -> Request:
            return named(plugin, command, arguments(cursor or None), False, call_options(options))

        self._changed = asyncio.Event()
        self._open: Callable[[str], LiveQuery] = lambda cursor: LiveQuery(core, request(cursor), {})
        self._row = row
        self._chain = Chain()
        # Only the first reply may be stale, and has a time limit.
        self._first = LiveQuery(core, request(""), options).in_group(self._changed)
        self._queries = {"": self._first}
        self._replies: dict[str, Update[Any]] = {}
        self._delivered: object = None
        self._failure: Error | None = None

    async def begin(self) -> None:
        await self._first.begin()

    def load_more(self) -> None:
        if self._delivered and self._chain.extend():
            self._delivered = None
            self._changed.set()

    async def next(self, seconds: float | None = None) -> Update[Any] | None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while self._queries:
                    try:
                        if not self._take():
                            self._changed.clear()
                            await self._changed.wait()
                        elif update := self._list():
                            return update
                    except Error as error:
                        self._failure = error
                        self.close()
        if self._failure:
            raise self._failure
        return None

    def close(self) -> None:
        while self._queries:
            self._queries.popitem()[1].close()

    def _take(self) -> bool:
        """Subscribes to the chain's pages. Once all are of one revision, takes their replies, if any is new."""
        cursors = set(self._chain.cursors())
        for cursor in cursors - self._queries.keys():
            self._queries[cursor] = self._open(cursor).in_group(self._changed, has_deadline=False)
        for cursor in self._queries.keys() - cursors:
            self._queries.pop(cursor).close()
            self._replies.pop(cursor, None)
        try:
            if [query for query in self._queries.values() if not query.poll()]:
                return False
        except Error as error:
            if error.code != "invalid_argument" or "" in cursors:
                raise
            self._chain = self._chain.restarted()
            return self._take()
        news = {cursor: update for cursor, query in self._queries.items() if (update := query.take())}
        self._replies |= news
        return bool(news)

    def _list(self) -> Update[Any] | None:
        """The list, unless it has a gap or was delivered."""
        pages: list[tuple[list[Any], str]] = []
        for cursor in self._chain.cursors():
            update = self._replies[cursor]
            if update.error:
                return update if self._is_new(str(update.error)) else None
            match update.value:
                case {"rows": list(rows), "next": end}:
                    pages.append((rows, end or ""))
                case _:
                    raise Error("invalid_argument", "live pages need a command that replies with `rows` and `next`")
        del pages[self._chain.advance([(len(rows), end) for rows, end in pages]) :]
        rows = [row for page, _ in pages for row in page]
        if not pages or not self._is_new((rows, has_more := bool(pages[-1][1]))):
            return None
        revision = max((update.revision for update in self._replies.values()), key=int)
        return Update(revision, PagedList(list(map(self._row, rows) if self._row else rows), has_more))

    def _is_new(self, content: object) -> bool:
        before, self._delivered = self._delivered, content
        return before != content
