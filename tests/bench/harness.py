"""What the benchmarks in Python share: starting brokers, running programs against them, and reporting results."""

import contextlib
import functools
import http.client
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
CHRONIK, KAFKA = HERE / "side", HERE / "peer/kafka"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", HERE / "../../target"))
BINARY = os.environ.get("CHRONIK_BIN", str(TARGET / "release/chronik"))
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "chronik"
PORT = int(os.environ.get("PORT", "19092"))
HTTP_PORT = PORT + 50
# Only something that hangs takes so long.
TIMEOUT_SECONDS = 300


def run(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True)


def chronik(*arguments: str) -> str:
    """Runs a command of the binary, without the benchmarks' variables, which it would take for settings."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith("CHRONIK_")}
    return subprocess.run([BINARY, *arguments], env=variables, check=True, capture_output=True, text=True).stdout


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
    tls: bool = False,
) -> Iterator[Cluster]:
    """Runs brokers. With `keep_in` they stop cleanly, and leave their data in that directory for the next start."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("interrupted"))
    with tempfile.TemporaryDirectory() as temporary:
        folder = keep_in or temporary
        flags = [word for setting in settings for word in ("--set", setting)] + ["--tls"] * tls
        try:
            up = run(side, "up", "--dir", folder, "--nodes", str(nodes), "--base-port", str(port), *flags)
            bootstrap, pids = (line.split()[1] for line in up.splitlines()[:2])
            yield Cluster(bootstrap, [int(pid) for pid in pids.split(",")])
        finally:
            run(side, "down", "--dir", folder, *([] if keep_in else ["--wipe"]))


def wait_until(what: str, condition: Callable[[], bool], interval_seconds: float = 0.1) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(interval_seconds)


def http_request(port: int, method: str, path: str, body: bytes = b"") -> str:
    """The body of the response. Raises OSError unless it is a success."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request(method, path, body or None)
        response = connection.getresponse()
        if response.status // 100 != 2:
            raise OSError(f"{method} {path}: {response.status}")
        return response.read().decode()


def read_metric(name: str, node: int = 1) -> float:
    """The sum of all series of a node's metric. A name with labels selects one series."""
    text = http_request(HTTP_PORT + node - 1, "GET", "/metrics")
    values = re.findall(rf"^{re.escape(name)}(?:{{.*}})? (\S+)$", text, re.MULTILINE)
    assert values, f"node {node} has no metric {name}"
    return sum(map(float, values))


def resident_mebibytes(pid: int, field: str = "VmRSS") -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split(f"{field}:")[1].split()[0]) >> 10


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
