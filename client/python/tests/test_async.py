"""What is particular to asyncio: cancellation, batches, and the event loop."""

import asyncio
import json

import pytest
from fake import TIMEOUT, Asked, FakeCluster

import hostd
from hostd._connection import BATCH_BYTES_MAX


async def expect(cluster: FakeCluster, op: str) -> Asked:
    return await asyncio.to_thread(cluster.expect, op)


@pytest.mark.parametrize("writes", [True, False])
def test_a_timeout_of_asyncio_cancels_a_blocked_call(cluster: FakeCluster, writes: bool) -> None:
    op = "call" if writes else "read"

    async def block_and_expire(limit: asyncio.Timeout) -> None:
        (await expect(cluster, op)).answer(blocks={"wait_ms": 60_000})
        blocked = await expect(cluster, op)
        limit.reschedule(0)
        assert (await expect(cluster, "cancel"))["id"] == blocked["id"]

    async def scenario() -> None:
        async with hostd.AsyncClient(cluster.nodes[0].address, timeout=TIMEOUT) as client:
            limit = asyncio.timeout(None)
            node = asyncio.create_task(block_and_expire(limit))
            with pytest.raises(TimeoutError) as raised:
                async with limit:
                    await client.call_typed("queue", "take", {}, writes=writes)
            await node
            assert hostd.outcome_unknown(raised.value) == writes

    asyncio.run(scenario())


def test_cancelling_a_task_cancels_its_watch(cluster: FakeCluster) -> None:
    async def scenario() -> None:
        async with hostd.AsyncClient(cluster.nodes[0].address, timeout=TIMEOUT) as client:
            watch = client.watch("kv", topics="news")
            reader = asyncio.create_task(anext(watch))
            asked = await expect(cluster, "watch")
            asked.answer(event="begin", resume="1-0")
            news = {"type": "publish", "plugin": "kv", "topic": "news", "payload": "hi", "revision": "2-0"}
            asked.answer(event="changed", resume="2-1", data={"changes": [news]})
            assert await reader == hostd.Event("publish", "news", "hi", "2-0", "kv")
            reader = asyncio.create_task(anext(watch))
            await asyncio.sleep(0)
            reader.cancel()
            assert (await expect(cluster, "cancel"))["id"] == asked["id"]

    asyncio.run(scenario())


def test_requests_that_are_ready_together_leave_in_bounded_batches(cluster: FakeCluster) -> None:
    async def scenario() -> None:
        async with hostd.AsyncClient(cluster.nodes[0].address, timeout=TIMEOUT) as client:
            await client.connect()
            calls = asyncio.gather(*(client.call("get", n, "x" * (BATCH_BYTES_MAX // 4)) for n in range(6)))
            for asked in reversed([await expect(cluster, "read") for _ in range(6)]):
                asked.answer(result=int(asked["args"][0]))
            assert await calls == list(range(6))

    asyncio.run(scenario())
    assert [len(json.loads(message)) for message in cluster.messages[1:]] == [3, 3]


def test_a_second_event_loop_is_refused(cluster: FakeCluster) -> None:
    client = hostd.AsyncClient(cluster.nodes[0].address)
    asyncio.run(client.close())
    with pytest.raises(RuntimeError, match="another event loop"):
        asyncio.run(client.call("get", "n"))
