"""Which node gets a request."""

import logging
import socket
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from fake import TIMEOUT, FakeCluster

import hostd


def read_until_at(node: int, cluster: FakeCluster, client: hostd.Client, pool: ThreadPoolExecutor) -> None:
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        call = pool.submit(client.call, "get", "n")
        asked = cluster.expect("read")
        asked.answer(result=None)
        call.result()
        if asked.node.number == node:
            return
    pytest.fail(f"no call went to node {node}")


def test_calls_go_to_the_leader_and_follow_it(
    cluster: FakeCluster, client: hostd.Client, pool: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hostd._connection.TICK_SECONDS", 0.01)
    monkeypatch.setattr("hostd._connection._DEAD_AFTER_TICKS", 10_000)
    for leader in 2, 1:
        cluster.leader = leader
        read_until_at(leader, cluster, client, pool)


def test_a_call_leaves_a_silent_node(
    cluster: FakeCluster, client: hostd.Client, pool: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hostd._connection.TICK_SECONDS", 0.05)
    client.connect()
    cluster.nodes[0].is_silent = True
    pool.submit(client.call, "get", "n")
    assert cluster.expect("read").node.number == 2


def test_a_write_is_hedged_if_its_node_answers_only_probes(
    cluster: FakeCluster, client: hostd.Client, pool: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hostd._retry.HEDGE_SECONDS", 0.01)
    call = pool.submit(client.call, "incr", "n", idempotency_key="k")
    attempts = {asked.node.number: asked for asked in (cluster.expect("call"), cluster.expect("call"))}
    attempts[2].fail("no_space")
    assert isinstance(call.exception(), hostd.OutcomeUnknownError), "the first node may still run it"


def test_a_client_that_may_not_list_members_hedges_too(
    cluster: FakeCluster, pool: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("hostd._retry.HEDGE_SECONDS", 0.01)
    cluster.lists_members, cluster.leader = False, None
    with hostd.Client([node.address for node in cluster.nodes], timeout=TIMEOUT) as client:
        pool.submit(client.call, "get", "n")
        assert {cluster.expect("read").node.number for _ in range(2)} == {1, 2}


def test_a_dead_address_is_passed_over_and_named(cluster: FakeCluster) -> None:
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        dead = f"127.0.0.1:{refusing.getsockname()[1]}"
        with hostd.Client([dead, cluster.nodes[0].address], timeout=TIMEOUT) as client:
            client.connect()
        with hostd.Client(dead, timeout=0.1) as client, pytest.raises(hostd.Error, match=dead) as raised:
            client.call("incr", "n", idempotency_key="k")
    assert (type(raised.value), raised.value.code) == (hostd.Error, "unreachable")


def test_a_wrong_secret_is_not_retried_or_logged(cluster: FakeCluster, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG)
    cluster.secret = "right"
    client = hostd.Client(cluster.nodes[0].address, secret="hunter2", timeout=TIMEOUT)
    with client, pytest.raises(hostd.Error) as raised:
        client.connect()
    assert (raised.value.code, len(cluster.messages)) == ("unauthenticated", 1)
    assert not [line for line in caplog.records if line.name != "websockets.server" and "hunter2" in line.getMessage()]
