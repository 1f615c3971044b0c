#!/usr/bin/env python3
"""Measures the schema registry on three nodes: a lookup by id, and a failover with few and with many versions.

Variables: VERSIONS (100000; the small case has a tenth), ROUNDS (5), PORT.
"""

import http.client
import json
import os
import random
import re
import statistics
import tempfile
import time
from contextlib import closing
from pathlib import Path

from harness import (
    Cluster,
    SideCluster,
    answers,
    chronik,
    cluster,
    print_table,
    record,
    resident_mebibytes,
    spread,
    wait_until,
)

VERSIONS = int(os.environ.get("VERSIONS", "100000"))
ROUNDS = int(os.environ.get("ROUNDS", "5"))
VERSIONS_PER_SUBJECT = 10
LOOKUPS = 1000
NODES = [1, 2, 3]


def stored_version(schema_id: int) -> str:
    """A record of _schemas as a line for `chronik produce`. Its schema has about 600 bytes."""
    subject, version = divmod(schema_id - 1, VERSIONS_PER_SUBJECT)
    place = {"subject": f"topic-{subject}-value", "version": version + 1}
    fields = [{"name": f"field_{it}", "type": ["null", "string"], "default": None} for it in range(8)]
    schema = json.dumps({"type": "record", "name": f"Record{schema_id}", "fields": fields})
    key = json.dumps({"keytype": "SCHEMA", **place, "magic": 1}, separators=(",", ":"))
    return f"{key}\t{json.dumps({**place, 'id': schema_id, 'schema': schema, 'deleted': False})}\n"


def fill(brokers: Cluster, versions: int) -> None:
    """Writes the topic as another registry would, and then turns this one on."""
    bootstrap = ["--bootstrap", brokers.bootstrap]
    chronik("topic", "create", "_schemas", "--partitions=1", "--config=cleanup.policy=compact", *bootstrap)
    lines = "".join(map(stored_version, range(1, versions + 1)))
    chronik("produce", "_schemas", "--key-separator=\\t", *bootstrap, stdin=lines)
    chronik("broker", "config", "--set=chronik.schema.registry.enable=true", *bootstrap)


def registry_port(folder: Path, node: int) -> int:
    return int(re.findall(r'"schema_registry":"127\.0\.0\.1:(\d+)"', (folder / f"{node}/log").read_text())[-1])


def leader_when_in_sync(brokers: Cluster) -> int:
    def partition() -> dict[str, list[int]]:
        described = chronik("topic", "describe", "_schemas", "--output=json", "--bootstrap", brokers.bootstrap)
        found = json.loads(described)["partitions"][0]
        return {"isr": found["isr"], "leader": [found["leader"]]}

    wait_until("all replicas to be in sync", lambda: len(partition()["isr"]) == len(NODES))
    return partition()["leader"][0]


def serves_schemas(port: int) -> bool:
    return answers(f"http://127.0.0.1:{port}/subjects/topic-0-value/versions/1")


def lookup_ms(port: int, versions: int) -> float:
    """The median over different ids, so that no cache has them."""
    times = []
    with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        for schema_id in random.sample(range(1, versions + 1), min(LOOKUPS, versions)):
            start = time.perf_counter()
            connection.request("GET", f"/schemas/ids/{schema_id}")
            body = connection.getresponse().read()
            times.append((time.perf_counter() - start) * 1000)
            assert f"Record{schema_id}".encode() in body, body
    return statistics.median(times)


def measure_round(brokers: Cluster, folder: Path, versions: int) -> dict[str, float]:
    leader = leader_when_in_sync(brokers)
    ports = {node: registry_port(folder, node) for node in NODES}
    other = next(node for node in NODES if node != leader)
    wait_until("the registry", lambda: serves_schemas(ports[other]))
    figures = {
        "lookup on the leader, ms": lookup_ms(ports[leader], versions),
        "lookup on another node, ms": lookup_ms(ports[other], versions),
    }
    side = SideCluster(folder)
    pids = dict(zip(NODES, side.pids(), strict=True))
    survivors = [pids[node] for node in NODES if node != leader]
    before = sum(resident_mebibytes(pid, "RssAnon") for pid in survivors)
    start = time.monotonic()
    side.control("kill", leader)
    wait_until("the failover", lambda: serves_schemas(ports[other]), 0.01)
    figures["failover, s"] = time.monotonic() - start
    figures["memory of the new leader grows, MiB"] = (
        sum(resident_mebibytes(pid, "RssAnon") for pid in survivors) - before
    )
    side.control("start", leader)
    return figures


def measure(versions: int) -> dict[str, list[float]]:
    settings = ["schema_registry_addr=127.0.0.1:0", "auto.leader.rebalance.enable=false"]
    with tempfile.TemporaryDirectory() as name, cluster(*settings, nodes=len(NODES), keep_in=Path(name)) as brokers:
        fill(brokers, versions)
        rounds = [measure_round(brokers, Path(name), versions) for _ in range(ROUNDS)]
    figures = {metric: [it[metric] for it in rounds] for metric in rounds[0]}
    for metric, values in figures.items():
        record(f"{versions} versions", metric, *values)
    return figures


def main() -> None:
    sizes = [VERSIONS // 10, VERSIONS]
    columns = [measure(versions) for versions in sizes]
    rows = [[metric, *(spread(column[metric], 2) for column in columns)] for metric in columns[0]]
    print_table(["", *(f"{versions} versions" for versions in sizes)], rows)


if __name__ == "__main__":
    main()
