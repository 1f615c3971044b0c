#!/usr/bin/env python3
"""Measures reads of a tiered partition from SeaweedFS on one node.

First one consumer takes turns with a plain download of the same objects, one GET for each. Both clients only receive
the bytes. Then ten times as many consumers as the cache has room for read different parts of the partition.

Needs a release build (CHRONIK_BIN), `weed`, and twice MEBIBYTES of disk. Variables: MEBIBYTES (768), the size of the
partition; ROUNDS (7); PORT (19092) is the first of 110 ports.
"""

import contextlib
import http.client
import os
import random
import re
import struct
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import (
    BUCKET,
    PORT,
    TIMEOUT_SECONDS,
    Cluster,
    chronik,
    cluster,
    fetch,
    read_metric,
    record,
    resident_mebibytes,
    seaweedfs,
    spread,
    store_settings,
    wait_until,
)
from wire import Connection, batch, fetch_request

S3_PORT = PORT + 100
ROUNDS = int(os.environ.get("ROUNDS", "7"))
MIB = 1 << 20
# Each batch has one record, and 16 of them fit into a MiB.
VALUE_BYTES = (64 << 10) - 100
BATCH_BYTES = VALUE_BYTES + 72
RECORDS = int(os.environ.get("MEBIBYTES", "768")) * 16
# Half of it is for reads, so less than 16 blocks fit.
SMALL_MEMORY, MANY_READERS = 32 * MIB, 160


def node(folder: Path, *more: str) -> contextlib.AbstractContextManager[Cluster]:
    settings = [f"{name}={it}" for name, it in store_settings(folder, f"127.0.0.1:{S3_PORT}", "cluster").items()]
    return cluster(*settings, *more, keep_in=folder / "node")


def consume(connection: Connection, start: int, end: int) -> int:
    """Reads the offsets of the topic `t` with the default limits of Kafka's consumer. Returns the batches' bytes."""
    total, deadline = 0, time.monotonic() + TIMEOUT_SECONDS
    while start < end:
        assert time.monotonic() < deadline, f"a consumer has only got to offset {start}"
        response = connection.call(fetch_request("t", 1, start, MIB))
        # The error code comes after the ids, and the records after the offsets and the aborted transactions.
        assert bytes(response[23:25]) == b"\0\0", f"error {int.from_bytes(response[23:25], 'big')} at offset {start}"
        position = 49
        while position < len(response) and start < end:
            offset, length = struct.unpack_from(">qi", response, position)
            assert offset == start, f"got offset {offset} instead of {start}"
            start, position, total = start + 1, position + 12 + length, total + 12 + length
    return total


def topic_command(*arguments: str) -> str:
    return chronik("topic", *arguments, "--bootstrap", f"127.0.0.1:{PORT}")


def is_remote() -> bool:
    """Whether the partition has a leader, and all records have left its disk."""
    description = topic_command("describe", "t", "--output=json")
    return re.search(rf'"local_start_offset": *{RECORDS}\b', description) is not None


def fill_topic() -> None:
    settings = ["remote.storage.enable=true", f"segment.bytes={32 * MIB}"]
    topic_command("create", "t", "--partitions=1", *(f"--config={setting}" for setting in settings))
    connection, records = Connection(), batch([random.randbytes(VALUE_BYTES)])
    assert len(records) == BATCH_BYTES
    for _ in range(RECORDS):
        connection.produce("t", 1, records)
    # Only now, because local retention would cause uploads of objects that are not full.
    topic_command("config", "t", "--set=local.retention.ms=1000")
    wait_until("the records to leave the disk", is_remote)


def download(keys: list[str]) -> int:
    total, buffer = 0, bytearray(MIB)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", S3_PORT, timeout=60)) as connection:
        for key in keys:
            connection.request("GET", f"/{BUCKET}/{key}")
            response = connection.getresponse()
            assert response.status == 200, f"{key}: {response.status}"
            while count := response.readinto(buffer):
                total += count
    return total


def compare_rates() -> None:
    listing = fetch(f"http://127.0.0.1:{S3_PORT}/{BUCKET}?list-type=2&prefix=cluster/logs/").decode()
    keys = re.findall("<Key>(.*?)</Key>", listing)
    sides: dict[str, Callable[[], int]] = {
        "plain download": lambda: download(keys),
        "one consumer": lambda: consume(Connection(), 0, RECORDS),
    }
    rates: dict[str, list[float]] = {name: [] for name in sides}
    before = read_metric('chronik_remote_transferred_bytes_total{operation="get"}')
    # The first round is a warm-up. Each one begins with the other side.
    for number in range(ROUNDS + 1):
        for name in sorted(sides, reverse=number % 2 == 1):
            start = time.perf_counter()
            size = sides[name]()
            rates[name] += [size / MIB / (time.perf_counter() - start)] if number else []
    downloaded = read_metric('chronik_remote_transferred_bytes_total{operation="get"}') - before
    assert downloaded >= (ROUNDS + 1) * RECORDS * VALUE_BYTES, "the cache has served records: raise MEBIBYTES"
    print(f"{RECORDS // 16} MiB in {len(keys)} objects; median and range of {ROUNDS} rounds")
    for name, values in rates.items():
        print(f"{name}: {spread(values, 0)} MiB/s")
        record(name, "MiB/s", *values)
    percents = [100 * ours / plain for plain, ours in zip(*rates.values(), strict=True)]
    print(f"consumer / download: {spread(percents, 0)} %", flush=True)


def measure_many_readers(pid: int) -> None:
    # Each reads a third of its part, and stops within a block. The node can't know that it won't come back.
    each = RECORDS // MANY_READERS
    wait_until("a leader", is_remote)
    connections = [Connection() for _ in range(MANY_READERS)]
    idle, start, cached = resident_mebibytes(pid), time.perf_counter(), 0.0

    def read(index: int) -> tuple[int, float]:
        return consume(connections[index], index * each, index * each + each // 3), time.perf_counter() - start

    with ThreadPoolExecutor(MANY_READERS) as pool:
        readers = [pool.submit(read, index) for index in range(MANY_READERS)]
        while not all(reader.done() for reader in readers):
            cached = max(cached, read_metric("chronik_remote_cache_bytes"))
            time.sleep(0.02)
    sizes, seconds = zip(*(reader.result() for reader in readers), strict=True)
    downloaded = read_metric('chronik_remote_transferred_bytes_total{operation="get"}')
    rate, peak = sum(sizes) / MIB / max(seconds), resident_mebibytes(pid, "VmHWM")
    record("many consumers", "MiB/s", rate)
    record("many consumers", "peak MiB", peak)
    print(
        f"{MANY_READERS} consumers with {SMALL_MEMORY // 2 // MIB} MiB for reads: at most {cached / MIB:.1f} MiB used; "
        f"the process grew from {idle} to at most {peak} MiB\n"
        f"they read {rate:.0f} MiB/s, and ended after {spread(seconds, 1)} s; "
        f"{downloaded / sum(sizes):.2f} bytes were downloaded for each"
    )
    assert cached <= SMALL_MEMORY // 2, "the cache has exceeded its memory"


def main() -> None:
    assert RECORDS >= 16 * MANY_READERS, f"MEBIBYTES must be at least {MANY_READERS}"
    with tempfile.TemporaryDirectory() as name, seaweedfs(folder := Path(name), S3_PORT, volume_mebibytes=1024):
        with node(folder):
            fill_topic()
            compare_rates()
        with node(folder, f"chronik.remote.memory.bytes={SMALL_MEMORY}") as small:
            measure_many_readers(small.pids[0])


if __name__ == "__main__":
    main()
