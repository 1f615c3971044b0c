#!/usr/bin/env python3
"""Ends the node of a group's coordinator while librdkafka's transactional producers send offsets of that group. Prints
how many producers hang, and the longest pause of the others. Fails if one hangs.

    librdkafka-failover.py [KILL|TERM|STOP]   the signal; after STOP the node is silent, as if its machine had vanished

Needs a release build (CHRONIK_BIN) and confluent-kafka (tests/clients/requirements.txt). Variables: PRODUCERS (8);
ROUNDS (3), each with a new cluster of three nodes; WAIT_SECONDS (20, after STOP 90) until a producer counts as
hanging; PORT (19092) is the first of 100 ports.
"""

import multiprocessing
import os
import signal
import sys
import time
from collections.abc import Callable
from multiprocessing.synchronize import Event
from typing import Any

import confluent_kafka
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from harness import Cluster, cluster

SIGNAL = signal.Signals["SIG" + (sys.argv[1] if sys.argv[1:] else "KILL")]
PRODUCERS = int(os.environ.get("PRODUCERS", "8"))
ROUNDS = int(os.environ.get("ROUNDS", "3"))
WAIT_SECONDS = float(os.environ.get("WAIT_SECONDS", "90" if SIGNAL == signal.SIGSTOP else "20"))
NAME = "failover"
PARTITIONS = 3
PROCESSES = multiprocessing.get_context("spawn")


def retry(call: Callable[[], None]) -> None:
    while True:
        try:
            return call()
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


def produce(config: dict[str, Any], index: int, ended_at: Any, has_committed: Event, pauses: Any) -> None:
    """Commits transactions until one has begun after the node's end. Stores the time from that end to its commit."""
    # With the defaults, the transaction would time out as soon as a request to a silent node does.
    producer = Producer({**config, "transactional.id": f"{NAME}-{index}", "socket.timeout.ms": 15_000})
    group = Consumer({**config, "group.id": NAME}).consumer_group_metadata()
    producer.init_transactions(60)
    while True:
        end = ended_at.value
        producer.begin_transaction()
        try:
            for partition in range(PARTITIONS):
                producer.produce(NAME, b"value", partition=partition)
            # For a partition that the ended node has led, the producer asks for metadata meanwhile.
            producer.flush()
            retry(lambda: producer.send_offsets_to_transaction([TopicPartition(NAME, 0, 1)], group, 10))
            retry(lambda: producer.commit_transaction(10))
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            retry(lambda: producer.abort_transaction(10))
            continue
        has_committed.set()
        if end:
            pauses[index] = time.monotonic() - end
            return
        time.sleep(0.1)


def run_round(nodes: Cluster) -> list[float]:
    """Returns the pause of each producer, or 0 if it hangs."""
    config: dict[str, Any] = {"bootstrap.servers": nodes.bootstrap, "log_level": 0}
    admin = AdminClient(config)
    admin.create_topics([NewTopic(NAME, PARTITIONS, 3)])[NAME].result()
    ended_at, pauses = PROCESSES.Value("d"), PROCESSES.Array("d", PRODUCERS)
    commits = [PROCESSES.Event() for _ in range(PRODUCERS)]
    producers = [
        PROCESSES.Process(target=produce, args=(config, index, ended_at, commits[index], pauses), daemon=True)
        for index in range(PRODUCERS)
    ]
    try:
        for producer in producers:
            producer.start()
        assert all(commit.wait(120) for commit in commits), "a producer has not committed"
        coordinator = admin.describe_consumer_groups([NAME])[NAME].result().coordinator.id
        os.kill(nodes.pids[coordinator - 1], SIGNAL)
        ended_at.value = time.monotonic()
        for producer in producers:
            producer.join(max(0, ended_at.value + WAIT_SECONDS - time.monotonic()))
            assert not producer.exitcode, "a producer has failed"
        return list(pauses[:])
    finally:
        for producer in producers:
            producer.kill()


def main() -> None:
    pauses = []
    for _ in range(ROUNDS):
        with cluster(nodes=3) as nodes:
            pauses += run_round(nodes)
    hanging = pauses.count(0)
    print(
        f"librdkafka {confluent_kafka.libversion()[0]}, {SIGNAL.name}: {hanging} of {len(pauses)} producers hang after "
        f"{WAIT_SECONDS:.0f} s; longest pause of the others {max(pauses):.1f} s"
    )
    sys.exit(hanging > 0)


if __name__ == "__main__":
    main()
