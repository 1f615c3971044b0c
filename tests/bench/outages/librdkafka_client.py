"""The application with librdkafka. clients.py describes its arguments, input and output. A setting is NAME=VALUE."""

import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaError, Message, Producer

VALUE_BYTES = 2000


def note(kind: str, message: Message) -> None:
    key = (message.key() or b"").decode()
    os.write(1, f"{time.time_ns() // 1000} {kind} {message.partition()} {key}\n".encode())


def note_delivery(error: KafkaError | None, message: Message) -> None:
    if error:
        print(error, file=sys.stderr)
    note("failed" if error else "ack", message)


def consume(consumer: Consumer) -> None:
    while True:
        if (message := consumer.poll(1)) is None:
            continue
        if message.error():
            print(message.error(), file=sys.stderr)
        else:
            note("read", message)


def report_deliveries(producer: Producer) -> None:
    while True:
        producer.poll(1)


def main() -> None:
    bootstrap, topic, group, *settings = sys.argv[1:]
    config = {"bootstrap.servers": bootstrap, **dict(it.split("=", 1) for it in settings)}
    producer = Producer({**config})
    consumer = Consumer({**config, "group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    threading.Thread(target=consume, args=(consumer,), daemon=True).start()
    threading.Thread(target=report_deliveries, args=(producer,), daemon=True).start()
    for partition, key in map(str.split, sys.stdin):
        producer.produce(topic, os.urandom(VALUE_BYTES), key, int(partition), on_delivery=note_delivery)
    os._exit(0)  # Does not wait for the threads that poll.


if __name__ == "__main__":
    main()
