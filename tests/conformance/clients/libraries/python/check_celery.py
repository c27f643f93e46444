"""Celery with Redis as its broker and for its results. The worker imports this file for its tasks."""

import redis
from attempts import URL, WAIT_TIMEOUT, expect, say, serve, wait_for, workers
from celery import Celery, chord

app = Celery("check_celery", broker=URL, backend=f"{URL}/1")


@app.task
def record(number):
    say("ran", number)


@app.task
def total(numbers):
    return sum(numbers)


def check_tasks():
    expect(total.apply_async([[1, 2]], countdown=0.2).get(WAIT_TIMEOUT), 3, "the result of a delayed task")
    expect(chord([total.s([1, 2]), total.s([3, 4])])(total.s()).get(WAIT_TIMEOUT), 10, "the result of a chord")
    expect(type(total.delay(None).get(WAIT_TIMEOUT, propagate=False)), TypeError, "the error of a task")
    wait_for("the worker answers a broadcast", lambda: app.control.ping(timeout=10, limit=1))


def main():
    broker = redis.Redis.from_url(URL)
    with workers(["-m", "celery", "--app", "check_celery", "worker", "--concurrency", "2"]):
        check_tasks()
        # Celery's connection for results is not for several threads.
        serve(record.delay, threads=1)
        # A child process runs a task before its parent acknowledges it. A worker that is stopped in between puts the
        # task back into the queue, with Redis too.
        wait_for("all tasks are acknowledged", lambda: not broker.exists("celery", "unacked"))
    expect(broker.exists("celery", "unacked"), 0, "keys with waiting and unacknowledged tasks")


if __name__ == "__main__":
    main()
