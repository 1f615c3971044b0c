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
import shutil
import socket
import statistics
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", HERE / "../../target"))
BINARY = os.environ.get("CHRONIK_BIN", str(TARGET / "release/chronik"))
CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "chronik"
PORT = int(os.environ.get("PORT", "19092"))
HTTP_PORT, S3_PORT = PORT + 50, PORT + 100
ROUNDS = int(os.environ.get("ROUNDS", "7"))
MIB = 1 << 20
# Each batch has one record, and 16 of them fit into a MiB.
VALUE_BYTES = (64 << 10) - 100
BATCH_BYTES = VALUE_BYTES + 72
RECORDS = int(os.environ.get("MEBIBYTES", "768")) * 16
# Half of it is for reads, so less than 16 blocks fit.
SMALL_MEMORY, MANY_READERS = 32 * MIB, 160
PRODUCE, FETCH = 0, 1
# In seconds. Only something that hangs takes so long.
PATIENCE = 300
IDENTITIES = """{"identities": [
  {"name": "bench", "credentials": [{"accessKey": "bench", "secretKey": "bench"}],
   "actions": ["Read", "Write", "List"]},
  {"name": "anonymous", "actions": ["Admin", "Read", "Write", "List"]}]}"""


def wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


def http_request(port: int, method: str, path: str, body: bytes = b"") -> str:
    """The body of the response. Raises OSError unless it is a success."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request(method, path, body or None)
        response = connection.getresponse()
        if response.status // 100 != 2:
            raise OSError(f"{method} {path}: {response.status}")
        return response.read().decode()


def metric(name: str) -> float:
    found = re.search(rf"^{re.escape(name)} (\S+)$", http_request(HTTP_PORT, "GET", "/metrics"), re.MULTILINE)
    assert found, f"there is no metric {name}"
    return float(found[1])


@contextlib.contextmanager
def seaweedfs(folder: Path) -> Iterator[None]:
    """Runs a server with the bucket `bench`."""
    program = shutil.which("weed", path=f"{os.environ['PATH']}:{CACHE / 'seaweedfs/bin'}")
    assert program, "weed (SeaweedFS) is missing"
    (folder / "s3.json").write_text(IDENTITIES)
    # By default it listens on the machine's address, and sends telemetry.
    flags = "-ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -dir=. -volume.max=100 -volume.preStopSeconds=0"
    flags += " -master.volumeSizeLimitMB=1024 -s3 -s3.config=s3.json -s3.port.iceberg=0"
    flags += " -filer.localSocket=filer.sock -s3.localSocket=s3.sock"
    ports = {part: S3_PORT + 2 * index for index, part in enumerate(["s3", "master", "volume", "filer"])}
    for part, port in ports.items():
        flags += f" -{part}.port={port} -{part}.port.grpc={port + 1}"

    def accepts(path: str, body: bytes) -> bool:
        assert weed.poll() is None, "SeaweedFS has ended"
        with contextlib.suppress(OSError):
            http_request(S3_PORT, "PUT", path, body)
            return True
        return False

    quiet = subprocess.DEVNULL
    with subprocess.Popen([program, "server", *flags.split()], cwd=folder, env={}, stdout=quiet, stderr=quiet) as weed:
        try:
            wait_until("SeaweedFS", lambda: accepts("/bench", b""))
            # After the first object, version 4.18 holds puts back until it has run for 15 s.
            for _ in range(2):
                wait_until("SeaweedFS to accept objects", lambda: accepts("/bench/probe", b"probe"))
            yield
        finally:
            weed.kill()
            for part, port in ports.items():
                Path(f"/tmp/seaweedfs-{part}-grpc-{port + 1}.sock").unlink(missing_ok=True)


@contextlib.contextmanager
def node(folder: Path, *more: str) -> Iterator[int]:
    """Runs a node, and yields its pid."""
    (folder / "keys").mkdir(exist_ok=True)
    for name in ["access-key-id", "secret-access-key"]:
        (folder / "keys" / name).write_text("bench")
    settings = [
        "remote.log.storage.system.enable=true",
        "chronik.remote.url=s3://bench/cluster",
        f"chronik.remote.endpoint=http://127.0.0.1:{S3_PORT}",
        "chronik.remote.credentials=keys",
        f"chronik.remote.keys.dir={folder / 'keys'}",
        *more,
    ]

    def side(*arguments: str) -> str:
        return subprocess.check_output([str(HERE / "side"), *arguments, "--dir", str(folder / "node")], text=True)

    try:
        side("up", "--base-port", str(PORT), *(word for setting in settings for word in ("--set", setting)))
        yield int(side("pid"))
    finally:
        side("down")


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return crc ^ 0xFFFFFFFF


def batch() -> bytes:
    def varint(number: int) -> bytes:
        """Of a number that needs three bytes."""
        return bytes([number << 1 & 0x7F | 0x80, number >> 6 & 0x7F | 0x80, number >> 13])

    record = b"\0\0\0\1" + varint(VALUE_BYTES) + random.randbytes(VALUE_BYTES) + b"\0"
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + varint(len(record)) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


class KafkaClient:
    """Has one request at a time, for partition 0 of the topic `t`."""

    def __init__(self) -> None:
        self.socket = socket.create_connection(("127.0.0.1", PORT), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buffer = memoryview(bytearray(2 * MIB))

    def receive(self, size: int) -> memoryview:
        received = 0
        while received < size:
            count = self.socket.recv_into(self.buffer[received:size])
            assert count, "the node has closed the connection"
            received += count
        return self.buffer[:size]

    def call(self, api_key: int, version: int, fields: bytes, partition: bytes) -> memoryview:
        body = struct.pack(">hhih", api_key, version, 0, -1) + fields + struct.pack(">ihcii", 1, 1, b"t", 1, 0)
        self.socket.sendall(struct.pack(">i", len(body) + len(partition)) + body + partition)
        return self.receive(int.from_bytes(self.receive(4), "big"))

    def produce(self, records: bytes) -> None:
        response = self.call(PRODUCE, 3, struct.pack(">hhi", -1, 1, 30_000), struct.pack(">i", len(records)) + records)
        assert bytes(response[-22:-20]) == b"\0\0", "the records were refused"

    def consume(self, start: int, end: int) -> int:
        """Reads the offsets with the default limits of Kafka's consumer. Returns the bytes of the batches."""
        total, deadline = 0, time.monotonic() + PATIENCE
        while start < end:
            assert time.monotonic() < deadline, f"a consumer has only got to offset {start}"
            limits = struct.pack(">iiiib", -1, 500, 1, 50 * MIB, 0)
            # With room for more, the node would download the next block, and hold it for this consumer.
            max_bytes = min(MIB, (end - start) * BATCH_BYTES)
            response = self.call(FETCH, 4, limits, struct.pack(">qi", start, max_bytes))
            # The error code comes after the ids, and the records after the offsets and the aborted transactions.
            assert bytes(response[23:25]) == b"\0\0", (
                f"error {int.from_bytes(response[23:25], 'big')} at offset {start}"
            )
            position = 49
            while position < len(response) and start < end:
                offset, length = struct.unpack_from(">qi", response, position)
                assert offset == start, f"got offset {offset} instead of {start}"
                start, position, total = start + 1, position + 12 + length, total + 12 + length
        return total


def topic_command(*arguments: str) -> str:
    return subprocess.check_output([BINARY, "topic", *arguments, "--bootstrap", f"127.0.0.1:{PORT}"], text=True)


def is_remote() -> bool:
    """Whether the partition has a leader, and all records have left its disk."""
    description = topic_command("describe", "t", "--output=json")
    return re.search(rf'"local_start_offset": *{RECORDS}\b', description) is not None


def fill_topic() -> None:
    settings = ["remote.storage.enable=true", f"segment.bytes={32 * MIB}"]
    topic_command("create", "t", "--partitions=1", *(f"--config={setting}" for setting in settings))
    client, records = KafkaClient(), batch()
    assert len(records) == BATCH_BYTES
    for _ in range(RECORDS):
        client.produce(records)
    # Only now, because local retention would cause uploads of objects that are not full.
    topic_command("config", "t", "--set=local.retention.ms=1000")
    wait_until("the records to leave the disk", is_remote)


def download(keys: list[str]) -> int:
    total, buffer = 0, bytearray(MIB)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", S3_PORT, timeout=60)) as connection:
        for key in keys:
            connection.request("GET", f"/bench/{key}")
            response = connection.getresponse()
            assert response.status == 200, f"{key}: {response.status}"
            while count := response.readinto(buffer):
                total += count
    return total


def spread(values: list[float], digits: int) -> str:
    return f"{statistics.median(values):.{digits}f} ({min(values):.{digits}f} to {max(values):.{digits}f})"


def compare_rates() -> None:
    listing = http_request(S3_PORT, "GET", "/bench?list-type=2&prefix=cluster/logs/")
    keys = re.findall("<Key>(.*?)</Key>", listing)
    sides: dict[str, Callable[[], int]] = {
        "plain download": lambda: download(keys),
        "one consumer": lambda: KafkaClient().consume(0, RECORDS),
    }
    rates: dict[str, list[float]] = {name: [] for name in sides}
    before = metric('chronik_remote_transferred_bytes_total{operation="get"}')
    # The first round is a warm-up. Each one begins with the other side.
    for number in range(ROUNDS + 1):
        for name in sorted(sides, reverse=number % 2 == 1):
            start = time.perf_counter()
            size = sides[name]()
            rates[name] += [size / MIB / (time.perf_counter() - start)] if number else []
    downloaded = metric('chronik_remote_transferred_bytes_total{operation="get"}') - before
    assert downloaded >= (ROUNDS + 1) * RECORDS * VALUE_BYTES, "the cache has served records: raise MEBIBYTES"
    print(f"{RECORDS // 16} MiB in {len(keys)} objects; median and range of {ROUNDS} rounds")
    for name, values in rates.items():
        print(f"{name}: {spread(values, 0)} MiB/s")
    percents = [100 * ours / plain for plain, ours in zip(*rates.values(), strict=True)]
    print(f"consumer / download: {spread(percents, 0)} %", flush=True)


def resident_mebibytes(pid: int, field: str) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split(f"{field}:")[1].split()[0]) >> 10


def measure_many_readers(pid: int) -> None:
    # Whole blocks, so that each is needed once.
    each = RECORDS // MANY_READERS // 16 * 16
    wait_until("a leader", is_remote)
    clients = [KafkaClient() for _ in range(MANY_READERS)]
    idle, start, cached = resident_mebibytes(pid, "VmRSS"), time.perf_counter(), 0.0

    def read(index: int) -> tuple[int, float]:
        return clients[index].consume(index * each, (index + 1) * each), time.perf_counter() - start

    with ThreadPoolExecutor(MANY_READERS) as pool:
        readers = [pool.submit(read, index) for index in range(MANY_READERS)]
        while not all(reader.done() for reader in readers):
            cached = max(cached, metric("chronik_remote_cache_bytes"))
            time.sleep(0.02)
    sizes, seconds = zip(*(reader.result() for reader in readers), strict=True)
    downloaded = metric('chronik_remote_transferred_bytes_total{operation="get"}')
    print(
        f"{MANY_READERS} consumers with {SMALL_MEMORY // 2 // MIB} MiB for reads: at most {cached / MIB:.1f} MiB used; "
        f"the process grew from {idle} to at most {resident_mebibytes(pid, 'VmHWM')} MiB\n"
        f"they read {sum(sizes) / MIB / max(seconds):.0f} MiB/s, and ended after {spread(list(seconds), 1)} s; "
        f"{downloaded / sum(sizes):.2f} bytes were downloaded for each"
    )
    assert cached <= SMALL_MEMORY // 2, "the cache has exceeded its memory"


def main() -> None:
    assert RECORDS >= 16 * MANY_READERS, f"MEBIBYTES must be at least {MANY_READERS}"
    with tempfile.TemporaryDirectory() as name, seaweedfs(folder := Path(name)):
        with node(folder):
            fill_topic()
            compare_rates()
        with node(folder, f"chronik.remote.memory.bytes={SMALL_MEMORY}") as pid:
            measure_many_readers(pid)


if __name__ == "__main__":
    main()
