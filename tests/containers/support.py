"""Commands, threads and waiting. A failure in any thread ends the next wait."""

import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

Json = dict[str, Any]
T = TypeVar("T")

PACKAGING = Path(__file__).resolve().parents[2] / "packaging"

# Only a hang takes this long, also on a busy machine.
TIMEOUT_S = 180

_failures: list[Exception] = []


def run(*command: str | Path, stdin: str = "") -> str:
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == 0, f"{' '.join(map(str, command))} failed:\n{done.stdout}{done.stderr}"
    return done.stdout


def refusal(*command: str | Path) -> str:
    """The error message of a command that must fail."""
    done = subprocess.run(command, input="", capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode != 0, f"{' '.join(map(str, command))} succeeded"
    return done.stderr


def in_background(work: Callable[[], None]) -> threading.Thread:
    def record_failure() -> None:
        try:
            work()
        except Exception as failure:  # noqa: BLE001 - wait_for raises it
            _failures.append(failure)

    thread = threading.Thread(target=record_failure, daemon=True)
    thread.start()
    return thread


def wait_for(what: str, condition: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        if _failures:
            raise _failures[0]
        if result := condition():
            return result
        assert time.monotonic() < deadline, f"it did not happen: {what}"
        time.sleep(0.2)
