"""The clusters on which the cases run, and what an administrator does to a topic there."""

import itertools
import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from chronik_tests.cluster import Cluster
from chronik_tests.command import chronik
from chronik_tests.side import GRPC_OFFSET, PORT
from chronik_tests.waiting import PATIENCE, wait_until
from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.cimpl import NewTopic


@dataclass(frozen=True)
class Setup:
    """Cases with the same setup share a cluster. It has a store for backups, and these other settings."""

    name: str
    nodes: int = 3
    settings: tuple[str, ...] = ()

    def start(self, folder: Path, number: int) -> Cluster:
        cluster = Cluster(folder / self.name, PORT + 100 * number, self.nodes)
        (store := cluster.folder / "store").mkdir(parents=True)
        cluster.up([f"chronik.remote.url=file://{store}", *self.settings])
        # Threads that used it first at the same time would each create one, and drop the other's with its requests.
        cluster.admin.list_topics(timeout=PATIENCE)
        return cluster


DEFAULTS = Setup("defaults")
# Otherwise Java's consumer and KafkaJS create a deleted topic again at once.
NO_AUTOMATIC_TOPICS = Setup(
    "no-automatic-topics", 1, ("auto.create.topics.enable=false", "log.retention.check.interval.ms=1000")
)
SHORT_OFFSET_RETENTION = Setup(
    "short-offset-retention", 1, ("offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000")
)


class Topic:
    def __init__(self, cluster: Cluster, name: str, partitions: int = 1) -> None:
        self.cluster, self.name, self.partitions = cluster, name, partitions
        self.numbers = itertools.count()
        self.backup = ""

    def command(self, *arguments: str, stdin: str = "") -> str:
        return chronik(*arguments, "--bootstrap", self.cluster.bootstrap, stdin=stdin, timeout=PATIENCE)

    def administer(self, *arguments: str) -> str:
        nodes = ",".join(self.cluster.address(node, GRPC_OFFSET) for node in range(1, self.cluster.nodes + 1))
        return chronik(*arguments, "--admin", nodes, timeout=PATIENCE)

    def create(self, replicas: list[int] | None = None, config: dict[str, str] | None = None) -> None:
        placement: dict[str, Any] = {"replica_assignment": [replicas] * self.partitions} if replicas else {}
        request = NewTopic(self.name, self.partitions, config=config or {}, **placement)
        try:
            self.cluster.admin.create_topics([request])[self.name].result()
        except KafkaException as error:
            # A client may have been quicker, and has then got the same topic.
            if error.args[0].code() != KafkaError.TOPIC_ALREADY_EXISTS or replicas or config or self.partitions > 1:
                raise

    def delete(self) -> None:
        self.cluster.admin.delete_topics([self.name])[self.name].result()

    def write(self, count: int, size: int = 0) -> list[str]:
        """Writes so many records to each partition, and returns their values. No value is used twice."""
        written = []
        for partition in range(self.partitions):
            values = [f"{partition}-{next(self.numbers)}".ljust(size, ".") for _ in range(count)]
            self.write_values(values, partition)
            written += values
        return written

    def write_values(self, values: list[str], partition: int = 0) -> None:
        self.command("produce", self.name, "--partition", str(partition), stdin="\n".join(values))

    def values(self) -> list[str]:
        """Of the records that exist."""
        return [value for _, value in self.cluster.read(self.name)]

    def describe(self) -> Partition:
        """Its first partition."""
        described = json.loads(self.command("topic", "describe", self.name, "--output", "json"))["partitions"][0]
        return Partition(*(described[name] for name in ("leader", "isr", "start_offset", "end_offset")))

    def move_leader(self, replicas: list[int]) -> None:
        """To the first of the replicas, which the first partition must already have."""
        plan = self.cluster.folder / f"{self.name}.json"
        plan.write_text(json.dumps({"partitions": [{"topic": self.name, "partition": 0, "replicas": replicas}]}))
        self.administer("cluster", "reassign", "start", str(plan))
        # A restored partition begins with its leader alone in the ISR.
        wait_until(f"node {replicas[0]} is in sync", lambda: replicas[0] in self.describe().isr)
        self.administer("cluster", "elect", f"{self.name}:0")
        wait_until(f"node {replicas[0]} leads", lambda: self.describe().leader == replicas[0])

    def back_up(self) -> None:
        self.backup = json.loads(self.administer("backup", "now", "--output", "json"))["name"]

    def restore(self) -> None:
        self.administer("backup", "restore", self.name, "--backup", self.backup)


@dataclass(frozen=True)
class Partition:
    leader: int | None
    isr: list[int]
    start_offset: int
    end_offset: int
