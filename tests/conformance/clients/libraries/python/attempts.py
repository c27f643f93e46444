"""What the programs share. `tests/libraries.rs` describes their input and output."""

import contextlib
import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

URL = os.environ["REDIS_URL"]

# Far longer than anything takes, because the machine may be busy.
WAIT_TIMEOUT = 120


def say(*words):
    """Writes a line in one piece, because workers share the output."""
    os.write(1, (" ".join(str(word) for word in words) + "\n").encode())


def expect(found, expected, what):
    if found != expected:
        raise AssertionError(f"{what}: {found!r} instead of {expected!r}")


def wait_for(what, condition):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + WAIT_TIMEOUT
    while not (found := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"waited without success for: {what}")
        time.sleep(0.05)
    return found


def serve(attempt, threads=4):
    """Calls `attempt` with each number of the input."""

    def answer(number):
        try:
            attempt(number)
        except AssertionError as error:
            say("wrong", number, repr(error))
        except Exception as error:  # noqa: BLE001 - each library has errors of its own
            say("failed", number, repr(error))
        else:
            say("done", number)

    with ThreadPoolExecutor(threads) as pool:
        for line in sys.stdin:
            pool.submit(answer, int(line))


@contextlib.contextmanager
def workers(*commands, stop=signal.SIGTERM):
    """Runs Python with each of these lists of arguments, and expects a clean end after the signal `stop`."""
    processes = [subprocess.Popen([sys.executable, *words], stdin=subprocess.DEVNULL) for words in commands]
    try:
        yield
    finally:
        for process in processes:
            process.send_signal(stop)
    for process in processes:
        expect(process.wait(WAIT_TIMEOUT), 0, "the exit code of a worker")
