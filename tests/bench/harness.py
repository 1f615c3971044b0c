"""What the benchmarks in Python share: starting brokers, running programs against them, and reporting results."""

import contextlib
import functools
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# The benchmarks are started directly, without tests/python.sh. So they get the package's names from this module.
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "python"))

from chronik_tests import waiting
from chronik_tests.command import BINARY as BINARY, CACHE as CACHE, chronik as chronik, volume as volume
from chronik_tests.node import answers as answers, fetch as fetch, metric, resident_mebibytes as resident_mebibytes
from chronik_tests.side import CHRONIK, HTTP_OFFSET, KAFKA as KAFKA, PORT as PORT, SideCluster as SideCluster
from chronik_tests.store import BUCKET as BUCKET, seaweedfs as seaweedfs, store_settings as store_settings

HERE = Path(__file__).resolve().parent
# Only something that hangs takes so long.
TIMEOUT_SECONDS = 300


def run(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True)


@functools.cache
def tool(name: str) -> Path:
    """Builds a program of peer/cmd."""
    run("go", "build", "-C", HERE / "peer", "-buildvcs=false", "-o", f"{CACHE}/bench/", f"./cmd/{name}")
    return CACHE / "bench" / name


@dataclass
class Cluster:
    bootstrap: str
    pids: list[int]

    def load(self, arguments: str) -> Any:
        """Runs the load generator, and returns its report."""
        own = ["--brokers", self.bootstrap, "--pid", ",".join(map(str, self.pids))]
        report = json.loads(run(tool("bench"), *arguments.split(), *own))
        assert not report["errors"], f"the load failed: {report['first_error']}"
        return report


@contextlib.contextmanager
def cluster(
    *settings: str,
    nodes: int = 1,
    port: int = PORT,
    side: Path = CHRONIK,
    keep_in: Path | None = None,
    flags: Sequence[object] = (),
) -> Iterator[Cluster]:
    """Runs brokers. With `keep_in` they stop cleanly, and leave their data in that directory for the next start."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("interrupted"))
    with tempfile.TemporaryDirectory() as temporary:
        brokers = SideCluster(keep_in or Path(temporary), port, nodes, side)
        try:
            yield Cluster(brokers.bootstrap, brokers.up(settings, *flags))
        finally:
            brokers.control("down", *([] if keep_in else ["--wipe"]))


def wait_until(what: str, condition: Callable[[], bool], interval_seconds: float = 0.1) -> None:
    waiting.wait_until(what, condition, interval_seconds, TIMEOUT_SECONDS)


def read_metric(name: str, node: int = 1) -> float:
    return metric(f"127.0.0.1:{PORT + HTTP_OFFSET + node - 1}", name)


def spread(values: Sequence[float], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def print_table(head: list[str], rows: list[list[str]]) -> None:
    for cells in [head, ["---"] * len(head), *rows]:
        print("|", " | ".join(cells), "|")


def record(case: str, metric: str, *values: float, side: str = "chronik") -> None:
    """Appends samples to the file that SAMPLES names, if it is set."""
    if path := os.environ.get("SAMPLES"):
        with open(path, "a", encoding="utf-8") as file:
            for value in values:
                print(json.dumps({"case": case, "metric": metric, "side": side, "value": value}), file=file)
