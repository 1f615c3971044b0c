"""The topics, users and traffic of an imaginary shop, for pictures of the console."""

import json
import math
import random
import threading
import time
import uuid
from dataclasses import dataclass
from typing import Any

from cluster import PASSWORD, Cluster
from confluent_kafka import Consumer, KafkaException, Producer
from invoices import write_invoices
from transactions import hang_transaction, open_transaction

TICK_SECONDS = 1.0
# Name: partitions, settings, the user and client id of its producer, and its records per second.
TOPICS = {
    "orders": (6, "retention.ms=30d", "checkout", "checkout-api", 60),
    "payments": (3, "retention.ms=90d", "checkout", "payment-gateway", 35),
    "clickstream": (6, "retention.ms=1d", "web", "web-tracker", 420),
    "inventory.levels": (3, "cleanup.policy=compact", "checkout", "warehouse-sync", 20),
    "search.queries": (2, "", "web", "search-api", 90),
    "shipments": (2, "", "checkout", "warehouse-sync", 8),
    "customers": (1, "cleanup.policy=compact", "web", "account-service", 2),
    "orders.dead-letter": (1, "", "", "", 0),
}
# Name: its topics, members and protocol, and the records per second that each member can handle.
GROUPS = {
    "billing": (["orders", "payments"], 2, "consumer", 500),
    "fraud-detection": (["payments"], 1, "classic", 500),
    "analytics-ingest": (["clickstream"], 1, "consumer", 330),
    "search-indexer": (["inventory.levels", "search.queries"], 1, "classic", 500),
    "order-emails": (["orders"], 1, "consumer", 52),
}


def record(topic: str) -> tuple[str, dict[str, Any]]:
    customer, sku = f"c-{random.randrange(10_000, 99_999)}", f"SKU-{random.randrange(1000, 1200)}"
    order = f"o-{random.randrange(1 << 32):08x}"
    if topic == "orders":
        items = [{"sku": sku, "quantity": random.randint(1, 4), "price": round(random.uniform(4, 180), 2)}]
        buyer = {"id": customer, "country": random.choice(["DE", "FR", "SE", "US", "JP"])}
        state = random.choice(["placed", "placed", "paid", "shipped", "cancelled"])
        return order, {"order_id": order, "status": state, "customer": buyer, "items": items, "gift": False}
    if topic == "payments":
        return order, {"order_id": order, "amount": round(random.uniform(4, 400), 2), "currency": "EUR"}
    return customer, {"customer": customer, "sku": sku, "session": str(uuid.uuid4()), "page": f"/products/{sku}"}


@dataclass
class Member:
    consumer: Consumer
    rate: int


class Shop:
    """Produces and consumes about 100 kB/s, until it is closed."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.stopping = threading.Event()
        self.create_access()
        for name, (partitions, settings, *_) in TOPICS.items():
            cluster.post("/topic/create", topic=name, partitions=partitions, settings=settings)
        write_invoices(cluster, "invoices")
        self.producers = {
            name: Producer(cluster.client_settings(user, client_id))
            for name, (_, _, user, client_id, rate) in TOPICS.items()
            if rate
        }
        self.members = [self.join(name, index) for name, group in GROUPS.items() for index in range(group[1])]
        self.transaction = open_transaction(cluster, "refund-processor-1", "orders.dead-letter")
        hang_transaction(cluster, "shipments", 4711)
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def create_access(self) -> None:
        grants = [
            *[(user, "WRITE", "TOPIC", name) for name, (_, _, user, _, rate) in TOPICS.items() if rate],
            ("backoffice", "READ", "TOPIC", "*"),
            ("backoffice", "READ", "GROUP", "*"),
            ("intern", "DESCRIBE", "TOPIC", "orders"),
        ]
        for user in sorted({grant[0] for grant in grants}):
            self.cluster.post("/user/set", user=user, password=PASSWORD)
        for user, operation, kind, name in grants:
            self.cluster.post("/acl/create", principal=user, operation=operation, resource_type=kind, name=name)
        denial = {"permission": "DENY", "operation": "ALL", "resource_type": "TOPIC", "pattern": "PREFIXED"}
        self.cluster.post("/acl/create", principal="intern", name="payments", **denial)
        self.cluster.post("/quota/set", user="web", producer_byte_rate="20MiB")
        self.cluster.post("/quota/set", user="<default>", consumer_byte_rate="50MiB", request_percentage=200)

    def join(self, group: str, index: int) -> Member:
        topics, _, protocol, rate = GROUPS[group]
        settings = {"group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest"}
        settings |= {"auto.commit.interval.ms": "2000"}
        consumer = Consumer(self.cluster.client_settings("backoffice", f"{group}-{index + 1}") | settings)
        consumer.subscribe(topics)
        return Member(consumer, rate)

    def run(self) -> None:
        started, ticks = time.monotonic(), 0
        while not self.stopping.wait(started + (ticks := ticks + 1) * TICK_SECONDS - time.monotonic()):
            for index, (topic, producer) in enumerate(self.producers.items()):
                wave = 1 + 0.3 * math.sin(time.time() / 37 + index) + 0.15 * math.sin(time.time() / 11)
                for _ in range(round(TOPICS[topic][4] * TICK_SECONDS * wave * random.uniform(0.8, 1.2))):
                    key, value = record(topic)
                    headers = {"trace-id": uuid.uuid4().hex, "content-type": "application/json"}
                    producer.produce(topic, json.dumps(value), key, headers=[*headers.items()])
                producer.poll(0)
            for member in self.members:
                member.consumer.consume(round(member.rate * TICK_SECONDS), 0)

    def cause_refusals(self) -> None:
        intern = Producer(self.cluster.client_settings("intern", "notebook"))
        for topic in ["orders", "payments"]:
            intern.produce(topic, b"test")
        intern.flush(5)
        stale = Producer(self.cluster.client_settings("web", "cron") | {"sasl.password": "the old one"})
        try:
            stale.list_topics(timeout=1)
        except KafkaException:
            return
        raise AssertionError("a wrong password was accepted")

    def close(self) -> None:
        self.stopping.set()
        self.thread.join()
        for member in self.members:
            member.consumer.close()
