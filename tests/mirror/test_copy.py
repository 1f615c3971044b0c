"""The copy of an Apache Kafka cluster is identical, whatever happens on either side."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from chronik_tests.waiting import PATIENCE, wait_until
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AclBinding

from clusters import TOOL, Chronik, Kafka, ZooKeeperKafka, compare

RECORDS = int(os.environ.get("RECORDS", "1000000"))
KILLS = int(os.environ.get("KILLS", "20"))
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
TOPICS = [*CODECS, "compacted", "transactions"]
QUICK_FAILOVER = ["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500", "log.cleaner.backoff.ms=1000"]
# So that the leaders stay where they are during the comparison.
STEADY_LEADERS = "auto.leader.rebalance.enable=false"


def create_topics(kafka):
    for topic in [*CODECS, "transactions"]:
        kafka.create_topic(topic)
    kafka.create_topic("compacted", cleanup_policy="compact", segment_ms=1000, min_cleanable_dirty_ratio=0.01)


def load(kafka, records, seconds):
    subprocess.run([TOOL, "load", kafka.bootstrap, str(records), str(seconds)], check=True)


def kill_a_leader(cluster, round_number):
    partitions = cluster.wait_until_in_sync()
    leader = partitions[round_number * 7 % len(partitions)].leader
    cluster.control("kill", leader)
    wait_until("it leads nothing", lambda: (now := cluster.partitions()) and all(it.leader != leader for it in now))
    cluster.control("start", leader)


def check_summaries(summaries, records):
    print(summaries)
    assert sum(summaries[codec]["records"] for codec in CODECS) >= records
    assert all(str(number) in summaries[codec]["codecs"] for number, codec in enumerate(CODECS))
    transactions = summaries["transactions"]
    assert transactions["markers"] > 0 and 0 < transactions["committed"] < transactions["records"]


@pytest.mark.parametrize("version", ["4.4.0", "3.9.1"])
def test_the_logs_are_identical_after_leaders_were_killed_on_both_sides(version, started, tmp_path):
    kafka = started(Kafka(tmp_path / "kafka", 3, [*QUICK_FAILOVER, STEADY_LEADERS], version))
    chronik = started(Chronik(tmp_path / "chronik", kafka))
    create_topics(kafka)
    # The mirror begins with a log that has gaps.
    load(kafka, 10_000, 4)
    chronik.mirror("create", "--topics", ".*", "--wait")

    with ThreadPoolExecutor(3) as pool:
        for number in range(KILLS):
            loading = pool.submit(load, kafka, RECORDS // KILLS, 8)
            kills = [pool.submit(kill_a_leader, cluster, number) for cluster in (kafka, chronik)]
            for task in [*kills, loading]:
                task.result()
    kafka.wait_until_in_sync()
    chronik.wait_until_in_sync()

    chronik.mirror("promote", "--all", "--yes")
    summaries = compare(kafka, chronik, TOPICS)
    check_summaries(summaries, RECORDS)
    assert summaries["compacted"]["gaps"] > 0
    assert all(it["has_same_id"] and len(it["epochs"]) > 1 for it in summaries.values())


@pytest.mark.parametrize("version", ["2.1.1", "2.8.2"])
def test_a_release_with_zookeeper_is_moved_with_its_groups(version, started, tmp_path):
    kafka = started(ZooKeeperKafka(tmp_path / "kafka", version))
    create_topics(kafka)
    load(kafka, 10_000, 2)
    consumer = Consumer({"bootstrap.servers": kafka.bootstrap, "group.id": "readers"})
    consumer.commit(offsets=[TopicPartition("gzip", 1, 17)], asynchronous=False)
    consumer.close()
    chronik = started(Chronik(tmp_path / "chronik", kafka))

    everything = ["--topics", ".*", "--groups", ".*"]
    assert "old clients" in chronik.mirror("check", *everything)
    chronik.mirror("create", *everything, "--wait")
    load(kafka, 10_000, 2)
    chronik.mirror("promote", "--all", "--yes")

    check_summaries(compare(kafka, chronik, TOPICS), 20_000)
    assert chronik.offsets("readers") == {("gzip", 1): 17}


def test_promote_refuses_and_names_what_would_be_lost(started, run, tmp_path):
    kafka = started(Kafka(tmp_path / "kafka"))
    chronik = started(Chronik(tmp_path / "chronik", kafka))
    for topic in ["live", "unfinished", "replaced"]:
        kafka.create_topic(topic, 1)
    writer = run(TOOL, "produce", kafka.bootstrap, "live", "writer", 20)
    settings = {"transactional.id": "payments", "transaction.timeout.ms": 600_000, "log_level": 0}
    producer = Producer({"bootstrap.servers": kafka.bootstrap, **settings})
    producer.init_transactions(PATIENCE)
    producer.begin_transaction()
    producer.produce("replaced", "the only copy")
    producer.commit_transaction(PATIENCE)
    producer.begin_transaction()
    producer.produce("unfinished", "open")
    producer.flush()
    chronik.mirror("create", "--topics", ".*", "--wait")
    kafka.admin.delete_topics(["replaced"])["replaced"].result()
    kafka.create_topic("replaced", 1)

    def refusal(topic):
        return chronik.mirror("promote", "--topic", topic, "--timeout", "8s", "--yes", succeeds=False)

    assert "live-0" in refusal("live")
    text = refusal("unfinished")
    assert "unfinished-0" in text and "payments" in text
    assert "topic replaced: the topic was re-created" in refusal("replaced")
    assert chronik.read("replaced") == [("", "the only copy")]

    writer.stop()
    producer.commit_transaction(PATIENCE)
    chronik.mirror("promote", "--topic", "live", "--topic", "unfinished", "--yes")
    compare(kafka, chronik, ["live", "unfinished"])


def test_check_does_without_the_right_to_describe_the_cluster(started, tmp_path):
    authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    kafka = started(Kafka(tmp_path / "kafka", settings=[authorizer, "allow.everyone.if.no.acl.found=true"]))
    kafka.create_topic("orders")
    for operation, permission in [("all", "allow"), ("describe", "deny")]:
        acl = AclBinding("broker", "kafka-cluster", "literal", "User:ANONYMOUS", "*", operation, permission)
        kafka.admin.create_acls([acl])[acl].result()
    chronik = started(Chronik(tmp_path / "chronik", kafka, 1))

    assert "--acls=false" in chronik.mirror("check", "--topics", ".*", succeeds=False)
    assert "SCRAM users" in chronik.mirror("check", "--topics", ".*", "--acls=false")
