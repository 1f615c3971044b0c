#!/usr/bin/env python3
"""Measures the bytes that one node writes to change a few logs, beside few and many idle partitions.

The changes are the creation of a topic with its first records, and a compaction of its 100 partitions. The script fails
if the bytes of either differ by more than 20 % over all rounds.

The log checkpoint is rewritten when appends would double it: a large one seldom, and a small one often. So that the
result does not depend on the round in which this happens, each change pays for the room that it uses up in that file,
and is credited with the room that a rewrite gains. A rewrite that is not due gains little room, and a checkpoint
without sections has none, so those count in full.

Variables: FEW (500) and MANY (5000) idle partitions; ROUNDS (6); PORT.
"""

import os
import struct
import sys
import tempfile
import time
from pathlib import Path

from harness import Cluster, chronik, cluster, print_table, read_metric, record, spread, wait_until

IDLE_COUNTS = int(os.environ.get("FEW", "500")), int(os.environ.get("MANY", "5000"))
ROUNDS = int(os.environ.get("ROUNDS", "6"))
MAX_RATIO = 1.2
# Longer than the interval of checkpoints, or a change's last one would count for the next change. That interval is a
# second for each 500 logs and 7 s for the changed ones (broker/src/log/checkpoint_policy.rs), rounded up to 5 s.
QUIET_SECONDS = min(60, (max(IDLE_COUNTS) + 200 * (ROUNDS + 1)) // 500 + 7) + 7
CHANGES = "create a topic", "compact it"
COMPACTION_READS = "chronik_log_compaction_read_bytes_total"
# The log checkpoint's version from which on it has sections (broker/src/log/checkpoint/sections.rs).
SECTIONS_VERSION = 6
# The file and its copy.
CHECKPOINT_FILES = 2


def io_counter(node: Cluster, name: str) -> int:
    counters = dict(line.split(": ") for line in Path(f"/proc/{node.pids[0]}/io").read_text().splitlines())
    return int(counters[name])


def room_for_appends(checkpoint: bytes) -> int:
    """The bytes by which the log checkpoint can grow before it is rewritten."""
    version, first_section = struct.unpack_from("<II", checkpoint)
    return 2 * (8 + first_section) - len(checkpoint) if version == SECTIONS_VERSION else 0


def charged_bytes(node: Cluster, checkpoint: Path) -> int:
    """The bytes of all write calls of the node, less those that have paid for future appends.

    Those calls include a few for sockets and wake-ups. But `write_bytes` counts whole folios, and varies by a factor of
    two.
    """
    return io_counter(node, "wchar") - CHECKPOINT_FILES * room_for_appends(checkpoint.read_bytes())


def charged_when_quiet(node: Cluster, checkpoint: Path) -> int:
    """Waits until the node has stopped writing to files."""
    totals: list[int] = []

    def is_quiet() -> bool:
        totals.append(io_counter(node, "write_bytes"))
        return len(totals) > QUIET_SECONDS and totals[-1] == totals[-1 - QUIET_SECONDS]

    wait_until("the end of the node's writes", is_quiet, 1)
    return charged_bytes(node, checkpoint)


def change_logs(node: Cluster, checkpoint: Path, topic: str) -> tuple[float, float]:
    """Returns the MB of each change, and leaves the node quiet."""
    at_start = charged_bytes(node, checkpoint)
    # Each pass writes the same keys, and begins new segments.
    for _ in range(3):
        node.load(f"produce --topic {topic} --partitions 100 --config segment.ms=500 --keyed --keys 1000 --count 1000")
        time.sleep(1)
    created = charged_when_quiet(node, checkpoint) - at_start
    # The metrics are read outside of the measurement, because their size grows with the partitions.
    read_before = read_metric(COMPACTION_READS)
    at_start = charged_bytes(node, checkpoint)
    chronik("topic", "config", topic, "--set", "cleanup.policy=compact", "--bootstrap", node.bootstrap)
    compacted = charged_when_quiet(node, checkpoint) - at_start
    assert read_metric(COMPACTION_READS) > read_before, "the topic was not compacted"
    return created / 1e6, compacted / 1e6


def measure(idle: int) -> dict[str, tuple[float, ...]]:
    """The MB of each change in each round."""
    with tempfile.TemporaryDirectory() as folder:
        # After a clean stop, the node has no deferred writes for the idle partitions.
        with cluster(keep_in=Path(folder)) as node:
            node.load(f"produce --topic idle --partitions {idle} --spread --count {idle}")
        (checkpoint,) = Path(folder).rglob("log-checkpoint")
        with cluster("log.cleaner.backoff.ms=500", keep_in=Path(folder)) as node:
            change_logs(node, checkpoint, "warm-up")  # It lets the journal grow.
            rounds = [change_logs(node, checkpoint, f"changed-{number}") for number in range(ROUNDS)]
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
