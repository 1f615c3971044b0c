#!/usr/bin/env python3
"""Measures a Fetch of one small record on one node: alone, and beside consumers that read 100 KB/s each.

The slow consumers ask for 64 partitions. In one case they get enough of each for `sendfile`, in the other so little
that the node copies the records into its memory.

Needs a release build (CHRONIK_BIN). Variables: CONSUMERS (200); ROUND_SECONDS (10) for each case; PORT (19092) is the
first of 100 ports.
"""

import itertools
import multiprocessing
import multiprocessing.synchronize
import os
import socket
import statistics
import time

from harness import PORT, chronik, cluster, resident_mebibytes
from wire import Connection, batch, fetch_request

CONSUMERS = int(os.environ.get("CONSUMERS", "200"))
ROUND_SECONDS = float(os.environ.get("ROUND_SECONDS", "10"))
PARTITIONS = 64
# The limit of the slow consumers for each partition.
CASES = {"from files": 1 << 20, "copied": 100 << 10}
READ_BYTES, READ_INTERVAL = 10_000, 0.1
TURNS = 20
WARMUP_SECONDS = 2 + CONSUMERS * READ_INTERVAL / TURNS
VALUE = b"v" * 50


class SlowConsumer:
    """Has one request at a time. Connects again if the node closes its connection."""

    def __init__(self, frame: bytes) -> None:
        self.frame = frame
        self.connect()

    def connect(self) -> None:
        self.socket = socket.create_connection(("127.0.0.1", PORT), timeout=60)
        self.socket.setblocking(False)
        self.send()

    def send(self) -> None:
        self.socket.sendall(self.frame)
        self.head, self.received = b"", 0

    def read(self) -> None:
        try:
            data = self.socket.recv(READ_BYTES)
        except BlockingIOError:
            return
        except ConnectionError:
            data = b""
        if not data:
            self.socket.close()
            self.connect()
            return
        self.head = (self.head + data[:4])[:4]
        self.received += len(data)
        if self.received == 4 + int.from_bytes(self.head, "big"):
            self.send()


def consume_slowly(partition_bytes: int, stop: multiprocessing.synchronize.Event) -> None:
    frame = fetch_request("large", PARTITIONS, 0, partition_bytes)
    consumers: list[SlowConsumer] = []
    deadline = time.monotonic() + WARMUP_SECONDS + ROUND_SECONDS + 60
    # They start one after the other and take turns, as independent clients don't send their requests at once.
    for turn in itertools.cycle(range(TURNS)):
        if stop.wait(READ_INTERVAL / TURNS) or time.monotonic() > deadline:
            return
        if len(consumers) < CONSUMERS:
            consumers.append(SlowConsumer(frame))
        for consumer in consumers[turn::TURNS]:
            consumer.read()


def measure(name: str, pid: int) -> None:
    connection, frame, millis = Connection(), fetch_request("small", 1, 0, 1 << 20), []
    deadline = time.monotonic() + ROUND_SECONDS
    while time.monotonic() < deadline:
        start = time.perf_counter()
        response = connection.call(frame)
        millis.append((time.perf_counter() - start) * 1000)
        assert VALUE in bytes(response), "the response has no record"
        time.sleep(0.005)
    millis.sort()
    print(
        f"{name}: median {statistics.median(millis):.2f} ms, p99 {millis[len(millis) * 99 // 100]:.2f} ms, "
        f"maximum {millis[-1]:.2f} ms of {len(millis)}; the node has {resident_mebibytes(pid)} MiB",
        flush=True,
    )


def fill_topics() -> None:
    for topic, partitions, records, batches in [("small", 1, 1, 1), ("large", PARTITIONS, 64, 128)]:
        chronik("--bootstrap", f"127.0.0.1:{PORT}", "topic", "create", topic, "--partitions", str(partitions))
        connection, encoded = Connection(), batch([VALUE] * records)
        for _ in range(batches):
            connection.produce(topic, partitions, encoded)


def main() -> None:
    with cluster() as node:
        fill_topics()
        measure("alone", node.pids[0])
        for name, partition_bytes in CASES.items():
            stop = multiprocessing.Event()
            consumers = multiprocessing.Process(target=consume_slowly, args=(partition_bytes, stop), daemon=True)
            consumers.start()
            time.sleep(WARMUP_SECONDS)
            measure(f"beside {CONSUMERS} slow consumers, {name}", node.pids[0])
            assert consumers.is_alive(), "the slow consumers have failed"
            stop.set()
            consumers.join()


if __name__ == "__main__":
    main()
