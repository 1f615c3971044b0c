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
import threading
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import PORT, Cluster, chronik, cluster

ROUNDS = int(os.environ.get("ROUNDS", "20"))
ROUND_SECONDS = os.environ.get("ROUND_SECONDS", "2")
TOPICS = int(os.environ.get("TOPICS", "10000"))
CONSOLE_PORT = PORT + 80
REFRESH_SECONDS = 2
LISTS = ["/", "/topics", "/topics?q=99", "/groups", "/replication", "/clients", "/transactions", "/jump?q=1"]
LIST_REQUESTS = 40
SEARCHES = 5
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def produce(node: Cluster) -> float:
    """Returns the records a second of 128 tasks. Small requests cost the console's counters most."""
    return float(node.load(f"produce --tasks 128 --seconds {ROUND_SECONDS}")["msgs_per_s"])


def cpu_seconds(node: Cluster, thread: str | None = None) -> float:
    tasks = Path(f"/proc/{node.pids[0]}/task").iterdir()
    chosen = [task for task in tasks if thread in (None, (task / "comm").read_text().strip())]
    return sum(int((task / "schedstat").read_text().split()[0]) for task in chosen) / 1e9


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


def measure_throughput(node: Cluster, plain: Cluster) -> None:
    def with_page() -> float:
        with open_page("/"):
            return produce(node)

    def without_console() -> float:
        return produce(plain)

    with_page(), without_console()
    console_before, all_before = cpu_seconds(node, "console"), cpu_seconds(node)
    ratios = []
    for index in range(ROUNDS):
        sides = [with_page, without_console]
        rates = {side: side() for side in (sides if index % 2 else reversed(sides))}
        ratios.append(rates[sides[0]] / rates[sides[1]])
    share = (cpu_seconds(node, "console") - console_before) / (cpu_seconds(node) - all_before)
    print(f"records/s with the overview open, to those without a console: {median_with_interval(ratios)}")
    print(f"the console's thread used {share:.2%} of its node's CPU time", flush=True)


def measure_search(node: Cluster) -> None:
    """Searches the records of the throughput rounds for something that they don't have, and hangs up."""
    delays = []
    for _ in range(SEARCHES):
        with socket.create_connection(("127.0.0.1", CONSOLE_PORT), timeout=60) as connection:
            before = cpu_seconds(node, "console")
            query = "topic=bench&match=regex&q=(a%7Cb)%2Bchronik%5Cd%7B9%7D"
            connection.sendall(f"GET /records?{query} HTTP/1.1\r\nhost: localhost\r\n\r\n".encode())
            time.sleep(0.3)
            used = cpu_seconds(node, "console")
            assert used - before > 0.15, "the search ended before its page was closed"
        closed = last_busy = time.monotonic()
        while time.monotonic() < last_busy + 1 and last_busy < closed + 30:
            time.sleep(0.02)
            before, used = used, cpu_seconds(node, "console")
            if used - before > 0.005:
                last_busy = time.monotonic()
        delays.append(last_busy - closed)
    print(f"a search stopped {min(delays):.2f} to {max(delays):.2f} s after its page was closed", flush=True)


def measure_lists() -> None:
    def create(index: int) -> None:
        name = f"topic-{index}"
        request("/api/v1/topic/create", topic=name, partitions="1")
        if index % 10 == 0:
            chronik("group", "reset", name, "--topic", name, "--to-earliest", "--bootstrap", f"127.0.0.1:{PORT}")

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
    with cluster(f"console_addr=127.0.0.1:{CONSOLE_PORT}") as node:
        with cluster(port=PORT + 100) as plain:
            measure_throughput(node, plain)
        measure_search(node)
        measure_lists()


if __name__ == "__main__":
    main()
