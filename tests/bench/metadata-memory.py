#!/usr/bin/env python3
"""Shows whether memory levels off over many changes of the metadata, which a soak of an hour is too short for.

It changes a setting of 100 topics again and again, on three nodes that are sized for 384 MiB each, and prints the
lowest and highest anonymous memory of any node between two snapshots of the first node's Raft log, and that node's heap
in use.

Variables: SNAPSHOTS (6), after which it stops; PORT (19092) is the first of 100 ports.
"""

import os
import sys

from harness import chronik, cluster, print_table, read_metric, resident_mebibytes
from wire import Connection, array, request, string

SNAPSHOTS = int(os.environ.get("SNAPSHOTS", "6"))
TOPICS = [f"topic-{number}" for number in range(100)]
INCREMENTAL_ALTER_CONFIGS, TOPIC, SET = 44, b"\2", b"\0"
REQUESTS_PER_SAMPLE = 10
# A snapshot is due long before that.
MAX_SAMPLES = 300


def set_retention(connection: Connection, milliseconds: int) -> None:
    changes = array([string("retention.ms") + SET + string(str(milliseconds))])
    body = array([TOPIC + string(topic) + changes for topic in TOPICS]) + b"\0"
    response = bytes(connection.call(request(INCREMENTAL_ALTER_CONFIGS, 0, body)))
    # Neither an error code nor a message.
    assert response.count(b"\0\0\xff\xff" + TOPIC) == len(TOPICS), f"a change was refused: {response[:200]!r}"


def main() -> None:
    rows, retention = [], 10**9
    with cluster(f"chronik.memory.bytes={384 << 20}", nodes=3) as nodes:
        for topic in TOPICS:
            chronik("topic", "create", topic, "-p", "1", "--bootstrap", nodes.bootstrap)
        connection = Connection()
        for number in range(1, SNAPSHOTS + 1):
            before, memory, heap = read_metric("chronik_raft_snapshots_total"), [], []
            for _ in range(MAX_SAMPLES):
                for _ in range(REQUESTS_PER_SAMPLE):
                    set_retention(connection, retention := retention + 1)
                memory += [resident_mebibytes(pid, "RssAnon") for pid in nodes.pids]
                heap.append(read_metric("chronik_heap_used_bytes") / (1 << 20))
                if read_metric("chronik_raft_snapshots_total") > before:
                    break
            else:
                sys.exit("error: the node takes no snapshot")
            entries = read_metric("chronik_raft_applied_index")
            rows.append([str(number), f"{entries:,.0f}", *(f"{min(it):.0f} to {max(it):.0f}" for it in (memory, heap))])
    print_table(["snapshot", "entries so far", "anonymous memory, MiB", "heap in use, MiB"], rows)


if __name__ == "__main__":
    main()
