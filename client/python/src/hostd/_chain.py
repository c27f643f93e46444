"""The cursors between which the pages of a live list lie (docs/reference/live.md, "Live pages").

It must not know queries.
"""

from dataclasses import dataclass

from ._errors import Error

# Pages that inserted rows can add to a list. Beyond them it drops its last ones.
_GROWTH_MAX = 256
# After this many rounds of splits, the rows before the first gap are shown: fast writers must not freeze a list.
_ROUNDS_MAX = 32

_UNSUPPORTED = (
    "the command does not take the cursors of live pages: it must call `page` once, or filter in a paged query; "
    "if the plugin was built with an SDK before 0.4, build it again with `hostctl plugin build`"
)


@dataclass
class _Span:
    """An empty cursor is the beginning or the end of all rows."""

    start: str = ""
    end: str = ""
    rows: int | None = None


class Chain:
    def __init__(self) -> None:
        self._spans = [_Span()]
        self._loads = 0
        # Rows of the largest page so far.
        self._size = 0
        self._rounds = 0
        # The list has reached the last row, so it takes in those that are added behind it.
        self._follows_end = False
        # The command has accepted a pair of cursors.
        self._has_pinned = False

    def cursors(self) -> list[str]:
        """The argument of each page."""
        return [f"{span.start}.{span.end}" if span.end else span.start for span in self._spans]

    def extend(self) -> bool:
        """Adds a page, unless the last one is open."""
        if start := self._spans[-1].end:
            self._spans.append(_Span(start))
            self._loads, self._follows_end = self._loads + 1, False
        return bool(start)

    def restarted(self) -> Chain:
        """The command has refused a cursor. If it took them before, an upgrade has changed its query."""
        if not self._has_pinned:
            raise Error("unsupported", _UNSUPPORTED)
        return Chain()

    def advance(self, pages: list[tuple[int, str]]) -> int:
        """Takes each page's number of rows and `next`, all of one revision. Returns how many pages can be shown."""
        spans: list[_Span] = []
        shown, has_gap, last_has_shrunk = 0, False, False
        for span, (rows, end) in zip(self._spans, pages, strict=True):
            if end and end == span.start:
                raise Error("unsupported", _UNSUPPORTED)
            self._size = max(self._size, rows)
            self._has_pinned |= bool(span.end)
            shown += not has_gap
            is_cut = end not in ("", span.end)
            # Only removals cause joins. Otherwise pages that a command filters would be joined and split for ever.
            has_shrunk = rows < (span.rows or 0)
            before = spans[-1].rows if spans and not is_cut else None
            if before is not None and (has_shrunk or last_has_shrunk) and before + rows <= self._size / 2:
                spans[-1], last_has_shrunk = _Span(spans[-1].start, end, before + rows), True
            else:
                spans.append(_Span(span.start, end, rows))
                last_has_shrunk = has_shrunk
            if not end:
                self._follows_end = True
                break
            if is_cut and (span.end or self._follows_end):
                spans.append(_Span(end, span.end))
                has_gap = True
        self._spans = spans[: _GROWTH_MAX + 2 * self._loads]
        self._rounds = self._rounds + 1 if has_gap else 0
        return 0 if 0 < self._rounds < _ROUNDS_MAX else shown
