"""The application of the tests with librdkafka. applications.py describes its arguments and what it prints."""

import sys
import threading
import time

from confluent_kafka import Consumer, Producer


def report_error(error):
    print("error" if error.fatal() else "warning", error)


def produce(is_running, bootstrap, topic, name, rate):
    def report(error, message):
        print(f"error {error}" if error else f"ack {message.value().decode()} {round(message.latency() * 1000)}")

    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "error_cb": report_error})
    start, sent = time.monotonic(), 0
    while is_running():
        while sent < (time.monotonic() - start) * int(rate):
            producer.produce(topic, key=str(sent), value=f"{name}-{sent}", on_delivery=report)
            sent += 1
        producer.poll(0.01)
    producer.flush()


def consume(is_running, bootstrap, topic, group, protocol, isolation="read_committed"):
    settings = {"group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    settings["isolation.level"] = isolation
    consumer = Consumer({"bootstrap.servers": bootstrap, "error_cb": report_error, **settings})
    consumer.subscribe([topic])
    while is_running():
        if (message := consumer.poll(0.1)) is None:
            continue
        if message.error():
            report_error(message.error())
        else:
            print("record", message.value().decode())
    consumer.close()


if __name__ == "__main__":
    reader = threading.Thread(target=sys.stdin.read, daemon=True)
    reader.start()
    {"produce": produce, "consume": consume}[sys.argv[1]](reader.is_alive, *sys.argv[2:])
