"""rq with two workers and its scheduler. The workers import this file for its jobs."""

from datetime import timedelta

import redis
from attempts import URL, expect, say, serve, wait_for, workers
from rq import Queue, Retry, Worker


def record(number):
    say("ran", number)


def divide(dividend, divisor):
    return dividend / divisor


def check_jobs(queue):
    later = queue.enqueue_in(timedelta(seconds=1), "check_rq.divide", 6, 3)
    dependent = queue.enqueue("check_rq.divide", 8, 2, depends_on=later)
    failing = queue.enqueue("check_rq.divide", 1, 0, retry=Retry(max=1))
    wait_for("a job that depends on a scheduled one", lambda: dependent.is_finished)
    expect((later.return_value(), dependent.latest_result(timeout=1).return_value), (2, 4), "results")
    wait_for("a job fails", lambda: failing in queue.failed_job_registry)
    expect("ZeroDivisionError" in failing.latest_result().exc_string, True, "the error is kept")


def main():
    queue = Queue(connection=redis.Redis.from_url(URL))
    worker = ["-m", "rq.cli", "worker", "--url", URL]
    with workers(worker, [*worker, "--with-scheduler"]):
        wait_for("both workers", lambda: Worker.count(queue=queue) == 2)
        check_jobs(queue)
        serve(lambda number: queue.enqueue("check_rq.record", number))
    left = (queue.count, queue.started_job_registry.count, queue.failed_job_registry.count)
    expect(left, (0, 0, 1), "waiting, started and failed jobs")
    expect(Worker.all(queue=queue), [], "workers")


if __name__ == "__main__":
    main()
