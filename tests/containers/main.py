"""Runs the Helm chart and the Compose file without a container engine. It needs root.

    python3 tests/containers/main.py target/quick target/plugins [compose | STEP]...

Everything runs in new namespaces, which reach no network, and whose processes all end with this one.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import chart
import compose
from runtime import Engine

TIMEOUT_S = 20 * 60

# The variable with the directory for all files. It is set only inside the namespaces.
WORK = "HOSTD_CONTAINERS_WORK"

# The steps mostly wait for probes and DNS, so by default these groups run side by side.
GROUPS = [["compose"], list(chart.STEPS)[:-3], list(chart.STEPS)[-3:]]


def isolate(arguments: list[str]) -> int:
    with tempfile.TemporaryDirectory(prefix="hostd-containers-") as work:
        # No other variable may lead helm, kubectl, Compose or hostctl to the user's own clusters.
        variables = {WORK: work, "HOME": work, "PATH": os.environ["PATH"], "DOCKER_HOST": f"unix://{work}/no-engine"}
        namespaces = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
        command = [*namespaces, sys.executable, "-B", *arguments]
        code = subprocess.run(command, env=variables, umask=0o022, timeout=TIMEOUT_S, check=False).returncode
        if code != 0:
            for log in sorted(Path(work).glob("logs/*")):
                print(f"=== {log.name}", *log.read_text().splitlines()[-40:], sep="\n")
        return code


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("programs", type=Path, help="the directory with hostd and hostctl")
    parser.add_argument("plugins", type=Path, help="the directory with ticket.wasm")
    known = ["compose", *chart.STEPS]
    parser.add_argument("steps", nargs="*", help=f"by default all: {' '.join(known)}")
    options = parser.parse_args()
    if unknown := set(options.steps) - set(known):
        parser.error(f"there is no step {unknown.pop()}")
    if WORK not in os.environ:
        runs = [sys.argv] if options.steps else [sys.argv + group for group in GROUPS]
        with ThreadPoolExecutor() as pool:
            return int(any(pool.map(isolate, runs)))
    engine = Engine(Path(os.environ[WORK]), options.programs.resolve(), options.plugins.resolve())
    if "compose" in options.steps:
        compose.check(engine)
    if steps := [step for step in options.steps if step != "compose"]:
        chart.check(engine, steps)
    return 0


if __name__ == "__main__":
    sys.exit(main())
