#!/usr/bin/env python3
"""Measures the bytes that one node writes to change a few logs, beside few and many idle partitions.

The changes are the creation of a topic with its first records, and a compaction of its 100 partitions. The script fails
if the bytes of either differ by more than 20 % over all rounds. It needs many rounds, because the log checkpoint is
written anew when it has doubled: a large one seldom, and a small one often.

Variables: FEW (500) and MANY (5000) idle partitions; ROUNDS (12); PORT.
"""

import os
import sys
import tempfile
import time
from pathlib import Path

from harness import Cluster, chronik, cluster, print_table, read_metric, record, spread, wait_until

IDLE_COUNTS = int(os.environ.get("FEW", "500")), int(os.environ.get("MANY", "5000"))
ROUNDS = int(os.environ.get("ROUNDS", "12"))
MAX_RATIO = 1.2
# Longer than the interval of checkpoints.
QUIET_SECONDS = 7
CHANGES = "create a topic", "compact it"
COMPACTION_READS = "chronik_log_compaction_read_bytes_total"


def io_counter(node: Cluster, name: str) -> int:
    counters = dict(line.split(": ") for line in Path(f"/proc/{node.pids[0]}/io").read_text().splitlines())
    return int(counters[name])


def written_when_quiet(node: Cluster) -> int:
    """Waits until the node has stopped writing to files, and returns the bytes of all its write calls.

    Those include a few for sockets and wake-ups. But `write_bytes` counts whole folios, and varies by a factor of two.
    """
    totals: list[int] = []

    def is_quiet() -> bool:
        totals.append(io_counter(node, "write_bytes"))
        return len(totals) > QUIET_SECONDS and totals[-1] == totals[-1 - QUIET_SECONDS]

    wait_until("the end of the node's writes", is_quiet, 1)
    return io_counter(node, "wchar")


def change_logs(node: Cluster, topic: str) -> tuple[float, float]:
    """Returns the MB of each change."""
    at_start = written_when_quiet(node)
    # Each pass writes the same keys, and begins new segments.
    for _ in range(3):
        node.load(f"produce --topic {topic} --partitions 100 --config segment.ms=500 --keyed --keys 1000 --count 1000")
        time.sleep(1)
    created = written_when_quiet(node) - at_start
    # The metrics are read outside of the measurement, because their size grows with the partitions.
    read_before = read_metric(COMPACTION_READS)
    at_start = io_counter(node, "wchar")
    chronik("topic", "config", topic, "--set", "cleanup.policy=compact", "--bootstrap", node.bootstrap)
    compacted = written_when_quiet(node) - at_start
    assert read_metric(COMPACTION_READS) > read_before, "the topic was not compacted"
    return created / 1e6, compacted / 1e6


def measure(idle: int) -> dict[str, tuple[float, ...]]:
    """The MB of each change in each round."""
    with tempfile.TemporaryDirectory() as folder:
        # After a clean stop, the node has no deferred writes for the idle partitions.
        with cluster(keep_in=Path(folder)) as node:
            node.load(f"produce --topic idle --partitions {idle} --spread --count {idle}")
        with cluster("log.cleaner.backoff.ms=500", keep_in=Path(folder)) as node:
            change_logs(node, "warm-up")  # It lets the journal grow.
            rounds = [change_logs(node, f"changed-{number}") for number in range(ROUNDS)]
    megabytes = dict(zip(CHANGES, zip(*rounds, strict=True), strict=True))
    for change, values in megabytes.items():
        record(f"{change} beside {idle} partitions", "MB written", *values)
    return megabytes


def main() -> None:
    few, many = map(measure, IDLE_COUNTS)
    ratios = {change: sum(many[change]) / sum(few[change]) for change in CHANGES}
    print_table(
        ["MB written", *(f"beside {idle} idle partitions" for idle in IDLE_COUNTS), "ratio of the sums"],
        [[change, spread(few[change], 3), spread(many[change], 3), f"{ratios[change]:.2f}"] for change in CHANGES],
    )
    if missed := [change for change, ratio in ratios.items() if max(ratio, 1 / ratio) > MAX_RATIO]:
        sys.exit(f"the cost depends on the idle partitions: {', '.join(missed)}")


if __name__ == "__main__":
    main()
