"""The ways in which the offset of a group can change its meaning, and the steps that all these cases share."""

import shutil
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from chronik_tests.cluster import Cluster
from chronik_tests.waiting import wait_until
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException, TopicPartition

from .clusters import DEFAULTS, NO_AUTOMATIC_TOPICS, SHORT_OFFSET_RETENTION, Setup, Topic
from .drivers import Client
from .groups import CLIENTS, LAST, Group, Mode

# Records in each partition between `Case.prepare` and the last one.
RECORDS = 20
# Longer than the clients' intervals of heartbeats and commits.
PAUSE_SECONDS = 8

# Takes the position of the groups, and the offset from which the log is new. Returns the number of new records.
type Amount = Callable[[int, int], int]
AMOUNTS: dict[str, Amount] = {
    "fewer": lambda position, end: (position - end) // 2,
    "as_many": lambda position, end: position - end,
    "more": lambda position, end: position - end + RECORDS,
}


@dataclass(frozen=True)
class Case:
    name: str
    setup: Setup
    # Returns the values that it has written and that must exist.
    change: Callable[[Topic], list[str]]
    create: Callable[[Topic], None] = Topic.create
    # When the groups have joined, some records before the change.
    prepare: Callable[[Topic], None] = lambda _: None
    # When the groups have read everything. Fails if they did not meet what the case is about.
    check: Callable[[Topic], None] = lambda _: None
    modes: tuple[Mode, ...] = (Mode.RUNNING, Mode.BUSY, Mode.RESTARTED, Mode.STOPPED)
    partitions: int = 1
    changes_topic_id: bool = False

    def groups(self) -> list[tuple[Mode, Client]]:
        def exists(mode: Mode, client: Client) -> bool:
            has_reset_policy = client.library in ("java", "librdkafka") and client.protocol != "share"
            return has_reset_policy or mode != Mode.NEVER_RESETS

        return [(mode, client) for mode in self.modes for client in CLIENTS if exists(mode, client)]


def recreate(amount: Amount, pause_seconds: int, topic: Topic) -> list[str]:
    position = topic.describe().end_offset
    topic.delete()
    # The time without a topic is the input of the case.
    ends_at = time.monotonic() + pause_seconds
    wait_until("the pause is over", lambda: time.monotonic() >= ends_at)
    topic.create()
    return topic.write(amount(position, 0))


def restore(amount: Amount, topic: Topic) -> list[str]:
    position = topic.describe().end_offset
    topic.delete()
    topic.restore()
    return write_after_loss(amount, topic, position)


def write_after_loss(amount: Amount, topic: Topic, position: int) -> list[str]:
    end = topic.describe().end_offset
    assert 0 < end < position
    return topic.write(amount(position, end))


def create_on_two_nodes(topic: Topic) -> None:
    topic.create([1, 2], {"min.insync.replicas": "1"})
    # So the node coordinates no group when it stops. KafkaJS would wait a minute for it.
    topic.administer("cluster", "maintenance", "begin", "2")


def stop_follower(topic: Topic) -> None:
    topic.cluster.control("stop", 2)
    topic.administer("cluster", "maintenance", "end", "2")
    wait_until("the leader is alone in the ISR", lambda: topic.describe().isr == [1])


def elect_follower(amount: Amount, topic: Topic) -> list[str]:
    position = topic.describe().end_offset
    topic.cluster.control("kill", 1)
    topic.cluster.control("start", 2)
    wait_until("the partition has no leader", lambda: topic.describe().leader is None)
    topic.administer("cluster", "elect", "--unclean", f"{topic.name}:0")
    wait_until("the follower leads", lambda: topic.describe().leader == 2)
    written = write_after_loss(amount, topic, position)
    topic.cluster.control("start", 1)
    return written


def write_unread_records(topic: Topic) -> None:
    # The first write answers the fetch that a busy consumer has under way.
    topic.write(1)
    topic.write(RECORDS)


def delete_unread_records(topic: Topic) -> list[str]:
    write_unread_records(topic)
    written = topic.write(RECORDS)
    start = topic.describe().end_offset - RECORDS
    for partition in range(topic.partitions):
        # The first partition has one more record: the last one.
        topic.command(
            "topic", "delete-records", f"{topic.name}:{partition}", f"--before-offset={start - bool(partition)}"
        )
    assert sorted(topic.values()) == sorted(written)
    return written


def expire_unread_records(topic: Topic) -> list[str]:
    write_unread_records(topic)
    end = topic.describe().end_offset
    topic.command("topic", "config", topic.name, "--set", "retention.ms=1000")
    wait_until("all records have expired", lambda: topic.describe().start_offset == end)
    topic.command("topic", "config", topic.name, "--unset", "retention.ms")
    return topic.write(RECORDS)


def outlast_offset_retention(topic: Topic) -> list[str]:
    written = topic.write(RECORDS)
    # This group commits after all others, and has nothing left to read.
    witness = ConsumerGroupTopicPartitions("witness", [TopicPartition(topic.name, 0, topic.describe().end_offset)])
    topic.cluster.admin.alter_consumer_group_offsets([witness])["witness"].result()
    assert topic.cluster.offsets("witness")
    wait_until("the offset of a later group has expired", lambda: not topic.cluster.offsets("witness"), 1)
    return written


def find_coordinator(cluster: Cluster, group: str) -> int | None:
    try:
        return int(cluster.admin.describe_consumer_groups([group])[group].result().coordinator.id)
    except KafkaException as error:
        # The first request creates the topic of the offsets.
        if "COORDINATOR" not in error.args[0].name():
            raise
        return None


def create_with_slow_copies(topic: Topic) -> None:
    # KafkaJS looks for the new leader as soon as it loses its coordinator.
    group = f"{topic.name}.{Mode.BUSY}.{Client('kafkajs')}"
    coordinator = wait_until("the group has a coordinator", partial(find_coordinator, topic.cluster, group))
    topic.create(
        sorted([1, 2, 3], key=lambda node: node == coordinator), {"leader.replication.throttled.replicas": "*"}
    )
    topic.command("broker", "config", "--set", "leader.replication.throttled.rate=1024")
    # More than a leader sends at once.
    topic.write(16, size=500_000)


def erase_leader(topic: Topic) -> list[str]:
    leader = topic.describe().leader
    topic.cluster.control("kill", leader)
    wait_until("another node leads", lambda: topic.describe().leader not in (leader, None))
    written = topic.write(RECORDS)
    shutil.rmtree(topic.cluster.folder / f"{leader}/data")
    topic.cluster.control("start", leader)
    copy = topic.cluster.folder / f"{leader}/data/wal/{topic.name}/0"
    wait_until("the node has begun to copy", lambda: any(it.stat().st_size for it in copy.glob("*.log")))
    return written


def check_still_copying(topic: Topic) -> None:
    assert len(topic.describe().isr) == 2


def cases() -> list[Case]:
    new_id = partial(Case, changes_topic_id=True)
    behind = (Mode.BUSY, Mode.RESTARTED, Mode.STOPPED, Mode.NEVER_RESETS)
    table = []
    for name, amount in AMOUNTS.items():
        table += [
            new_id(f"recreated_at_once_{name}", DEFAULTS, partial(recreate, amount, 0)),
            new_id(f"recreated_later_{name}", NO_AUTOMATIC_TOPICS, partial(recreate, amount, PAUSE_SECONDS)),
            new_id(f"restored_{name}", NO_AUTOMATIC_TOPICS, partial(restore, amount), prepare=Topic.back_up),
        ]
    for name in ("fewer", "more"):
        change = partial(elect_follower, AMOUNTS[name])
        table.append(Case(f"truncated_{name}", Setup(f"truncated-{name}"), change, create_on_two_nodes, stop_follower))
    return table + [
        new_id("recreated_by_clients", DEFAULTS, partial(recreate, AMOUNTS["more"], PAUSE_SECONDS)),
        new_id("recreated_partitions", NO_AUTOMATIC_TOPICS, partial(recreate, AMOUNTS["fewer"], 0), partitions=3),
        Case("records_deleted", DEFAULTS, delete_unread_records, modes=behind, partitions=2),
        Case("records_expired", NO_AUTOMATIC_TOPICS, expire_unread_records, modes=behind),
        Case("offsets_expired", SHORT_OFFSET_RETENTION, outlast_offset_retention, modes=(Mode.STOPPED,)),
        Case(
            "leader_erased",
            Setup("leader-erased"),
            erase_leader,
            create_with_slow_copies,
            check=check_still_copying,
            modes=(Mode.RUNNING, Mode.BUSY),
        ),
    ]


def run(case: Case, topic: Topic, groups: list[Group]) -> list[Future[None]]:
    """Takes all groups through the case at the same time. Returns the outcome of each."""
    case.create(topic)
    try:
        # Java's consumers start slowly, and on a busy machine hardly at all beside the threads of running ones.
        join(topic, [it for it in groups if it.client.library == "java"])
        join(topic, [it for it in groups if it.client.library != "java"])
        # A new group begins at the end, so it need not read these.
        earlier = set(topic.values())
        case.prepare(topic)
        read_up_to_the_last_record(topic, groups)
        stop([it for it in groups if it.mode in (Mode.STOPPED, Mode.NEVER_RESETS)])

        written = case.change(topic)
        existing = [value for value in topic.values() if value not in earlier]
        assert written and set(written) <= set(existing)
        with ThreadPoolExecutor(len(groups)) as threads:
            outcomes = [threads.submit(recover, case, group, existing) for group in groups]
        case.check(topic)
        return outcomes
    finally:
        for group in groups:
            group.ask_to_stop()


def join(topic: Topic, groups: list[Group]) -> None:
    def has_positions(group: Group) -> bool:
        if len({value.split("-")[0] for value in group.values()}) == topic.partitions:
            return True
        topic.write(1)
        return False

    for group in groups:
        group.start(**({"busy_with": LAST} if group.mode in (Mode.BUSY, Mode.RESTARTED) else {}))
    for group in groups:
        group.member.wait_until("has read from each partition", partial(has_positions, group), interval_seconds=1)


def read_up_to_the_last_record(topic: Topic, groups: list[Group]) -> None:
    written = topic.write(RECORDS)
    for group in groups:
        group.wait_for_records(written)
    topic.write_values([LAST])
    for group in groups:
        group.wait_for_records([LAST])


def stop(groups: list[Group]) -> None:
    for group in groups:
        group.ask_to_stop()
    for group in groups:
        group.stop()


def recover(case: Case, group: Group, existing: list[str]) -> None:
    match group.mode:
        case Mode.NEVER_RESETS:
            group.start(never_resets=True)
            group.wait_for_error("OffsetOutOfRangeException|_AUTO_OFFSET_RESET")
            assert not group.member.texts("record")
            return
        case Mode.RESTARTED | Mode.STOPPED:
            group.restart()
        case Mode.RUNNING | Mode.BUSY:
            group.member.send("resume")
            # It never accepts a new id for a topic that it knows.
            if case.changes_topic_id and group.client.library == "franz-go":
                group.wait_for_error("UNKNOWN_TOPIC_ID")
                group.restart()
    group.wait_for_records(existing)
