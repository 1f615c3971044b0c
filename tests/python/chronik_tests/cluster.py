"""A cluster whose topics a test creates and reads with librdkafka."""

import functools

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaException,
    Message,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient
from confluent_kafka.admin._metadata import PartitionMetadata
from confluent_kafka.cimpl import NewTopic

from .side import SideCluster
from .waiting import PATIENCE, wait_until


class Cluster(SideCluster):
    @functools.cached_property
    def admin(self) -> AdminClient:
        return AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})

    def create_topic(self, name: str, partitions: int = 3, **settings: object) -> None:
        config = {key.replace("_", "."): str(value) for key, value in settings.items()}
        self.admin.create_topics([NewTopic(name, partitions, self.nodes, config=config)])[name].result()

    def partitions(self) -> list[PartitionMetadata]:
        """Of all topics but the internal ones. Empty if no broker answers."""
        try:
            topics = self.admin.list_topics(timeout=5).topics
        except KafkaException:
            return []
        return [it for name in sorted(topics) if name[0] != "_" for it in topics[name].partitions.values()]

    def wait_until_in_sync(self) -> list[PartitionMetadata]:
        def in_sync() -> list[PartitionMetadata]:
            partitions = self.partitions()
            return partitions if all(len(it.isrs) == self.nodes and it.leader > 0 for it in partitions) else []

        return wait_until("all replicas are in sync", in_sync)

    def offsets(self, group: str) -> dict[tuple[str, int], int]:
        """The committed offsets of a group, by topic and partition."""
        found = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result()
        return {(it.topic, it.partition): it.offset for it in found.topic_partitions}

    def read(self, topic: str) -> list[tuple[str, str]]:
        """The committed records of a topic, as pairs of key and value."""
        records = []
        for message in self.messages(topic):
            value = message.value()
            assert value is not None, f"{topic} has a tombstone at offset {message.offset()}"
            records.append(((message.key() or b"").decode(), value.decode()))
        return records

    def messages(self, topic: str) -> list[Message]:
        settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer({"bootstrap.servers": self.bootstrap, **settings})
        unread = set(consumer.list_topics(topic, PATIENCE).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in unread])
        records = []
        while unread:
            message = consumer.poll(PATIENCE)
            assert message is not None, f"{topic} has no end"
            if error := message.error():
                assert error.name() == "_PARTITION_EOF", error
                unread -= {message.partition()}
            else:
                records.append(message)
        consumer.close()
        return records
