#!/usr/bin/env python3
"""Measures the CPU time of copying records out of Apache Kafka: a mirror, and MirrorMaker 2 with its destination.

Each destination is one node. In each round, both take turns copying a topic while it is written as fast as possible.
The first round of each warms up the JVMs, and is not counted.

Needs a release build (CHRONIK_BIN), Go, a JDK, Maven, and about 25 times MEBIBYTES of disk. Variables: MEBIBYTES (256)
for each round; ROUNDS (5); PORT (19092) is the first of 300 ports.
"""

import contextlib
import json
import os
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", HERE / "../../target"))
BINARY = os.environ.get("CHRONIK_BIN", str(TARGET / "release/chronik"))
KAFKA = str(HERE / "peer/kafka")
PORT = int(os.environ.get("PORT", "19092"))
SOURCE, OTHER_KAFKA, CHRONIK = (f"127.0.0.1:{PORT + offset}" for offset in (0, 100, 200))
ADMIN = f"127.0.0.1:{PORT + 260}"
ROUNDS = int(os.environ.get("ROUNDS", "5"))
MEBIBYTES = int(os.environ.get("MEBIBYTES", "256"))
VALUE_BYTES = 1024
RECORDS = MEBIBYTES * (1 << 20) // VALUE_BYTES
# In seconds. Only something that hangs takes so long.
PATIENCE = 300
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
    topic: str
    destination: str
    pids: list[int]

    def cpu_seconds(self) -> float:
        stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in self.pids)
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def copied(self) -> int:
        with contextlib.suppress(subprocess.CalledProcessError):  # The topic is not there yet.
            topic = json.loads(
                chronik("--bootstrap", self.destination, "topic", "describe", self.topic, "--output=json")
            )
            return sum(partition["end_offset"] or 0 for partition in topic["partitions"])
        return 0

    def wait_until_copied(self, records: int) -> None:
        deadline = time.monotonic() + PATIENCE
        while self.copied() < records:
            assert time.monotonic() < deadline, f"{self.name} has not copied {records} records"
            time.sleep(0.5)

    def measure(self) -> float:
        """MiB for each CPU-second."""
        goal, before = self.copied() + RECORDS, self.cpu_seconds()
        produce(self.topic, RECORDS)
        self.wait_until_copied(goal)
        return MEBIBYTES / (self.cpu_seconds() - before)


def chronik(*arguments: str) -> str:
    variables = {name: value for name, value in os.environ.items() if not name.startswith("CHRONIK_")}
    return subprocess.run([BINARY, *arguments], env=variables, check=True, capture_output=True, text=True).stdout


def produce(topic: str, records: int) -> None:
    flags = ["--brokers", SOURCE, "--topic", topic, "--size", str(VALUE_BYTES), "--count", str(records)]
    subprocess.run([HERE / "peer/bench", "produce", *flags, "--linger-ms", "5"], check=True, stdout=subprocess.DEVNULL)


@contextlib.contextmanager
def broker(script: str, folder: Path, address: str, *flags: str) -> Iterator[int]:
    """Runs one node, and yields its pid."""
    try:
        up = [script, "up", "--dir", str(folder), "--base-port", address.partition(":")[2], *flags]
        yield int(subprocess.check_output(up, text=True).split()[-1])
    finally:
        subprocess.run([script, "down", "--dir", folder, "--wipe"], check=True)


@contextlib.contextmanager
def mirror_maker(folder: Path) -> Iterator[int]:
    (folder / "mirror-maker.conf").write_text(MIRROR_MAKER)
    command = [KAFKA, "mirror-maker", str(folder / "mirror-maker.conf"), "--clusters", "new"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            yield process.pid
        finally:
            process.kill()


def summarise(values: list[float]) -> str:
    return f"{statistics.median(values):.1f} ({min(values):.1f} to {max(values):.1f})"


def main() -> None:
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (folder / "old.properties").write_text(f"bootstrap.servers={SOURCE}\n")
        stack.enter_context(broker(KAFKA, folder / "source", SOURCE))
        kafka = stack.enter_context(broker(KAFKA, folder / "kafka", OTHER_KAFKA))
        setting = f"chronik.mirror.config.dir={folder}"
        node = stack.enter_context(broker(str(HERE / "side"), folder / "chronik", CHRONIK, "--set", setting))
        for topic in ["for-chronik", "for-mirror-maker"]:
            produce(topic, RECORDS)
        chronik("mirror", "create", "old", "--topics", "for-chronik", "--admin", ADMIN)
        copiers = [
            Copier("Chronik", "for-chronik", CHRONIK, [node]),
            Copier(
                "MirrorMaker 2", "for-mirror-maker", OTHER_KAFKA, [kafka, stack.enter_context(mirror_maker(folder))]
            ),
        ]
        for copier in copiers:
            copier.wait_until_copied(RECORDS)
        rounds = [[copier.measure() for copier in copiers] for _ in range(ROUNDS + 1)][1:]
    for index, copier in enumerate(copiers):
        print(f"{copier.name}: {summarise([rates[index] for rates in rounds])} MiB for each CPU-second")
    print(f"ratio: {summarise([ours / theirs for ours, theirs in rounds])}")


if __name__ == "__main__":
    main()
