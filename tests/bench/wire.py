"""Just enough of Kafka's protocol for the benchmarks that must control each byte that a client reads."""

import socket
import struct
import time
import zlib
from collections.abc import Iterable

from harness import PORT

PRODUCE, FETCH = 0, 1
MAX_RESPONSE_BYTES = 2 << 20


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return crc ^ 0xFFFFFFFF


def varint(number: int) -> bytes:
    """Of a number that is not negative."""
    rest, encoded = number << 1, b""
    while rest > 0x7F:
        rest, encoded = rest >> 7, encoded + bytes([rest & 0x7F | 0x80])
    return encoded + bytes([rest])


def batch(values: list[bytes], gzip: bool = False) -> bytes:
    """A record batch whose records have no keys and no headers."""
    records = [b"\0\0" + varint(index) + b"\1" + varint(len(it)) + it + b"\0" for index, it in enumerate(values)]
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", int(gzip), len(values) - 1, now, now, -1, -1, -1, len(values))
    payload = b"".join(varint(len(record)) + record for record in records)
    checked += zlib.compress(payload, wbits=31) if gzip else payload
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def array(items: list[bytes]) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def request(api_key: int, version: int, body: bytes) -> bytes:
    header = struct.pack(">hhih", api_key, version, 0, -1)
    return struct.pack(">i", len(header) + len(body)) + header + body


def topic_request(api_key: int, version: int, fields: bytes, topic: str, partitions: list[bytes]) -> bytes:
    return request(api_key, version, fields + array([string(topic) + array(partitions)]))


def fetch_request(topic: str, partitions: int, offset: int, partition_bytes: int) -> bytes:
    """With the default wait and total limit of Kafka's consumer."""
    entries = [struct.pack(">iqi", index, offset, partition_bytes) for index in range(partitions)]
    return topic_request(FETCH, 4, struct.pack(">iiiib", -1, 500, 1, 50 << 20, 0), topic, entries)


def produce_request(topic: str, partitions: Iterable[int], records: bytes, acks: int = 1) -> bytes:
    """With the same batch for each partition."""
    entries = [struct.pack(">ii", index, len(records)) + records for index in partitions]
    return topic_request(PRODUCE, 3, struct.pack(">hhi", -1, acks, 30_000), topic, entries)


def check_produced(response: bytes | memoryview) -> None:
    # The last partition's error code is followed by two offsets and the throttle time.
    error = int.from_bytes(response[-22:-20], "big")
    assert error == 0, f"the records were refused with error {error}"


class Connection:
    """Has one request at a time."""

    def __init__(self, port: int = PORT) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.buffer = memoryview(bytearray(MAX_RESPONSE_BYTES))

    def receive(self, size: int) -> memoryview:
        received = 0
        while received < size:
            count = self.socket.recv_into(self.buffer[received:size])
            assert count, "the node has closed the connection"
            received += count
        return self.buffer[:size]

    def call(self, frame: bytes) -> memoryview:
        """The response is valid until the next call."""
        self.socket.sendall(frame)
        return self.receive(int.from_bytes(self.receive(4), "big"))

    def produce(self, topic: str, partitions: int, records: bytes) -> None:
        """Appends the same batch to each partition."""
        check_produced(self.call(produce_request(topic, range(partitions), records)))
