#!/usr/bin/env python3
"""Measures the CPU time of copying records out of Apache Kafka: a mirror, and MirrorMaker 2 with its destination.

Each destination is one node. In each round, both take turns copying a topic while it is written as fast as possible.
Before that, MirrorMaker copies until it is warm, and the first round is not counted.

Needs a release build (CHRONIK_BIN), Go, a JDK, Maven, and disk space of 5 GB plus 25 times MEBIBYTES. Variables:
MEBIBYTES (256) for each round; ROUNDS (5); WARMUP_SECONDS (360) at most; PORT (19092) is the first of 300 ports.
"""

import contextlib
import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from harness import KAFKA, PORT, Cluster, chronik, cluster, record, run, spread, tool, wait_until

SOURCE, OTHER_KAFKA = f"127.0.0.1:{PORT}", f"127.0.0.1:{PORT + 100}"
ADMIN = f"127.0.0.1:{PORT + 260}"
ROUNDS = int(os.environ.get("ROUNDS", "5"))
MEBIBYTES = int(os.environ.get("MEBIBYTES", "256"))
WARMUP_SECONDS = os.environ.get("WARMUP_SECONDS", "360")
VALUE_BYTES = 1024
RECORDS = MEBIBYTES * (1 << 20) // VALUE_BYTES
# Tuned for throughput, and without the connectors for heartbeats and group offsets.
MIRROR_MAKER = f"""clusters=old,new
old.bootstrap.servers={SOURCE}
new.bootstrap.servers={OTHER_KAFKA}
old->new.enabled=true
old->new.topics=for-mirror-maker
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
emit.heartbeats.enabled=false
emit.checkpoints.enabled=false
sync.topic.acls.enabled=false
new.producer.batch.size=262144
new.producer.linger.ms=20
replication.factor=1
checkpoints.topic.replication.factor=1
heartbeats.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
"""


@dataclass
class Copier:
    name: str
    side: str
    topic: str
    destination: str
    pids: list[int]

    def cpu_seconds(self) -> float:
        stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in self.pids)
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def copied(self) -> int:
        with contextlib.suppress(subprocess.CalledProcessError):  # The topic is not there yet.
            return record_count(self.destination, self.topic)
        return 0

    def wait_until_copied(self, records: int) -> None:
        wait_until(f"{self.name} to copy {records} records", lambda: self.copied() >= records, interval_seconds=0.5)

    def warm_up(self) -> None:
        load = f"produce --brokers {SOURCE} --topic {self.topic} --size {VALUE_BYTES} --rate 6000 --seconds 10"
        flags = ["-warm-pids", ",".join(map(str, self.pids)), "-jit-seconds", WARMUP_SECONDS]
        run(tool("compare"), *flags, tool("bench"), *load.split())
        self.wait_until_copied(record_count(SOURCE, self.topic))

    def measure(self, source: Cluster) -> float:
        """MiB for each CPU-second."""
        goal, before = self.copied() + RECORDS, self.cpu_seconds()
        produce(source, self.topic)
        self.wait_until_copied(goal)
        return MEBIBYTES / (self.cpu_seconds() - before)


def record_count(bootstrap: str, topic: str) -> int:
    description = json.loads(chronik("--bootstrap", bootstrap, "topic", "describe", topic, "--output=json"))
    return sum(partition["end_offset"] or 0 for partition in description["partitions"])


def produce(source: Cluster, topic: str) -> None:
    source.load(f"produce --topic {topic} --size {VALUE_BYTES} --count {RECORDS} --linger-ms 5")


@contextlib.contextmanager
def mirror_maker(folder: Path) -> Iterator[int]:
    (folder / "mirror-maker.conf").write_text(MIRROR_MAKER)
    command = [str(KAFKA), "mirror-maker", str(folder / "mirror-maker.conf"), "--clusters", "new"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process.pid
        finally:
            process.kill()


def main() -> None:
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (folder / "old.properties").write_text(f"bootstrap.servers={SOURCE}\n")
        source = stack.enter_context(cluster(side=KAFKA))
        kafka = stack.enter_context(cluster(side=KAFKA, port=PORT + 100))
        node = stack.enter_context(cluster(f"chronik.mirror.config.dir={folder}", port=PORT + 200))
        for topic in ["for-chronik", "for-mirror-maker"]:
            produce(source, topic)
        chronik("mirror", "create", "old", "--topics", "for-chronik", "--admin", ADMIN)
        mirror_maker_pid = stack.enter_context(mirror_maker(folder))
        copiers = [
            Copier("Chronik", "chronik", "for-chronik", node.bootstrap, node.pids),
            Copier("MirrorMaker 2", "kafka", "for-mirror-maker", kafka.bootstrap, [*kafka.pids, mirror_maker_pid]),
        ]
        for copier in copiers:
            copier.wait_until_copied(RECORDS)
            if copier.side == "kafka":
                copier.warm_up()
        rounds = [[copier.measure(source) for copier in copiers] for _ in range(ROUNDS + 1)][1:]
    for copier, rates in zip(copiers, zip(*rounds, strict=True), strict=True):
        print(f"{copier.name}: {spread(rates, 1)} MiB for each CPU-second")
        record("copy", "MiB/CPU-second", *rates, side=copier.side)
    print(f"ratio: {spread([ours / theirs for ours, theirs in rounds], 1)}")


if __name__ == "__main__":
    main()
