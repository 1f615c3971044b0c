"""Leaves transactions open."""

import socket
import struct
import time

from cluster import DEADLINE_SECONDS, Cluster, wait_until
from confluent_kafka import Producer


def open_transaction(cluster: Cluster, transactional_id: str, topic: str) -> Producer:
    """Writes a record in a transaction that its coordinator knows. It stays open while the producer exists."""
    settings = {"transactional.id": transactional_id, "transaction.timeout.ms": 900_000}
    producer = Producer(cluster.client_settings(client_id=transactional_id) | settings)
    producer.init_transactions(DEADLINE_SECONDS)
    producer.begin_transaction()
    # Without this, the producer learns of the topic only a second later.
    producer.list_topics(topic, DEADLINE_SECONDS)
    producer.produce(topic, b'{"state": "pending"}', partition=0)
    assert producer.flush(DEADLINE_SECONDS) == 0
    return producer


def hang_transaction(cluster: Cluster, topic: str, producer_id: int) -> None:
    """Writes a transactional batch to partition 0 that no coordinator knows. No client library does that."""
    now = int(time.time() * 1000)
    record = bytes([12, 0, 0, 0, 1, 1, 0])
    checked = struct.pack(">hiqqqhii", 0x10, 0, now, now, producer_id, 0, 0, 1) + record
    batch = struct.pack(">qiibI", 0, len(checked) + 9, 0, 2, crc32c(checked)) + checked
    header = struct.pack(">hhi", 0, 3, 1) + string("test")
    body = string("lost") + struct.pack(">hii", -1, 30_000, 1) + string(topic) + struct.pack(">iii", 1, 0, len(batch))
    request = header + body + batch

    def is_written() -> bool:
        leader = cluster.get("/topic", topic=topic)["partitions"]["rows"][0]["leader"]
        with socket.create_connection(cluster.reservations[leader, "open"].getsockname(), DEADLINE_SECONDS) as stream:
            stream.sendall(struct.pack(">i", len(request)) + request)
            # Up to the error code of the partition.
            with stream.makefile("rb") as response:
                return response.read(24 + len(topic))[-2:] == b"\0\0"

    wait_until("the leader takes the batch", is_written)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF
