"""Locks of redis-py and redlock-py. Threads read and write a counter under each, so two holders at once lose a count."""

import redis
from attempts import URL, WAIT_TIMEOUT, expect, say, serve, wait_for
from redlock import Redlock

client = redis.Redis.from_url(URL)
redlock = Redlock([URL])


def check_redis_py():
    first, second = client.lock("door", timeout=1000), client.lock("door", timeout=1000)
    expect(first.acquire(blocking=False), True, "a free lock")
    expect(second.acquire(blocking=False), False, "a held lock")
    expect((first.owned(), second.owned(), second.locked()), (True, False, True), "who holds it")
    first.extend(1000)
    expect(client.ttl("door") > 1000, True, "an extended lock lasts longer")
    first.reacquire()
    expect(client.ttl("door") <= 1000, True, "a reacquired lock begins anew")
    first.extend(0.1, replace_ttl=True)
    expect(second.acquire(blocking_timeout=WAIT_TIMEOUT), True, "an expired lock")
    try:
        first.release()
    except redis.exceptions.LockNotOwnedError:
        second.release()
    else:
        raise AssertionError("an expired holder released the lock of the next one")


def check_redlock():
    held = redlock.lock("gate", 1_000_000)
    expect(bool(held), True, "a free lock")
    expect(redlock.lock("gate", 1_000_000), False, "a held lock")
    redlock.unlock(held)
    expect(client.exists("gate"), 0, "a released lock")


def add_one(key):
    client.set(key, int(client.get(key) or 0) + 1)


def attempt(_number):
    with client.lock("lock", timeout=WAIT_TIMEOUT):
        add_one("under-lock")
    held = wait_for("the lock", lambda: redlock.lock("redlock", WAIT_TIMEOUT * 1000))
    try:
        add_one("under-redlock")
    finally:
        redlock.unlock(held)


check_redis_py()
check_redlock()
serve(attempt)
for key in ["under-lock", "under-redlock"]:
    say("count", int(client.get(key)))
