"""Times, dates and durations go back to the node as they came."""

import copy
import pickle
import sqlite3
from datetime import UTC, date, datetime, timedelta, timezone
from typing import Any

import pytest

from hostd.typed import MismatchError, encode, format_time, parse_time
from hostd.typed._values import decode

TEXT = "2040-06-01T09:00:00.000003316Z"
CUT = datetime(2040, 6, 1, 9, 0, 0, 3, UTC)
EAST = timezone(timedelta(minutes=19, seconds=32))


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (datetime, "0001-01-01T00:00:00Z"),
        (datetime, "0001-01-01T00:00:00.000000001Z"),
        (datetime, "1969-12-31T23:59:59.999999999Z"),
        (datetime, "9999-12-31T23:59:59.999999999Z"),
        (date, "0001-01-01"),
        (date, "9999-12-31"),
        (timedelta, "0s1ns"),
        (timedelta, "18446744073s709551us615ns"),
    ],
)
def test_a_value_and_its_copies_keep_every_digit(kind: type, text: str) -> None:
    value = decode(kind, text)
    for same in (value, copy.copy(value), copy.deepcopy(value), pickle.loads(pickle.dumps(value))):
        assert isinstance(same, kind)
        assert (encode(same, kind), same, hash(same)) == (text, value, hash(value))


def test_values_without_nanoseconds_have_the_standard_types() -> None:
    assert type(decode(datetime, "2040-06-01T09:00:00.000003000Z")) is datetime
    assert type(decode(timedelta, "1h3us")) is timedelta


def test_times_within_one_microsecond_are_different_keys() -> None:
    time, later = parse_time(TEXT), parse_time(TEXT.replace("316", "317"))
    assert sorted({later, time, CUT, time.astimezone(EAST)}) == [CUT, time, later]
    assert CUT < time <= later != time
    assert time not in (None, time.date(), time.replace(tzinfo=None))


def test_arithmetic_keeps_nanoseconds() -> None:
    time, day = parse_time(TEXT), timedelta(days=1)
    rest = time - CUT
    assert rest
    assert encode(rest) == encode(abs(CUT - time)) == "0s316ns"
    for same in (day + time - day, time + rest - rest, time.astimezone(EAST), time.replace(hour=9)):
        assert format_time(same) == TEXT
    assert format_time(time.replace(microsecond=0)) == "2040-06-01T09:00:00Z"


def test_other_code_sees_a_datetime(monkeypatch: pytest.MonkeyPatch) -> None:
    time = parse_time(TEXT)
    assert (str(time), time.isoformat(), time.timestamp()) == (str(CUT), CUT.isoformat(), CUT.timestamp())
    adapters: Any = sqlite3.adapters
    monkeypatch.setitem(adapters, (datetime, sqlite3.PrepareProtocol), str)
    assert sqlite3.adapt(time, sqlite3.PrepareProtocol) == str(CUT)


@pytest.mark.parametrize("rest", ["", "T09:00:00", "T23:59:60Z", "T09:00:00.0000000001Z", "T09:00:00+00:60"])
def test_text_that_is_no_exact_time_is_refused(rest: str) -> None:
    with pytest.raises(MismatchError):
        decode(datetime, f"2040-06-01{rest}")


@pytest.mark.parametrize("time", [datetime(2040, 6, 1), datetime(1, 1, 1, tzinfo=EAST)])
def test_a_time_without_a_zone_or_out_of_range_is_refused(time: datetime) -> None:
    with pytest.raises(ValueError, match="a datetime"):
        encode(time)
