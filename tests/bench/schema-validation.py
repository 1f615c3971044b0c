#!/usr/bin/env python3
"""Measures what the validation of schema ids costs a flood, and what a flood of unknown ids costs the registry.

The script fails if validation needs more than 10 % more CPU time for a record.

Variables: ROUNDS (30), because single runs differ by a fifth; SECONDS_PER_RUN (1); ONLY, a regex for the floods; PORT.
"""

import json
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path
from urllib.request import Request

from harness import Cluster, chronik, cluster, fetch, print_table, record, spread, tool
from registry import leader_when_in_sync, registry_port

ROUNDS = int(os.environ.get("ROUNDS", "30"))
SECONDS = float(os.environ.get("SECONDS_PER_RUN", "1"))
ONLY = os.environ.get("ONLY", "")
MAX_RATIO = 1.1
SETTINGS = "schema_registry_addr=127.0.0.1:0", "chronik.schema.registry.enable=true", "log.segment.delete.delay.ms=0"
VALIDATION = "--config confluent.value.schema.validation=true"
# The bytes of a value, and the number of schemas that take turns in the records.
FLOODS = [(32, 1), (256, 1), (256, 8), (1024, 1)]


def register(port: int, subject: str, numbers: Iterable[int]) -> None:
    """A number gets the same id in each subject."""
    for number in numbers:
        fields = [{"name": f"f{number}", "type": "int", "default": 0}]
        schema = json.dumps({"type": "record", "name": "R", "fields": fields})
        url, body = f"http://127.0.0.1:{port}/subjects/{subject}/versions", json.dumps({"schema": schema}).encode()
        fetch(Request(url, body, {"Content-Type": "application/json"}))


def cpu_for_a_record(node: Cluster, port: int, topic: str, size: int, ids: int, setting: str) -> float:
    """In µs. The topic is deleted afterwards, so that no run waits for the writes of an earlier one."""
    register(port, f"{topic}-value", range(ids))
    flood = f"--linger-ms 5 --warmup 0.5 --seconds {SECONDS} --size {size} --schema-ids {ids}"
    report = node.load(f"produce --topic {topic} {flood} {setting}")
    chronik("topic", "delete", topic, "--bootstrap", node.bootstrap)
    os.sync()
    return float(report["broker"]["us_per_msg"])


def measure_floods(node: Cluster, port: int) -> bool:
    """Returns whether all met the goal."""
    rows, is_met = [], True
    cpu_for_a_record(node, port, "warm-up", 1024, 1, "")  # It lets the journal grow.
    for size, ids in FLOODS:
        case = f"{size} B, {ids} schema{'s' * (ids > 1)}"
        if not re.search(ONLY, case):
            continue
        times: dict[str, list[float]] = {"": [], VALIDATION: []}
        for number in range(ROUNDS):
            for setting in sorted(times, reverse=number % 2 == 1):
                topic = f"flood-{size}-{ids}-{number}-{len(setting)}"
                times[setting].append(cpu_for_a_record(node, port, topic, size, ids, setting))
        ratios = [checked / plain for plain, checked in zip(*times.values(), strict=True)]
        record(case, "CPU time with validation / without", *ratios)
        rows.append([case, *(spread(it, 3) for it in times.values()), spread(ratios, 2)])
        is_met &= statistics.median(ratios) <= MAX_RATIO
    print_table(["flood", "CPU µs/record", "with validation", "ratio"], rows)
    return is_met


def lookup_and_cpu(leader: int, port: int) -> tuple[float, float]:
    """The median time of a lookup in ms, and the share of a core that the registry's leader takes meanwhile."""

    def cpu_seconds() -> float:
        fields = Path(f"/proc/{leader}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    before, start, times = cpu_seconds(), time.monotonic(), []
    while time.monotonic() < start + SECONDS:
        sent = time.perf_counter()
        fetch(f"http://127.0.0.1:{port}/subjects/t-value/versions/1")
        times.append((time.perf_counter() - sent) * 1000)
        time.sleep(0.02)
    return statistics.median(times), 100 * (cpu_seconds() - before) / (time.monotonic() - start)


def measure_unknown_ids(nodes: Cluster, folder: Path) -> None:
    """A hundred producers send random ids to a node that does not lead `_schemas`."""
    register(registry_port(folder, 1), "t-value", [0])
    leader, rows = leader_when_in_sync(nodes), []
    pid, port = nodes.pids[leader - 1], registry_port(folder, leader)
    flood = f"produce --topic t --replicas {leader % 3 + 1} --producers 100 --window 500 --acks 1 --linger-ms 5"
    flood += f" --schema-ids {1 << 30} {VALIDATION}"
    idle = [lookup_and_cpu(pid, port) for _ in range(ROUNDS)]
    command = [str(tool("bench")), *flood.split(), "--seconds", str(SECONDS * ROUNDS), "--brokers", nodes.bootstrap]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as producers:
        flooded = [lookup_and_cpu(pid, port) for _ in range(ROUNDS)]
        report = json.loads(producers.communicate()[0])
    assert "INVALID_RECORD" in report["first_error"], report
    for case, rounds in [("idle", idle), (f"{report['errors'] / report['seconds']:.0f} refused records/s", flooded)]:
        lookups, shares = zip(*rounds, strict=True)
        rows.append([case, spread(lookups, 2), spread(shares, 1)])
    print_table(["the registry's leader", "lookup, ms", "% of a core"], rows)


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, cluster(*SETTINGS, keep_in=Path(folder)) as node:
        is_met = measure_floods(node, registry_port(Path(folder), 1))
    if not ONLY:
        print()
        with tempfile.TemporaryDirectory() as folder, cluster(*SETTINGS, nodes=3, keep_in=Path(folder)) as nodes:
            measure_unknown_ids(nodes, Path(folder))
    sys.exit(0 if is_met else "validation costs more than 10 %")


if __name__ == "__main__":
    main()
