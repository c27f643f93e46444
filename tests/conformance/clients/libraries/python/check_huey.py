"""huey with a consumer of two threads. The consumer imports this file for its tasks."""

import signal

from attempts import URL, WAIT_TIMEOUT, expect, say, serve, workers
from huey import RedisHuey

huey = RedisHuey(url=URL)


@huey.task()
def record(number):
    say("ran", number)


@huey.task()
@huey.lock_task("adding")
def add(first, second):
    return first + second


def main():
    # A task is named after its module, which must not be `__main__`.
    from check_huey import add, record

    consumer = ["-m", "huey.bin.huey_consumer", "check_huey.huey", "--workers", "2"]
    with workers(consumer, stop=signal.SIGINT):
        expect(add(1, 2).get(blocking=True, timeout=WAIT_TIMEOUT), 3, "a result")
        expect(add.schedule((3, 4), delay=0.2).get(blocking=True, timeout=WAIT_TIMEOUT), 7, "a scheduled task")
        serve(record)
    expect((huey.pending_count(), huey.scheduled_count()), (0, 0), "waiting and scheduled tasks")


if __name__ == "__main__":
    main()
