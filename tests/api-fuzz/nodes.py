"""The cluster that gets the requests, with an object store, a source for mirrors, and a topic that must survive."""

import contextlib
import os
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import harness

NODES = (1, 2, 3)
SOURCE_PORT = harness.PORT + 100
# Only a request that hangs takes so long.
TIMEOUT_SECONDS = 90
MAX_RESIDENT_MEBIBYTES = 512
TOPICS, SOURCE_TOPICS, MIRROR = ["orders", "payments"], ["events", "clicks"], "old"
# Only requests for all topics reach this one. Its own settings override the defaults that a request can change.
CANARY = "canary"
CANARY_OPTIONS = ["--config=retention.ms=-1", "--config=retention.bytes=-1", "--config=cleanup.policy=delete"]
RECORDS = "".join(f"{number}\n" for number in range(1000))


def admin_port(node: int) -> int:
    """As tests/bench/side assigns it."""
    return harness.PORT + 60 + node - 1


def registry_port(node: int) -> int:
    return harness.PORT + 80 + node - 1


def client(*arguments: str, port: int = harness.PORT, stdin: str = "", timeout: float = TIMEOUT_SECONDS) -> str:
    command = [harness.BINARY, *arguments, "--bootstrap", f"127.0.0.1:{port}"]
    variables = {name: value for name, value in os.environ.items() if not name.startswith("CHRONIK_")}
    run = subprocess.run(command, env=variables, input=stdin, capture_output=True, text=True, timeout=timeout)
    assert run.returncode == 0, f"chronik {' '.join(arguments)}: {run.stderr}"
    return run.stdout


@dataclass
class Cluster:
    directory: Path
    pids: list[int]
    source_pid: int

    def side(self, *arguments: str) -> str:
        return harness.run(harness.CHRONIK, *arguments, "--dir", self.directory)

    def check_processes(self) -> None:
        for node, pid in [*zip(NODES, self.pids, strict=True), ("source", self.source_pid)]:
            try:
                peak = harness.resident_mebibytes(pid, "VmHWM")
            except OSError, IndexError:  # A zombie has no such field.
                raise AssertionError(f"node {node} has exited") from None
            assert peak <= MAX_RESIDENT_MEBIBYTES, f"node {node} has used {peak} MiB"

    def restart(self) -> None:
        """Kills and starts all nodes, which then read again whatever the requests have stored."""
        for node in NODES:
            self.side("kill", str(node))
        # None is ready before a quorum runs, so they start in parallel.
        starts = [subprocess.Popen([harness.CHRONIK, "start", str(node), "--dir", self.directory]) for node in NODES]
        assert not any([start.wait() for start in starts]), "a node does not start again"
        self.pids = [int(pid) for pid in self.side("pid").split(",")]

    def check_canary(self) -> None:
        assert client("consume", CANARY, "--from-beginning", "--exit-at-end") == RECORDS, "the canary has changed"


def check_logs(directory: Path) -> None:
    """Finds the panic behind a node's exit, and one during its shutdown."""
    for log in directory.glob("**/[1-9]/log"):
        panic = re.search(r"panicked at.*\n.*", log.read_text(errors="replace"))
        assert not panic, f"{log}: {panic[0]:.500}"


@contextlib.contextmanager
def start(directory: Path) -> Iterator[Cluster]:
    (directory / "store").mkdir()
    (directory / f"{MIRROR}.properties").write_text(f"bootstrap.servers=127.0.0.1:{SOURCE_PORT}\n")
    settings = [
        f"chronik.remote.url=file://{directory}/store",
        f"chronik.mirror.config.dir={directory}",
        "remote.log.storage.system.enable=true",
        "log.retention.check.interval.ms=500",
        "log.cleaner.backoff.ms=500",
    ]
    with contextlib.ExitStack() as stack:
        stack.callback(check_logs, directory)
        source = stack.enter_context(harness.cluster(port=SOURCE_PORT, keep_in=directory / "source"))
        started = stack.enter_context(harness.cluster(*settings, nodes=len(NODES), keep_in=directory))
        cluster = Cluster(directory, started.pids, source.pids[0])
        # `side up` gives all nodes the same settings, but each needs its own port.
        for node in NODES:
            with (directory / f"{node}/settings").open("a") as file:
                print(f"schema_registry_addr=127.0.0.1:{registry_port(node)}", file=file)
        cluster.restart()
        client("broker", "config", "--set", "chronik.schema.registry.enable=true")
        client("topic", "create", CANARY, "--partitions", "1", *CANARY_OPTIONS)
        for topic in [CANARY, *TOPICS]:
            client("produce", topic, stdin=RECORDS)
        for topic in SOURCE_TOPICS:
            client("produce", topic, stdin=RECORDS, port=SOURCE_PORT)
        yield cluster
