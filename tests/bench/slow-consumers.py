#!/usr/bin/env python3
"""Measures a Fetch of one small record on one node: alone, and beside consumers that read 100 KB/s each.

The slow consumers ask for 64 partitions. In one case they get enough of each for `sendfile`, in the other so little
that the node copies the records into its memory.

Needs a release build (CHRONIK_BIN). Variables: CONSUMERS (200); ROUND_SECONDS (10) for each case; PORT (19092) is the
first of 100 ports.
"""

import itertools
import multiprocessing
import os
import re
import socket
import statistics
import struct
import subprocess
import tempfile
import time
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", HERE / "../../target"))
BINARY = os.environ.get("CHRONIK_BIN", TARGET / "release/chronik")
PORT = int(os.environ.get("PORT", "19092"))
CONSUMERS = int(os.environ.get("CONSUMERS", "200"))
ROUND_SECONDS = float(os.environ.get("ROUND_SECONDS", "10"))
PARTITIONS = 64
# The limit of the slow consumers for each partition.
CASES = {"from files": 1 << 20, "copied": 100 << 10}
READ_BYTES, READ_INTERVAL = 10_000, 0.1
TURNS = 20
WARMUP_SECONDS = 2 + CONSUMERS * READ_INTERVAL / TURNS
PRODUCE, FETCH = 0, 1


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return crc ^ 0xFFFFFFFF


def batch(count):
    """A record batch whose records have 50 bytes each. Their varints fit into one byte."""
    records = b"".join(bytes([2 * 56, 0, 0, 2 * index, 1, 2 * 50]) + b"v" * 50 + b"\0" for index in range(count))
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, count - 1, now, now, -1, -1, -1, count) + records
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def request(api_key, version, fields, topic, partitions):
    body = struct.pack(">hhih", api_key, version, 0, -1) + fields
    body += struct.pack(">ih", 1, len(topic)) + topic + struct.pack(">i", len(partitions)) + b"".join(partitions)
    return struct.pack(">i", len(body)) + body


def produce_request(topic, partitions, records):
    entries = [struct.pack(">ii", index, len(records)) + records for index in range(partitions)]
    return request(PRODUCE, 3, struct.pack(">hhi", -1, 1, 30_000), topic, entries)


def fetch_request(topic, partitions, partition_bytes):
    entries = [struct.pack(">iqi", index, 0, partition_bytes) for index in range(partitions)]
    return request(FETCH, 4, struct.pack(">iiiib", -1, 500, 1, 50 << 20, 0), topic, entries)


class Connection:
    def __init__(self):
        self.socket = socket.create_connection(("127.0.0.1", PORT), timeout=60)
        self.reader = self.socket.makefile("rb")

    def call(self, frame):
        self.socket.sendall(frame)
        (size,) = struct.unpack(">i", self.reader.read(4))
        return self.reader.read(size)


class SlowConsumer:
    """Has one request at a time. Connects again if the node closes its connection."""

    def __init__(self, frame):
        self.frame = frame
        self.connect()

    def connect(self):
        self.socket = socket.create_connection(("127.0.0.1", PORT), timeout=60)
        self.socket.setblocking(False)
        self.send()

    def send(self):
        self.socket.sendall(self.frame)
        self.head, self.received = b"", 0

    def read(self):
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


def consume_slowly(partition_bytes, stop):
    frame = fetch_request(b"large", PARTITIONS, partition_bytes)
    consumers = []
    deadline = time.monotonic() + WARMUP_SECONDS + ROUND_SECONDS + 60
    # They start one after the other and take turns, as independent clients don't send their requests at once.
    for turn in itertools.cycle(range(TURNS)):
        if stop.wait(READ_INTERVAL / TURNS) or time.monotonic() > deadline:
            return
        if len(consumers) < CONSUMERS:
            consumers.append(SlowConsumer(frame))
        for consumer in consumers[turn::TURNS]:
            consumer.read()


def measure(name, pid):
    connection, frame, millis = Connection(), fetch_request(b"small", 1, 1 << 20), []
    deadline = time.monotonic() + ROUND_SECONDS
    while time.monotonic() < deadline:
        start = time.perf_counter()
        response = connection.call(frame)
        millis.append((time.perf_counter() - start) * 1000)
        assert b"v" * 50 in response, "the response has no record"
        time.sleep(0.005)
    millis.sort()
    resident = int(re.search(r"VmRSS:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) >> 10
    print(
        f"{name}: median {statistics.median(millis):.2f} ms, p99 {millis[len(millis) * 99 // 100]:.2f} ms, "
        f"maximum {millis[-1]:.2f} ms of {len(millis)}; the node has {resident} MiB",
        flush=True,
    )


def fill_topics():
    for topic, partitions, records, batches in [("small", 1, 1, 1), ("large", PARTITIONS, 64, 128)]:
        create = [BINARY, "--bootstrap", f"127.0.0.1:{PORT}", "topic", "create", topic, "--partitions", str(partitions)]
        subprocess.run(create, check=True, stdout=subprocess.DEVNULL)
        connection, frame = Connection(), produce_request(topic.encode(), partitions, batch(records))
        for _ in range(batches):
            # The last partition's error code is followed by two offsets and the throttle time.
            assert connection.call(frame)[-22:-20] == b"\0\0", "the records were refused"


def main():
    with tempfile.TemporaryDirectory() as folder:

        def side(*arguments):
            return subprocess.check_output([HERE / "side", *arguments, "--dir", folder], text=True)

        try:
            side("up", "--base-port", str(PORT))
            pid = int(side("pid"))
            fill_topics()
            measure("alone", pid)
            for name, partition_bytes in CASES.items():
                stop = multiprocessing.Event()
                consumers = multiprocessing.Process(target=consume_slowly, args=(partition_bytes, stop), daemon=True)
                consumers.start()
                time.sleep(WARMUP_SECONDS)
                measure(f"beside {CONSUMERS} slow consumers, {name}", pid)
                assert consumers.is_alive(), "the slow consumers have failed"
                stop.set()
                consumers.join()
        finally:
            side("down", "--wipe")


if __name__ == "__main__":
    main()
