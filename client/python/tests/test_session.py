"""The window of a session."""

import asyncio

from hostd._session import WINDOW, Session, SessionSlot


def test_acknowledged_stays_below_the_oldest_open_write() -> None:
    session = Session("7", "c0ffee")
    assert [session.begin() for _ in range(3)] == [1, 2, 3]
    acknowledged = []
    for sequence in 2, 1, 3:
        session.end(sequence)
        acknowledged.append(session.acknowledged)
    assert acknowledged == [0, 2, 3]


def test_a_full_window_waits_for_its_oldest_write() -> None:
    async def open_session() -> Session:
        await asyncio.sleep(0)
        return Session("7", "c0ffee")

    async def scenario() -> None:
        slot = SessionSlot()
        oldest, *later = await asyncio.gather(*(slot.begin(open_session) for _ in range(WINDOW)))
        waiting = asyncio.create_task(slot.begin(open_session))
        for write in later:
            slot.end(*write)
            await asyncio.sleep(0)
        assert not waiting.done()
        slot.end(*oldest)
        assert await waiting == (oldest[0], WINDOW + 1)

    asyncio.run(scenario())


def test_a_late_expiry_does_not_drop_the_new_session() -> None:
    slot = SessionSlot()
    new = slot.session = Session("2", "c0ffee")
    slot.expire(Session("1", "c0ffee"))
    assert slot.session is new
