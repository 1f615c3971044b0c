"""The driver (see drivers.py) of librdkafka or of kafka-python, as its argument says."""

import faulthandler
import json
import logging
import sys
import time
from functools import cached_property

import confluent_kafka
import kafka
from kafka.net.sasl.oauth import AbstractTokenProvider


class Client:
    """Creates the producer and the consumer when they are first used."""

    def __init__(self, login):
        self.login = login
        self.topic = login["topic"]

    def has(self, name):
        return name in vars(self)


class Librdkafka(Client):
    def __init__(self, login):
        super().__init__(login)
        self.errors = []
        self.throttle_ms = 0

    def settings(self):
        settings = {
            "bootstrap.servers": self.login["address"],
            "security.protocol": self.login["protocol"],
            "ssl.ca.location": self.login["ca"],
            "ssl.certificate.location": self.login.get("keystore"),
            "ssl.key.location": self.login.get("keystore"),
            "sasl.mechanism": self.login.get("mechanism"),
            "sasl.username": self.login.get("user"),
            "sasl.password": self.login.get("password"),
            "error_cb": self.errors.append,
            "throttle_cb": self.on_throttle,
        }
        if "token" in self.login:
            # The library would not send a token that it knows to have expired.
            settings["oauth_cb"] = lambda _: (self.login["token"], time.time() + 3600)
        return {name: value for name, value in settings.items() if value}

    def on_throttle(self, event):
        self.throttle_ms = max(self.throttle_ms, event.throttle_time * 1000)

    def on_delivery(self, error, _):
        if error:
            self.errors.append(error)

    def raise_errors(self):
        if self.errors:
            reported = "; ".join(map(str, self.errors))
            self.errors.clear()
            raise confluent_kafka.KafkaException(reported)

    @cached_property
    def producer(self):
        return confluent_kafka.Producer(self.settings() | {"enable.idempotence": True, "batch.num.messages": 3})

    @cached_property
    def consumer(self):
        own = {"group.id": self.topic, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}
        consumer = confluent_kafka.Consumer(self.settings() | own)
        consumer.subscribe([self.topic])
        return consumer

    def produce(self, values):
        for value in values:
            self.producer.produce(self.topic, value, on_delivery=self.on_delivery)
        while self.producer.flush(0.05):
            self.raise_errors()
        self.raise_errors()
        return {"throttle_ms": self.throttle_ms}

    def consume(self, count):
        values = []
        while len(values) < count:
            message = self.consumer.poll(0.05)
            if message is not None and message.error():
                self.errors.append(message.error())
            elif message is not None:
                values.append(message.value().decode())
            self.raise_errors()
        return {"values": values, "throttle_ms": self.throttle_ms}

    def close(self):
        if self.has("producer"):
            self.producer.purge()
            self.producer.close()
        if self.has("consumer"):
            self.consumer.close()


class Token(AbstractTokenProvider):
    def __init__(self, text):
        self.text = text

    def token(self):
        return self.text


class Refusals(logging.Handler):
    """Collects refused logins. kafka-python only logs them, and tries again until its time is up."""

    def __init__(self):
        super().__init__(logging.WARNING)
        self.messages = []

    def emit(self, record):
        message = record.getMessage()
        print(message, file=sys.stderr)
        if "SaslAuthenticationFailedError" in message or "[SSL" in message:
            self.messages.append(message)

    def raise_first(self):
        if self.messages:
            raise kafka.errors.KafkaError(self.messages[0])


class KafkaPython(Client):
    refusals = Refusals()
    logging.getLogger("kafka").addHandler(refusals)

    def connect(self, constructor, *topics, **own):
        settings = {
            "bootstrap_servers": self.login["address"],
            "security_protocol": self.login["protocol"],
            "ssl_cafile": self.login["ca"],
            "ssl_certfile": self.login.get("keystore"),
            "sasl_mechanism": self.login.get("mechanism"),
            "sasl_plain_username": self.login.get("user"),
            "sasl_plain_password": self.login.get("password"),
            "sasl_oauth_token_provider": Token(self.login.get("token")),
        }
        # The constructor blocks, so it gets little time at first.
        for timeout_ms in (500, 2_000, 8_000, 32_000):
            try:
                return constructor(*topics, bootstrap_timeout_ms=timeout_ms, **settings, **own)
            except kafka.errors.KafkaTimeoutError:
                self.refusals.raise_first()
        raise TimeoutError("no broker has answered")

    @cached_property
    def producer(self):
        return self.connect(kafka.KafkaProducer, batch_size=100)

    @cached_property
    def consumer(self):
        own = {"group_id": self.topic, "auto_offset_reset": "earliest", "fetch_max_wait_ms": 100}
        consumer = self.connect(kafka.KafkaConsumer, self.topic, **own)
        # If the group forms before the library has the topic's metadata, it assigns nothing and never joins again.
        consumer.partitions_for_topic(self.topic)
        return consumer

    def produce(self, values):
        self.refusals.messages.clear()
        for acknowledgement in [self.producer.send(self.topic, value.encode()) for value in values]:
            while not acknowledgement.is_done:
                self.refusals.raise_first()
                time.sleep(0.005)
            acknowledgement.get()
        return {"throttle_ms": longest_throttle(self.producer)}

    def consume(self, count):
        self.refusals.messages.clear()
        values = []
        while len(values) < count:
            for records in self.consumer.poll(100).values():
                values += [record.value.decode() for record in records]
            self.refusals.raise_first()
        return {"values": values, "throttle_ms": longest_throttle(self.consumer)}

    def close(self):
        if self.has("producer"):
            try:
                self.producer.close(timeout=0)
            except kafka.errors.KafkaTimeoutError:
                # No public method ends a producer whose records can't be sent.
                self.producer._sender.force_close()
                self.producer._sender.join()
        if self.has("consumer"):
            self.consumer.close()


def longest_throttle(client):
    return max(0, *(group.get("throttle-time-max", 0) for group in client.metrics().values()))


def main():
    library = {"librdkafka": Librdkafka, "kafka-python": KafkaPython}[sys.argv[1]]
    clients = {}
    for line in sys.stdin:
        command, answer = json.loads(line), {}
        # Shows where a command hangs, before the test gives up.
        faulthandler.dump_traceback_later(20)
        try:
            match command["do"]:
                case "open":
                    clients[command["id"]] = library(command)
                case "produce":
                    answer = clients[command["id"]].produce(command["values"])
                case "consume":
                    answer = clients[command["id"]].consume(command["count"])
                case "close":
                    clients.pop(command["id"]).close()
        except (confluent_kafka.KafkaException, kafka.errors.KafkaError) as error:
            answer = {"error": f"{type(error).__name__}: {error}"}
        faulthandler.cancel_dump_traceback_later()
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
