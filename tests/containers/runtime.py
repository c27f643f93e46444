"""Stands in for a container engine: an image, a network with DNS, and containers in Linux's namespaces."""

import itertools
import json
import os
import re
import shlex
import signal
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from support import TIMEOUT_S, in_background, run, wait_for

GATEWAY = "10.86.0.1"


@dataclass(frozen=True)
class Image:
    """What the last stage of a Containerfile says about running it."""

    user: tuple[int, int]
    directory: str
    variables: dict[str, str]
    entrypoint: list[str]
    # The owner of each path that `COPY --chown` creates. Docker gives a new volume the owner of its mount point.
    owners: dict[str, tuple[int, int]]

    @staticmethod
    def read(containerfile: Path) -> "Image":
        stage = containerfile.read_text().rsplit("\nFROM ", 1)[1]
        value = dict(re.findall(r"^([A-Z]+) (.*)$", stage, re.MULTILINE))
        user, group = map(int, value["USER"].split(":"))
        owners = re.findall(r"^COPY .*--chown=(\d+):(\d+) \S+ (\S+)$", stage, re.MULTILINE)
        return Image(
            user=(user, group),
            directory=value["WORKDIR"],
            variables=dict(pair.split("=", 1) for pair in value["ENV"].split()),
            entrypoint=json.loads(value["ENTRYPOINT"]),
            owners={path: (int(user), int(group)) for user, group, path in owners},
        )


class Dns:
    """Answers with the records of `lag_s` ago, as a caching name server does."""

    def __init__(self) -> None:
        self.lag_s = 0.0
        self._history: list[tuple[float, dict[str, list[str]]]] = [(float("-inf"), {})]
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind((GATEWAY, 53))
        in_background(self._serve)

    def publish(self, records: dict[str, list[str]]) -> None:
        if records != self._history[-1][1]:
            self._history.append((time.monotonic(), records))

    def _serve(self) -> None:
        while True:
            query, client = self._socket.recvfrom(512)
            self._socket.sendto(self._answer(query), client)

    def _answer(self, query: bytes) -> bytes:
        """The formats are in RFC 1035, section 4.1."""
        labels, end = [], 12
        while length := query[end]:
            labels.append(query[end + 1 : end + 1 + length].decode().lower())
            end += 1 + length
        records = next(it for at, it in reversed(self._history) if at <= time.monotonic() - self.lag_s)
        known = records.get(".".join(labels), [])
        addresses = known if query[end + 1 : end + 3] == b"\0\1" else []
        no_error, no_such_name = 0x8580, 0x8583
        header = query[:2] + struct.pack("!5H", no_error if known else no_such_name, 1, len(addresses), 0, 0)
        answers = (struct.pack("!3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(it) for it in addresses)
        return header + query[12 : end + 5] + b"".join(answers)


class Engine:
    """One bridge, and the files that all containers have: the programs, their libraries and the plugins, but no shell."""

    def __init__(self, work: Path, programs: Path, plugins: Path) -> None:
        self.work, self.programs = work, programs
        self._hosts = itertools.count(2)
        libraries = re.findall(r"(/\S+) \(0x", run("ldd", programs / "hostd", programs / "hostctl"))
        # Without its cache, the loader misses a library in an unusual place, such as that of a newer GCC.
        self.files = {path: Path(path) for path in [*libraries, "/etc/ld.so.cache", "/dev/null", "/dev/urandom"]}
        self.files |= {f"/usr/local/bin/{name}": programs / name for name in ("hostd", "hostctl")}
        self.files["/usr/local/lib/hostd/plugins"] = plugins
        # A bridge without a hardware address takes that of a port, and changes it when that container ends.
        setup = f"link set lo up\nlink add pods up address 02:00:00:00:00:01 type bridge\naddress add {GATEWAY}/16 dev pods\n"
        run("ip", "-batch", "-", stdin=setup)
        self.dns = Dns()
        # Programs outside of the containers resolve no names.
        (work / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        run("mount", "--bind", work / "resolv.conf", "/etc/resolv.conf")
        (work / "logs").mkdir()

    def new_directory(self) -> Path:
        directory = Path(tempfile.mkdtemp(dir=self.work))
        directory.chmod(0o755)
        return directory

    def new_address(self) -> str:
        return socket.inet_ntoa(socket.inet_aton(GATEWAY)[:2] + next(self._hosts).to_bytes(2, "big"))


@dataclass
class Spec:
    """How to run a container."""

    hostname: str
    user: tuple[int, int]
    directory: str
    variables: dict[str, str]
    is_read_only: bool
    # Lines of /etc/resolv.conf besides the name server.
    resolver: str
    # Names of its own address in /etc/hosts.
    own_names: str
    # The directory that is mounted at each path.
    volumes: dict[str, Path] = field(default_factory=dict)


class Container:
    """A root directory and a network namespace with a new address, in which commands run."""

    def __init__(self, engine: Engine, spec: Spec) -> None:
        self.address = engine.new_address()
        self.log = engine.work / "logs" / f"{spec.hostname}.log"
        self._spec, self._mounts = spec, engine.files | spec.volumes
        self._root, self._network = engine.new_directory(), engine.work / self.address
        self._process: subprocess.Popen[bytes] | None = None
        for path, source in (self._mounts | {"/proc": Path("/proc"), "/etc": Path("/etc")}).items():
            point = self._root / path.lstrip("/")
            (point if source.is_dir() else point.parent).mkdir(parents=True, exist_ok=True)
            point.touch()
        (self._root / "etc/hosts").write_text(f"127.0.0.1 localhost\n{self.address} {spec.own_names}\n")
        (self._root / "etc/resolv.conf").write_text(f"nameserver {GATEWAY}\n{spec.resolver}\n")
        self._network.touch()
        run("unshare", f"--net={self._network}", "true")
        run("ip", "link", "add", self.address, "up", "master", "pods", "type", "veth", "peer", "eth0", "netns", self._network)
        setup = f"link set lo up\naddress add {self.address}/16 dev eth0\nlink set eth0 up\n"
        run("nsenter", f"--net={self._network}", "ip", "-batch", "-", stdin=setup)

    def _inside(self, command: Sequence[str]) -> list[str]:
        """The command line that runs `command` as process 1, which gets no signal that it does not handle."""
        spec, root = self._spec, str(self._root)
        variables = {"PATH": "/usr/local/bin", "HOSTNAME": spec.hostname} | spec.variables
        enter = [f"--root={root}", f"--wd={spec.directory}", f"--setuid={spec.user[0]}", f"--setgid={spec.user[1]}"]
        steps = [
            ["hostname", spec.hostname],
            ["mount", "--bind", "-o", "ro" if spec.is_read_only else "rw", root, root],
            ["mount", "-t", "proc", "proc", f"{root}/proc"],
            *(["mount", "--bind", str(source), root + path] for path, source in self._mounts.items()),
            ["exec", "env", "-i", *map("=".join, variables.items()), "/usr/bin/unshare", *enter, *command],
        ]
        namespaces = ["nsenter", f"--net={self._network}", "unshare", "--mount", "--uts", "--pid", "--kill-child"]
        return [*namespaces, "setpriv", "--no-new-privs", "sh", "-ec", "\n".join(map(shlex.join, steps))]

    def execute(self, *command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self._inside(command), input="", capture_output=True, text=True, timeout=TIMEOUT_S, check=False)

    def output(self, *command: str) -> str:
        done = self.execute(*command)
        assert done.returncode == 0, f"{shlex.join(command)} failed in {self._spec.hostname}:\n{done.stdout}{done.stderr}"
        return done.stdout

    def start(self, command: Sequence[str]) -> None:
        with self.log.open("a") as log:
            print(f"--- {shlex.join(command)}, at {self.address}", file=log, flush=True)
            self._process = subprocess.Popen(self._inside(command), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def exit_code(self) -> int | None:
        assert self._process
        return self._process.poll()

    def stop(self, grace_s: float) -> None:
        """Fails where an engine would have to kill the process."""
        assert self._process
        os.kill(int(run("pgrep", "--parent", str(self._process.pid))), signal.SIGTERM)
        deadline = time.monotonic() + grace_s
        wait_for("the stop", lambda: self.exit_code() is not None or time.monotonic() > deadline)
        assert self.exit_code() == 0, f"{grace_s} s after SIGTERM, the exit code of {self._spec.hostname} is {self.exit_code()}"

    def disconnect(self) -> None:
        run("ip", "link", "delete", self.address)
        run("umount", self._network)
