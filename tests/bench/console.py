#!/usr/bin/env python3
"""Measures the web console of one node: what an open page costs, how soon a search stops, and how fast lists are.

Needs a release build (CHRONIK_BIN), and Go. Variables: ROUNDS (20) of ROUND_SECONDS (2) on each side; TOPICS (10,000),
of which every tenth has a group; PORT (19092) is the first of 200 ports.
"""

import contextlib
import json
import math
import os
import socket
import statistics
import subprocess
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", HERE / "../../target"))
BINARY = os.environ.get("CHRONIK_BIN", TARGET / "release/chronik")
PORT = int(os.environ.get("PORT", "19092"))
ROUNDS = int(os.environ.get("ROUNDS", "20"))
ROUND_SECONDS = os.environ.get("ROUND_SECONDS", "2")
TOPICS = int(os.environ.get("TOPICS", "10000"))
CONSOLE_PORT = PORT + 80
REFRESH_SECONDS = 2
LISTS = ["/", "/topics", "/topics?q=99", "/groups", "/replication", "/clients", "/transactions", "/jump?q=1"]
LIST_REQUESTS = 40
SEARCHES = 5
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@dataclass
class Node:
    port: int
    pid: int

    def produce(self) -> float:
        """Returns the records a second of 128 tasks. Small requests cost the console's counters most."""
        load = ["produce", "--brokers", f"127.0.0.1:{self.port}", "--tasks", "128", "--seconds", ROUND_SECONDS]
        return float(json.loads(subprocess.check_output([HERE / "peer/bench", *load]))["msgs_per_s"])

    def cpu_seconds(self, thread: str | None = None) -> float:
        tasks = Path(f"/proc/{self.pid}/task").iterdir()
        chosen = [task for task in tasks if thread in (None, (task / "comm").read_text().strip())]
        return sum(int((task / "schedstat").read_text().split()[0]) for task in chosen) / 1e9


@contextlib.contextmanager
def running_node(port: int, *arguments: str) -> Iterator[Node]:
    with tempfile.TemporaryDirectory() as directory:

        def side(*command: str) -> str:
            return subprocess.check_output([HERE / "side", *command, "--dir", directory], text=True)

        try:
            side("up", "--base-port", str(port), *arguments)
            yield Node(port, int(side("pid")))
        finally:
            side("down", "--wipe")


def request(path: str, **parameters: str) -> None:
    body = json.dumps(parameters).encode() if parameters else None
    url = f"http://127.0.0.1:{CONSOLE_PORT}{path}"
    with OPENER.open(urllib.request.Request(url, body, {"content-type": "application/json"}), timeout=60) as response:
        response.read()


@contextlib.contextmanager
def open_page(path: str) -> Iterator[None]:
    """Loads the page as its script does: at once, and then again after each pause."""
    closed = threading.Event()

    def refresh() -> None:
        request(path)
        while not closed.wait(REFRESH_SECONDS):
            request(path)

    with ThreadPoolExecutor(1) as pool:
        refreshing = pool.submit(refresh)
        try:
            yield
        finally:
            closed.set()
        refreshing.result()


def median_with_interval(values: list[float]) -> str:
    """The median, and the order statistics that enclose the true one with a confidence of at least 90 %."""
    ordered, count, outside = sorted(values), len(values), 0
    while sum(math.comb(count, below) for below in range(outside + 2)) <= 0.05 * 2**count:
        outside += 1
    return f"{statistics.median(ordered):.3f} ({ordered[outside]:.3f} to {ordered[-1 - outside]:.3f})"


def measure_throughput(node: Node, plain: Node) -> None:
    def with_page() -> float:
        with open_page("/"):
            return node.produce()

    with_page(), plain.produce()
    console_before, all_before = node.cpu_seconds("console"), node.cpu_seconds()
    ratios = []
    for index in range(ROUNDS):
        sides = [with_page, plain.produce]
        rates = {side: side() for side in (sides if index % 2 else reversed(sides))}
        ratios.append(rates[sides[0]] / rates[sides[1]])
    share = (node.cpu_seconds("console") - console_before) / (node.cpu_seconds() - all_before)
    print(f"records/s with the overview open, to those without a console: {median_with_interval(ratios)}")
    print(f"the console's thread used {share:.2%} of its node's CPU time", flush=True)


def measure_search(node: Node) -> None:
    """Searches the records of the throughput rounds for something that they don't have, and hangs up."""
    delays = []
    for _ in range(SEARCHES):
        with socket.create_connection(("127.0.0.1", CONSOLE_PORT), timeout=60) as connection:
            before = node.cpu_seconds("console")
            query = "topic=bench&match=regex&q=(a%7Cb)%2Bchronik%5Cd%7B9%7D"
            connection.sendall(f"GET /records?{query} HTTP/1.1\r\nhost: localhost\r\n\r\n".encode())
            time.sleep(0.3)
            used = node.cpu_seconds("console")
            assert used - before > 0.15, "the search ended before its page was closed"
        closed = last_busy = time.monotonic()
        while time.monotonic() < last_busy + 1 and last_busy < closed + 30:
            time.sleep(0.02)
            before, used = used, node.cpu_seconds("console")
            if used - before > 0.005:
                last_busy = time.monotonic()
        delays.append(last_busy - closed)
    print(f"a search stopped {min(delays):.2f} to {max(delays):.2f} s after its page was closed", flush=True)


def measure_lists() -> None:
    def create(index: int) -> None:
        name = f"topic-{index}"
        request("/api/v1/topic/create", topic=name, partitions="1")
        if index % 10 == 0:
            reset = ["group", "reset", name, "--topic", name, "--to-earliest", "--bootstrap", f"127.0.0.1:{PORT}"]
            subprocess.run([BINARY, *reset], check=True, capture_output=True)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(create, range(TOPICS)))
    for path in LISTS:
        millis = []
        for _ in range(LIST_REQUESTS):
            start = time.perf_counter()
            request(path)
            millis.append((time.perf_counter() - start) * 1000)
        median, p95 = statistics.median(millis), statistics.quantiles(millis, n=20)[-1]
        print(f"{path} with {TOPICS} topics: median {median:.0f} ms, p95 {p95:.0f} ms", flush=True)


def main() -> None:
    with running_node(PORT, "--set", f"console_addr=127.0.0.1:{CONSOLE_PORT}") as node:
        with running_node(PORT + 100) as plain:
            measure_throughput(node, plain)
        measure_search(node)
        measure_lists()


if __name__ == "__main__":
    main()
