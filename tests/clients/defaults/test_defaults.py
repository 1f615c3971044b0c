"""The tests of consumers come last, because their cases run in the background meanwhile."""

import os
from concurrent.futures import Future

import pytest
from chronik_tests.waiting import wait_until
from confluent_kafka.cimpl import NewPartitions, NewTopic

from .cases import Case, cases
from .clusters import DEFAULTS, Topic
from .conftest import Outcomes, Processes
from .drivers import DEADLINE_SECONDS, LIBRARIES, Application, Client
from .groups import Mode

QUICK_CASES = ("recreated_at_once_more", "recreated_later_fewer", "restored_fewer", "records_deleted", "leader_erased")
CASES = [it for it in cases() if it.name in QUICK_CASES or os.environ.get("CHRONIK_LONG") == "1"]


def test_librdkafka_changes_topics_with_an_operation_timeout_of_zero(processes: Processes) -> None:
    admin, name = processes.cluster(DEFAULTS).admin, "no_timeout"

    def wait_for_partitions(count: int) -> None:
        def has_them() -> bool:
            topic = admin.list_topics(timeout=DEADLINE_SECONDS).topics.get(name)
            return len(topic.partitions if topic else ()) == count

        wait_until(f"the topic has {count} partitions", has_them, seconds=DEADLINE_SECONDS)

    admin.create_topics([NewTopic(name, 1)], operation_timeout=0)[name].result()
    wait_for_partitions(1)
    admin.create_partitions([NewPartitions(name, 2)], operation_timeout=0)[name].result()
    wait_for_partitions(2)
    admin.delete_topics([name], operation_timeout=0)[name].result()
    wait_for_partitions(0)


def send(producer: Application, topic: Topic, value: str) -> None:
    producer.send("produce", bootstrap=topic.cluster.bootstrap, topic=topic.name, value=value)


def produce(producer: Application, topic: Topic, value: str) -> None:
    send(producer, topic, value)
    producer.wait_until(f"has written {value}", lambda: value in producer.texts("acknowledged"))


@pytest.mark.parametrize("library", LIBRARIES)
@pytest.mark.parametrize("change", ["recreated", "restored"])
def test_a_producer_goes_on_after_elections_and_a_new_topic(processes: Processes, change: str, library: str) -> None:
    topic = Topic(processes.cluster(DEFAULTS), f"producer_{change}_{library}")
    driver = processes.driver(library)
    producer = driver.new_application(topic.name)
    topic.create([1, 2, 3])
    produce(producer, topic, "first")
    if change == "restored":
        topic.back_up()
    for replicas in ([2, 3, 1], [1, 2, 3], [3, 1, 2]):
        topic.move_leader(replicas)
    # It learns the highest leader epoch.
    produce(producer, topic, "elected")

    topic.delete()
    if change == "restored":
        topic.restore()
    else:
        topic.create([1, 2, 3])
    # A producer that asks the old leader needs no metadata.
    if topic.describe().leader == 3:
        topic.move_leader([1, 2, 3])

    if library == "franz-go":
        # It never accepts a new id for a topic that it knows.
        send(producer, topic, "refused")
        producer.wait_until("has failed", lambda: any("UNKNOWN_TOPIC_ID" in it for it in producer.texts("error")))
        producer = driver.new_application(topic.name)
    for value in ("next", "another"):
        produce(producer, topic, value)
    assert topic.values() == ["first"] * (change == "restored") + ["next", "another"]


@pytest.mark.parametrize(
    ("case", "mode", "client"),
    [pytest.param(it, mode, client, id=f"{it.name}-{mode}-{client}") for it in CASES for mode, client in it.groups()],
)
def test_a_group_misses_no_record(
    outcomes: dict[Case, Future[Outcomes]], case: Case, mode: Mode, client: Client
) -> None:
    outcomes[case].result()[mode, client].result()
