"""Times and durations with nanoseconds, and their text.

`datetime` and `timedelta` end at microseconds, but a time finds its row only with all of its digits. A value that has
more is an instance of a subclass. All others have the standard types.
"""

import operator
import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta, tzinfo
from typing import Any, SupportsIndex

_TIME = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.(\d{1,9})0*)?(?:Z|[+-]\d\d:[0-5]\d)", re.ASCII)
_DURATION = re.compile(r"(?=.)(?:(\d+)h)?(?:(\d+)m)?(?:(\d+)s)?(?:(\d+)ms)?(?:(\d+)us)?(?:(\d+)ns)?")
_MICROSECOND = timedelta(microseconds=1)


def _split(value: datetime | timedelta) -> tuple[Any, int]:
    """The value in its standard type, and the nanoseconds beyond that. The attributes are also those of pandas."""
    if isinstance(value, datetime):
        return datetime.combine(value.date(), value.timetz()), getattr(value, "nanosecond", 0)
    return timedelta(value.days, value.seconds, value.microseconds), getattr(value, "nanoseconds", 0)


def _join(plain: datetime | timedelta, nanos: int) -> Any:
    """The reverse of `_split`, for any number of nanoseconds. Pickles refer to this function by name."""
    carry, nanos = divmod(nanos, 1000)
    # Even adding zero would reset `fold`.
    if carry:
        plain += carry * _MICROSECOND
    if not nanos:
        return plain
    exact: _Nanoseconds
    if isinstance(plain, datetime):
        exact = NanoDatetime.combine(plain.date(), plain.timetz())
    else:
        exact = NanoTimedelta(plain.days, plain.seconds, plain.microseconds)
    exact._nanos = nanos
    return exact


def _comparison(compare: Callable[[Any, Any], bool]) -> Any:
    def method(self: datetime | timedelta, other: object) -> bool:
        if isinstance(other, datetime | timedelta):
            return compare(_split(self), _split(other))
        return compare(_split(self)[0], other)

    return method


def _arithmetic(combine: Callable[[Any, Any], Any]) -> Any:
    def method(self: datetime | timedelta, other: object) -> Any:
        if not isinstance(other, datetime | timedelta):
            return NotImplemented
        return _join(*map(combine, _split(self), _split(other), strict=True))

    return method


class _Nanoseconds:
    """Keeps the nanoseconds in comparisons, sums, differences, copies and pickles."""

    _nanos = 0

    __eq__ = _comparison(operator.eq)
    __ne__ = _comparison(operator.ne)
    __lt__ = _comparison(operator.lt)
    __le__ = _comparison(operator.le)
    __gt__ = _comparison(operator.gt)
    __ge__ = _comparison(operator.ge)
    __add__ = _arithmetic(operator.add)
    __radd__ = _arithmetic(operator.add)
    __sub__ = _arithmetic(operator.sub)
    __rsub__ = _arithmetic(lambda right, left: left - right)

    def __hash__(self) -> int:
        return super().__hash__() ^ self._nanos

    def __reduce_ex__(self: Any, protocol: SupportsIndex, /) -> tuple[Any, ...]:
        return _join, _split(self)

    def __repr__(self: Any) -> str:
        return f"<{_split(self)[0]!r} + {self._nanos} ns>"

    def __conform__(self: Any, protocol: Any) -> Any:
        """sqlite3 finds its adapters by the exact type, and asks this method for a subclass."""
        if getattr(protocol, "__module__", None) != "sqlite3":
            return None
        # Some builds of Python lack the module.
        import sqlite3

        return sqlite3.adapt(_split(self)[0], protocol, None)


class NanoDatetime(_Nanoseconds, datetime):
    """A `datetime` between two microseconds. `parse_time` makes one. `isoformat` and `str` show only microseconds."""

    @property
    def nanosecond(self) -> int:
        """The nanoseconds after `microsecond`, up to 999."""
        return self._nanos

    def astimezone(self, tz: tzinfo | None = None) -> Any:
        return _join(_split(self)[0].astimezone(tz), self._nanos)

    def replace(self, *args: Any, **fields: Any) -> Any:
        """`microsecond` replaces the whole fraction, so that `replace(microsecond=0)` gives a whole second."""
        sets_fraction = "microsecond" in fields or len(args) > 6
        return _join(_split(self)[0].replace(*args, **fields), 0 if sets_fraction else self._nanos)

    __replace__ = replace


class NanoTimedelta(_Nanoseconds, timedelta):
    """A `timedelta` between two microseconds.

    Products and quotients use only its microseconds, and so does a standard `datetime` to which it is added.
    """

    @property
    def nanoseconds(self) -> int:
        """The nanoseconds after `microseconds`, up to 999."""
        return self._nanos

    def __bool__(self) -> bool:
        return any(_split(self))

    def __pos__(self) -> timedelta:
        return self

    def __neg__(self) -> Any:
        return _join(-_split(self)[0], -self._nanos)

    def __abs__(self) -> Any:
        return -self if self.days < 0 else self


def parse_time(text: str) -> datetime:
    """Reads RFC 3339 with up to nine decimals. Raises `ValueError` for other text."""
    if not (parts := _TIME.fullmatch(text)):
        raise ValueError("a time needs an offset and at most nine decimals, as in 2040-06-01T09:00:00Z")
    time: datetime = _join(datetime.fromisoformat(text), int((parts[1] or "").ljust(9, "0")[6:]))
    return time


def format_time(time: datetime) -> str:
    """RFC 3339 in UTC, with all decimals. Raises `ValueError` for a time without a zone, or out of range."""
    if time.utcoffset() is None:
        raise ValueError("a datetime needs a time zone, as in datetime.now(UTC)")
    plain, nanos = _split(time)
    try:
        utc = plain.astimezone(UTC).replace(tzinfo=None)
    except OverflowError:
        raise ValueError("a datetime must be within the years 1 to 9999 in UTC") from None
    return f"{utc.isoformat(timespec='microseconds')}{nanos:03}Z" if nanos else f"{utc.isoformat()}Z"


def parse_duration(text: str) -> timedelta:
    if not (terms := _DURATION.fullmatch(text)):
        raise ValueError
    h, m, s, ms, us, ns = (int(count) for count in terms.groups("0"))
    duration: timedelta = _join(timedelta(hours=h, minutes=m, seconds=s, milliseconds=ms, microseconds=us), ns)
    return duration


def format_duration(duration: timedelta) -> str:
    plain, nanos = _split(duration)
    fraction = "".join(f"{count}{unit}" for count, unit in [(plain.microseconds, "us"), (nanos, "ns")] if count)
    return f"{plain // timedelta(seconds=1)}s{fraction}"
