"""The driver (see drivers.py) of librdkafka."""

import json
import os
import sys
import threading
from typing import Any

from confluent_kafka import Consumer, KafkaError, Message, Producer

type Command = dict[str, Any]

LOGGING = {"debug": "consumer,cgrp,topic,fetch,metadata"} if os.environ.get("CLIENT_DEBUG") else {}
output_lock = threading.Lock()


class Application:
    def __init__(self, name: str) -> None:
        self.id = name
        self.resumed, self.closing = threading.Event(), threading.Event()
        self.producer: Producer | None = None

    def report(self, event: str, text: object = "") -> None:
        with output_lock:
            print(json.dumps({"id": self.id, "event": event, "text": str(text)}), flush=True)

    def consume(self, command: Command) -> None:
        settings = {"bootstrap.servers": command["bootstrap"], "group.id": command["group"], **LOGGING}
        if command.get("never_resets"):
            settings["auto.offset.reset"] = "error"
        consumer = Consumer(settings | {"group.protocol": command["protocol"]})
        consumer.subscribe([command["topic"]])
        while not self.closing.is_set():
            if (message := consumer.poll(0.5)) is None:
                continue
            if error := message.error():
                self.report("error", error)
                continue
            value = (message.value() or b"").decode()
            if value == command.get("busy_with") and not self.resumed.is_set():
                # It would go on fetching until 100,000 records are waiting. A pause has the effect of that full queue.
                consumer.pause(consumer.assignment())
                self.report("record", value)
                self.resumed.wait()
                consumer.resume(consumer.assignment())
            else:
                self.report("record", value)
        consumer.close()
        self.report("closed")

    def produce(self, command: Command) -> None:
        def on_delivery(error: KafkaError | None, _: Message) -> None:
            self.report("error" if error else "acknowledged", error or command["value"])

        if self.producer is None:
            self.producer = Producer({"bootstrap.servers": command["bootstrap"], **LOGGING})
        self.producer.produce(command["topic"], command["value"], on_delivery=on_delivery)
        self.producer.flush()


def main() -> None:
    applications: dict[str, Application] = {}
    for line in sys.stdin:
        command = json.loads(line)
        application = applications.setdefault(command["id"], Application(command["id"]))
        match command["do"]:
            case "consume":
                threading.Thread(target=application.consume, args=[command], daemon=True).start()
            case "produce":
                threading.Thread(target=application.produce, args=[command], daemon=True).start()
            case "resume":
                application.resumed.set()
            case "close":
                application.closing.set()
                application.resumed.set()
            case unknown:
                raise ValueError(f"unknown command: {unknown}")


if __name__ == "__main__":
    main()
