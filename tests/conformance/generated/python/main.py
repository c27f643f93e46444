"""Calls the plugins zoo and kv through generated clients."""

import asyncio
import dataclasses
import math
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal, localcontext
from typing import Any
from uuid import UUID

import awkward_client as awkward
import hostd
import kv_client as kv
import zoo_client as zoo
from hostd import typed

MOST = 2**64 - 1


@contextmanager
def raises(kind: type[Exception], text: str) -> Iterator[None]:
    try:
        yield
    except kind as error:
        assert text in str(error), error
    else:
        raise AssertionError(f"no {kind.__name__}")


def values(z: zoo.ZooClient) -> None:
    sample = zoo.Sample(
        tame=True,
        small=-128,
        least=-(2**63),
        most=MOST,
        ratio=0.1,
        limits=[-math.inf, 0.1, 1e300],
        class_="größe",
        bytes=b"\0\xff",
        digest=b"\1\2\3\xff",
        born_at=datetime(2023, 11, 14, 22, 13, 20, 123456, UTC),
        nap=timedelta(days=2, microseconds=1),
        gaps=[None, ""],
        pair=("a", -1),
        by_name={"__proto__": 1},
        by_id={MOST: zoo.Diet.RAW_MEAT},
        by_diet={zoo.Diet.PLANTS: False},
        by_bytes=[(b"\xff", 7)],
        origins=[zoo.OriginWild(), zoo.OriginZoo(""), zoo.OriginBred(zoo.OriginBredValue(mother=1))],
        pedigree=zoo.Pedigree(name="cub", mother=zoo.Pedigree(name="mother", young=[]), young=[]),
    )
    assert z.echo(sample) == sample
    assert [z.echo_origin(origin) for origin in sample.origins] == sample.origins

    scalars = z.echo_scalars(MOST, math.inf, True, sample.bytes, sample.born_at, sample.nap, zoo.Diet.RAW_MEAT)
    assert scalars == ((MOST, math.inf, True), sample.bytes, (sample.born_at, sample.nap), zoo.Diet.RAW_MEAT)
    with raises(ValueError, "time zone"):
        z.echo_scalars(1, 1, True, b"", sample.born_at.replace(tzinfo=None), sample.nap, zoo.Diet.PLANTS)

    # The node would read "abcd" as base64, and store the base64 of b"a" as text.
    text: Any = "abcd"
    with raises(TypeError, "takes bytes"):
        z.echo_scalars(1, 1, True, text, sample.born_at, sample.nap, zoo.Diet.PLANTS)
    confused: list[dict[str, Any]] = [
        {"bytes": text},
        {"by_bytes": [(text, 7)]},
        {"class_": b"a"},
        {"gaps": [b"a"]},
        {"by_name": {b"a": 1}},
    ]
    for fields in confused:
        with raises(TypeError, "bytes here"):
            z.echo(dataclasses.replace(sample, **fields))


def dates(z: zoo.ZooClient) -> None:
    booked = typed.parse_time("2040-06-01T09:00:00.000003316Z")
    with z.watch_visits() as events:
        for text in ["0001-01-01T00:00:00Z", "1965-03-14T23:59:59.000000001Z", "9999-12-31T23:59:59.999999999Z"]:
            day, at = date.fromisoformat(text[:10]), typed.parse_time(text)
            stay = booked - datetime(2030, 1, 1, tzinfo=UTC)
            visit = zoo.Visit(day=day, at=at, booked=booked, stay=stay, earlier=[(day, at)])
            z.book(visit)
            event = next(events)
            assert isinstance(event, typed.Row)
            assert typed.format_time(event.key.at) == text
            assert z.visit(event.key.day, event.key.at, event.key.booked) == event.row == visit
            with raises(zoo.DuplicateError, "duplicate"):
                z.book(event.row)
    # Type checkers accept a datetime as a date.
    with raises(hostd.Error, "must be a date"):
        z.visit(booked, booked, booked)


def decimals(z: zoo.ZooClient) -> None:
    key = UUID("123e4567-e89b-12d3-a456-426614174000")
    # The program's precision must not round what is sent or received.
    with z.watch_tickets() as events, localcontext(prec=3):
        for text in ["-0E-200", "1E+3", "0.1000", "-99999999999999999999999999.99"]:
            ticket = zoo.Ticket(id=key, price=Decimal(text), rates=[(key, Decimal("1E-28"))])
            z.sell(ticket)
            event = next(events)
            assert isinstance(event, typed.Row)
            assert z.ticket(event.key.id, event.key.price) == event.row == ticket
    for text in ["0.001", "NaN", "1E+999999999"]:
        with raises(hostd.Error, "price"):
            z.ticket(key, Decimal(text))
    inexact: Any = 0.1
    with raises(TypeError, "not a float"):
        z.ticket(key, inexact)


def arguments(z: zoo.ZooClient) -> None:
    assert z.describe("a", options={"stale": True}) == "[97] None None None false"
    assert z.describe(b"\xff", second="b", time=timedelta(seconds=1), loud=True) == '[255] None Some("b") Some(1s) true'
    assert z.list(["a", "b"], [1, 2]) == [("a", 1), ("b", 2)]


async def writes(z: zoo.ZooClient, concurrent: zoo.AsyncZooClient) -> None:
    keeper = zoo.Keeper(name="ada", phone="phone number")
    animal = zoo.Animal(house="a/b", id=MOST, diet=zoo.Diet.PLANTS, keeper=keeper, chip="chip number")
    assert "number" not in repr(animal)
    key = zoo.AnimalsKey(house="a/b", id=MOST)
    watched = zoo.WatchedAnimal(house="a/b", id=MOST, diet=zoo.Diet.PLANTS, keeper=zoo.WatchedKeeper(name="ada"))

    async with concurrent.watch_arrived() as messages:
        assert await concurrent.admit(animal) == MOST
        message = await anext(messages)
        assert (message.topic, message.payload) == ("arrived/a/b", watched)
    assert (z.find("a/b", MOST), z.find("a/b", 1)) == (animal, None)

    with raises(zoo.NoRoomError, "the attic is full"):
        z.admit(zoo.Animal(house="attic", id=0, diet=zoo.Diet.PLANTS, keeper=keeper, chip=""))
    with raises(zoo.DuplicateError, "duplicate"):
        await concurrent.admit(animal)
    with raises(hostd.NotFoundError, "no such animal"):
        z.release("attic", 0)

    with z.watch_animals(prefix="b", present=True) as events:
        assert next(events) == typed.Marker("synced")
    with z.watch_animals(prefix="a%2Fb/", present=True) as events:
        z.release("a/b", MOST)
        z.admit(animal)
        match next(events), next(events), next(events), next(events):
            case typed.Row("present") as present, typed.Marker("synced"), typed.Removed() as gone, typed.Row() as put:
                assert (present.key, gone.key, put.key, present.row, put.row) == (key, key, key, watched, watched)
            case other:
                raise AssertionError(other)


async def live_queries(z: zoo.ZooClient, concurrent: zoo.AsyncZooClient) -> None:
    keeper = zoo.Keeper(name="ada", phone="555")
    animal = zoo.Animal(house="live", id=MOST, diet=zoo.Diet.PLANTS, keeper=keeper, chip="7")
    with z.live_find("live", MOST) as found:
        assert next(found).value is None
        z.admit(animal)
        assert next(found).value == animal
    async with concurrent.live_find("live", MOST, options={"timeout": 60}) as updates:
        await concurrent.release("live", MOST)
        assert (await anext(updates)).value is None
    with z.live_describe("a", loud=True) as described:
        assert next(described).value == "[97] None None None true"


def older_client(older: awkward.AwkwardClient) -> None:
    assert [awkward.Client.A_PLUS.value, awkward.Client.A.value] == ["A+", "A"]
    assert older.find("a/b", MOST) == awkward.FindReply(id=MOST)
    unknown: Any = older.echo_origin(awkward.EchoOriginOriginZoo("a"))
    assert unknown == typed.UnknownVariant("zoo", {"zoo": "a"})
    assert next(older.live_echo_origin(unknown)).value == unknown
    # The command live-find has the name live_find.
    assert next(older.live_find2("a/b", MOST)).value == awkward.FindReply(id=MOST)


def without_schema(k: kv.KvClient) -> None:
    k.set("a", b"\xff", seconds=1000)
    assert k.mget(["a", b"b"]) == [b"\xff", None]


async def main() -> None:
    with hostd.Client(timeout=60) as client:
        values(zoo.ZooClient(client))
        dates(zoo.ZooClient(client))
        decimals(zoo.ZooClient(client))
        arguments(zoo.ZooClient(client))
        async with hostd.AsyncClient(timeout=60) as async_client:
            await writes(zoo.ZooClient(client), zoo.AsyncZooClient(async_client))
            await live_queries(zoo.ZooClient(client), zoo.AsyncZooClient(async_client))
        older_client(awkward.AwkwardClient(client, "zoo"))
        without_schema(kv.KvClient(client))


asyncio.run(main())
