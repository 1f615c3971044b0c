"""The client of the soak test with librdkafka. clients.py describes its arguments and input, ledger.py its output."""

import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from ledger import TOMBSTONE, checksum, now_ms

bootstrap, ca_file, user, password, role, *arguments = sys.argv[1:]


def note(*words):
    os.write(1, " ".join(map(str, (now_ms(), *words))).replace("\n", " ").encode() + b"\n")


def fail(error):
    note("error", error)
    os._exit(1)


SETTINGS = {
    "bootstrap.servers": bootstrap,
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": ca_file,
    "sasl.mechanisms": "SCRAM-SHA-512",
    "sasl.username": user,
    "sasl.password": password,
    "error_cb": lambda error: fail(error) if error.fatal() else None,
}


def new_producer(transactional_id, **more_settings):
    identity = {"transactional.id": transactional_id} if transactional_id else {"enable.idempotence": True}
    producer = Producer({**SETTINGS, **identity, "compression.type": "zstd", **more_settings})
    if transactional_id:
        producer.init_transactions()
    return producer


def new_consumer(group, protocol):
    settings = {"group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    if protocol == "classic":
        settings |= {"session.timeout.ms": 20_000, "partition.assignment.strategy": "range"}
    return Consumer({**SETTINGS, **settings, "enable.auto.commit": False})


def messages(consumer, commit):
    """Yields records, and calls `commit` twice a second, until standard input ends."""
    reader = threading.Thread(target=sys.stdin.read, daemon=True)
    reader.start()
    while reader.is_alive():
        deadline = time.monotonic() + 0.5
        while time.monotonic() < deadline:
            if (message := consumer.poll(0.1)) is None:
                continue
            if message.error():
                note("warning", message.error())
            else:
                yield message
        commit()


def write(transactional_id=None):
    producer = new_producer(transactional_id)

    def poll():
        while True:
            producer.poll(1)

    def on_delivery(record):
        def report(error, message):
            if error:
                fail(error)
            # If a response is lost, librdkafka takes that of a later batch for proof, and knows no offset.
            offset = message.offset()
            note("ack", record, -1 if offset is None else offset, round(message.latency() * 1000))

        return report

    if not transactional_id:
        threading.Thread(target=poll, daemon=True).start()
    for line in sys.stdin:
        match line.split():
            case ["begin"]:
                began = now_ms()
                producer.begin_transaction()
            case ["send", record, topic, partition, key, value]:
                value = None if value == TOMBSTONE else value
                producer.produce(topic, value, key, int(partition), on_delivery(record), headers={"id": record})
            case [outcome, transaction]:
                producer.flush()
                producer.commit_transaction() if outcome == "commit" else producer.abort_transaction()
                note("committed" if outcome == "commit" else "aborted", transaction, now_ms() - began)
    producer.flush()


def read(group, *topics):
    consumer, positions = new_consumer(group, group), {}

    def on_assign(_, partitions):
        for it in partitions:
            note("assigned", it.topic, it.partition)

    def commit(*_):
        offsets = [TopicPartition(*partition, offset) for partition, offset in positions.items()]
        positions.clear()
        try:
            for it in consumer.commit(offsets=offsets, asynchronous=False) if offsets else ():
                note("warning", it.error) if it.error else note("saved", it.topic, it.partition, it.offset)
        except KafkaException as error:
            note("warning", error)

    consumer.subscribe(list(topics), on_assign=on_assign, on_revoke=commit, on_lost=lambda *_: positions.clear())
    for it in messages(consumer, commit):
        crc = checksum(it.key().decode(), it.value().decode())
        note("read", it.topic(), it.partition(), it.offset(), dict(it.headers())["id"].decode(), crc)
        positions[it.topic(), it.partition()] = it.offset() + 1
    consumer.close()


def copy(source, destination):
    # docs/use/transactions.md advises it: librdkafka can wait for a silent coordinator until any connection closes.
    producer = new_producer(destination, **{"connections.max.idle.ms": 3000})
    consumer, positions = new_consumer(destination, "consumer"), {}

    def commit(*_):
        if positions:
            offsets = [TopicPartition(source, index, offset) for index, offset in positions.items()]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
            producer.commit_transaction()
            positions.clear()

    def abort(*_):
        if positions:
            producer.abort_transaction()
            positions.clear()

    consumer.subscribe([source], on_revoke=commit, on_lost=abort)
    for it in messages(consumer, commit):
        if not positions:
            producer.begin_transaction()
        producer.produce(destination, it.value(), it.key(), it.partition(), headers=it.headers())
        positions[it.partition()] = it.offset() + 1
    consumer.close()


try:
    {"write": write, "read": read, "copy": copy}[role](*arguments)
except KafkaException as error:
    fail(error)
os._exit(0)  # Does not wait for the thread that polls.
