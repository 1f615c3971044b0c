#!/usr/bin/env python3
"""Measures the CPU time of each serial stage of a node, per byte and per batch, and predicts the ceilings of larger
machines. docs/internals/profile.md explains the method.

Needs Go and a release build (CHRONIK_BIN). Variables: each batch size is measured for ROUND_SECONDS (7);
PORT (19092) is the first of 100 ports. The prediction assumes at most MAX_LOOPS (16) event loops, IO_THREADS (8) of
each WAL, and CONNECTIONS (7) for replication from one node to another, which share as many threads with those of
the other nodes.
"""

import collections
import os
import re
from dataclasses import dataclass
from pathlib import Path

from harness import Cluster, cluster, print_table, record

SECONDS = float(os.environ.get("ROUND_SECONDS", "7"))
MAX_LOOPS = int(os.environ.get("MAX_LOOPS", "16"))
IO_THREADS = int(os.environ.get("IO_THREADS", "8"))
CONNECTIONS = int(os.environ.get("CONNECTIONS", "7"))

RECORD_BYTES = 1000
BATCH_KIB = [1, 4, 16, 64]
# A request has one batch for each partition. One of this size is too large for an event loop to commit it itself.
REQUEST_KIB = 512

LOOP, COMMIT, IO, LINK, REST = "event loop", "WAL commit", "WAL I/O", "replication", "other threads"
# A thread belongs to the first stage that matches its name. Those that share a round with the commit thread count as
# I/O. That thread does one of the shares, and that time stands for its wait for the others.
THREADS = {LOOP: r"kafka", COMMIT: r"wal-commit", IO: r"wal-", LINK: r"links", REST: r""}
ROLES = ["leader", "follower"]

Stage = tuple[str, str]  # the node's role, and a key of THREADS


@dataclass
class Sample:
    """One run."""

    bytes: int
    batches: int
    nanoseconds: dict[Stage, int]


@dataclass
class Cost:
    """The CPU time of a stage, in nanoseconds."""

    per_byte: float
    per_batch: float

    def of_byte(self, batch_bytes: float) -> float:
        return self.per_byte + self.per_batch / batch_bytes


def thread_times(pid: int) -> dict[str, tuple[str, int]]:
    """The stage of each thread and its time on a CPU in nanoseconds, by its id."""
    times = {}
    for task in Path(f"/proc/{pid}/task").iterdir():
        try:
            name, time = (task / "comm").read_text(), int((task / "schedstat").read_text().split()[0])
        except FileNotFoundError, ProcessLookupError:
            continue  # An idle thread of a pool has just ended.
        stage = next(stage for stage, pattern in THREADS.items() if re.match(pattern, name))
        times[task.name] = (stage, time)
    return times


def measure(nodes: Cluster, batch_kib: int, seconds: float) -> Sample:
    """Floods partitions that node 1 leads and node 2 follows, over one connection."""
    # Each record has 10 bytes of framing, and each batch 61.
    flags = f"""produce --topic batches-{batch_kib} --replicas 1,2 --acks all --linger-ms 5
        --partitions {REQUEST_KIB // batch_kib} --size {RECORD_BYTES} --batch-bytes {batch_kib * 1024 + 128}
        --seconds {seconds} --count-batches"""
    pids = nodes.pids[: len(ROLES)]
    before = [thread_times(pid) for pid in pids]
    report = nodes.load(flags)
    nanoseconds: dict[Stage, int] = collections.Counter()
    for role, pid, earlier in zip(ROLES, pids, before, strict=True):
        for thread, (stage, time) in thread_times(pid).items():
            nanoseconds[role, stage] += time - earlier.get(thread, (stage, 0))[1]
    return Sample(report["sent"] * RECORD_BYTES, report["batches"], nanoseconds)


def fit(samples: list[Sample], stage: Stage) -> tuple[Cost, float]:
    """The least-squares fit without negative costs, and its mean deviation as a share of the mean time per byte."""
    points = [(it.batches / it.bytes, it.nanoseconds[stage] / it.bytes) for it in samples]
    mean_x, mean_y = (sum(values) / len(points) for values in zip(*points, strict=True))
    slope = sum((x - mean_x) * (y - mean_y) for x, y in points) / sum((x - mean_x) ** 2 for x, _ in points)
    cost = Cost(mean_y - slope * mean_x, slope)
    if cost.per_batch < 0:
        cost = Cost(mean_y, 0)
    elif cost.per_byte < 0:
        cost = Cost(0, sum(x * y for x, y in points) / sum(x * x for x, _ in points))
    deviation = sum(abs(y - cost.of_byte(1 / x)) for x, y in points) / len(points)
    return cost, deviation / mean_y if mean_y else 0


def ceiling(costs: dict[Stage, Cost], cores: int, directories: int, followers: int, batch_bytes: int) -> str:
    """What a node can take from producers if it follows as much as each other node leads, and what limits that."""

    def leader(stage: str) -> float:
        return costs["leader", stage].of_byte(batch_bytes)

    def follower(stage: str) -> float:
        return costs["follower", stage].of_byte(batch_bytes)

    def both(stage: str) -> float:
        return leader(stage) + followers * follower(stage)

    links = followers * (leader(LINK) + follower(LINK))
    # The nanoseconds for a produced byte, divided by the threads that can share them.
    times = {
        LOOP: leader(LOOP) / min(cores, MAX_LOOPS),
        COMMIT: both(COMMIT) / directories,
        IO: both(IO) / (directories * IO_THREADS),
        LINK: links / CONNECTIONS,
        "all cores": (links + sum(both(stage) for stage in THREADS if stage != LINK)) / cores,
    }
    for stage, time in times.items():
        if time:
            case = f"{cores} cores, {directories} directories, {followers + 1} replicas, {batch_bytes >> 10} KiB"
            record(case, f"MB/s of {stage}", 1000 / time)
    limit = max(times, key=lambda stage: times[stage])
    return f"{1000 / times[limit]:,.0f} ({limit})"


def report(samples: list[Sample]) -> None:
    costs, rows = {}, []
    for stage in [(role, stage) for role in ROLES for stage in THREADS]:
        cost, deviation = fit(samples, stage)
        costs[stage] = cost
        if stage != ("follower", LOOP):
            alone = [f"{1000 / cost.of_byte(size):,.0f}" if cost.of_byte(size) else "–" for size in (1 << 10, 16 << 10)]
            figures = [f"{cost.per_byte:.3f}", f"{cost.per_batch / 1000:.2f}", f"{deviation * 100:.0f} %"]
            record(": ".join(stage), "ns per byte", cost.per_byte)
            record(": ".join(stage), "µs per batch", cost.per_batch / 1000)
            record(": ".join(stage), "deviation from the fit, %", deviation * 100)
            rows.append([": ".join(stage), *figures, *alone])
    print("Measured CPU time, and the MB/s that one thread would reach with batches of 1 and 16 KiB:\n")
    print_table(["stage", "ns per byte", "µs per batch", "deviation from the fit", "1 KiB", "16 KiB"], rows)

    print("\nPredicted, not measured: MB/s from producers for each node, and the stage that limits it.")
    print(f"Assumed: {MAX_LOOPS} event loops, {IO_THREADS} I/O threads per WAL, {CONNECTIONS} connections per peer.\n")
    loads = [(followers, kib) for followers in (0, 2) for kib in (1, 16)]
    head = [f"{'3 replicas' if followers else '1 replica'}, {kib} KiB" for followers, kib in loads]
    rows = [
        [str(cores), str(directories), *(ceiling(costs, cores, directories, n, kib << 10) for n, kib in loads)]
        for cores in (16, 64)
        for directories in (1, 4)
    ]
    print_table(["cores", "data directories", *head], rows)


def main() -> None:
    samples = []
    # The threads of a large machine. One connection for replication is enough to measure its cost.
    with cluster("chronik.cores=16", "num.replica.fetchers=1", nodes=3) as nodes:
        for kib in BATCH_KIB:
            # This creates the partitions and the journals' files.
            measure(nodes, kib, SECONDS / 3)
            samples.append(measure(nodes, kib, SECONDS))
    report(samples)


if __name__ == "__main__":
    main()
