#!/usr/bin/env python3
"""Measures the requests of a backup in which each of many partitions has got a record, and the time of its restore.

One node backs up to a directory, whose requests are counted like those to a bucket but take less time. A restore lasts
from the start of an empty node until all partitions are loaded. With BASELINE, the restores of both take turns.

Variables: BASELINE, PARTITIONS (10000), ROUNDS (3), PORT. STORE is the URL of an empty bucket on this machine to use
instead, and STORE_SETTINGS has its endpoint and credentials, as name=value with spaces between them.
"""

import contextlib
import json
import os
import statistics
import tempfile
import time
from collections.abc import Iterator

from harness import BINARY, PORT, Cluster, chronik, cluster, read_metric, record, spread, wait_until

ROUNDS = int(os.environ.get("ROUNDS") or 3)
PARTITIONS = int(os.environ.get("PARTITIONS") or 10000)
ADMIN = f"--admin=127.0.0.1:{PORT + 60}"
# An idle node renews its sign of life.
IDLE_REQUESTS = 3


@contextlib.contextmanager
def node(binary: str, store: str, *settings: str) -> Iterator[Cluster]:
    """A node that takes backups only on request."""
    os.environ["CHRONIK_BIN"] = binary
    settings += tuple(os.environ.get("STORE_SETTINGS", "").split())
    with cluster(f"chronik.remote.url={store}", "chronik.backup.interval.ms=3600000", *settings) as brokers:
        yield brokers


def requests() -> int:
    return int(read_metric("chronik_remote_requests_total"))


def is_idle() -> bool:
    before = requests()
    time.sleep(2)
    return requests() - before <= IDLE_REQUESTS


def backups(binary: str, store: str) -> list[int]:
    """The requests of each backup but the first, which has no earlier objects and is followed by a deletion."""
    counts = []
    with node(binary, store) as brokers:
        for _ in range(ROUNDS + 1):
            brokers.load(f"produce --topic t --partitions {PARTITIONS} --spread --count {PARTITIONS}")
            wait_until("the requests to end", is_idle)
            before = requests()
            chronik("backup", "now", ADMIN)
            counts.append(requests() - before)
    return counts[1:]


def is_loaded() -> bool:
    storage = json.loads(chronik("cluster", "status", "--output=json", ADMIN))["object_storage"]
    return bool(storage["recovering_partitions"] == 0)


def restore(binary: str, store: str) -> tuple[float, int]:
    """The seconds and the requests."""
    settings = ["cluster_id=restored", "chronik.restore.backup=latest", "chronik.restore.read.only=true"]
    began = time.perf_counter()
    with node(binary, store, *settings) as brokers:
        wait_until("the restore", is_loaded, 0.25)
        result = time.perf_counter() - began, requests()
        flags = ["--format=%o", f"--bootstrap={brokers.bootstrap}"]
        text = chronik("consume", "t", "--from-beginning", "--exit-at-end", *flags)
        assert len(text.split()) == (ROUNDS + 1) * PARTITIONS, f"only {len(text.split())} records are restored"
    return result


def main() -> None:
    binaries = {"chronik": BINARY}
    if baseline := os.environ.get("BASELINE"):
        binaries["baseline"] = baseline
    with tempfile.TemporaryDirectory() as folder:
        root = os.environ.get("STORE") or f"file://{folder}"
        stores = {side: f"{root}/{side}" for side in binaries}
        for side in binaries:
            os.mkdir(f"{folder}/{side}")
        counts = {side: backups(binary, stores[side]) for side, binary in binaries.items()}
        restores: dict[str, list[tuple[float, int]]] = {side: [] for side in binaries}
        for number in range(ROUNDS):
            for side in sorted(binaries, reverse=number % 2 == 1):
                os.sync()
                restores[side].append(restore(binaries[side], stores[side]))
    times = {side: [seconds for seconds, _ in results] for side, results in restores.items()}
    for side in binaries:
        print(
            f"{side}, {PARTITIONS} partitions: {spread(counts[side], 0)} requests a backup; "
            f"a restore takes {spread(times[side], 1)} s and {spread([it[1] for it in restores[side]], 0)} requests"
        )
        record("backup", "requests", *counts[side], side=side)
        record("restore", "s", *times[side], side=side)
    if baseline:
        share = statistics.median(counts["chronik"]) / statistics.median(counts["baseline"])
        ratios = [ours / theirs for ours, theirs in zip(times["chronik"], times["baseline"], strict=True)]
        print(f"to the baseline: {share:.1%} of the requests of a backup; {spread(ratios, 2)} of the time of a restore")


if __name__ == "__main__":
    main()
