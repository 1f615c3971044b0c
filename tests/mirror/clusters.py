"""Starts Apache Kafka and Chronik on 127.0.0.1, with the scripts of the benchmarks."""

import json
import os
import subprocess
import time
from pathlib import Path

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

HERE = Path(__file__).resolve().parent
BENCH = HERE.parent / "bench"
BINARY = os.environ["CHRONIK_BIN"]
# Not set for tests/recipes, which uses this module too.
TOOL = os.environ.get("MIRROR_TOOL")
# Each cluster uses 100 ports from its first one on.
KAFKA_PORT = int(os.environ.get("PORT", "19092"))
CHRONIK_PORT = KAFKA_PORT + 100
# In seconds. Only a failing test waits this long.
PATIENCE = 180
# Brokers that run for seconds need half the CPU time without the optimising compiler.
QUICK_JVM = "-XX:TieredStopAtLevel=1"


def wait_until(what, condition):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, f"waited {PATIENCE} s until {what}"
        time.sleep(0.2)
    return result


class Cluster:
    def __init__(self, script, folder, port, nodes, settings, variables):
        self.script, self.folder, self.port, self.nodes, self.variables = script, folder, port, nodes, variables
        self.bootstrap = ",".join(f"127.0.0.1:{port + index}" for index in range(nodes))
        self.start(settings)
        self.admin = AdminClient({"bootstrap.servers": self.bootstrap, "log_level": 0})

    def start(self, settings):
        flags = [part for setting in settings for part in ("--set", setting)]
        self.control("up", "--nodes", self.nodes, "--base-port", self.port, *flags)

    def control(self, *arguments):
        command = [self.script, *map(str, arguments), "--dir", self.folder]
        subprocess.run(command, env=os.environ | self.variables, check=True, stdout=subprocess.DEVNULL)

    def stop(self):
        """Keeps the logs."""
        for node in range(1, self.nodes + 1):
            self.control("kill", node)

    def create_topic(self, name, partitions=3, **settings):
        config = {key.replace("_", "."): str(value) for key, value in settings.items()}
        self.admin.create_topics([NewTopic(name, partitions, self.nodes, config=config)])[name].result()

    def partitions(self):
        """Of all topics but the internal ones. Empty if no broker answers."""
        try:
            topics = self.admin.list_topics(timeout=5).topics
        except KafkaException:
            return []
        return [it for name in sorted(topics) if name[0] != "_" for it in topics[name].partitions.values()]

    def wait_until_in_sync(self):
        def in_sync():
            partitions = self.partitions()
            return all(len(it.isrs) == self.nodes and it.leader > 0 for it in partitions) and partitions

        return wait_until("all replicas are in sync", in_sync)

    def offsets(self, group):
        """The committed offsets of a group, by topic and partition."""
        found = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group].result()
        return {(it.topic, it.partition): it.offset for it in found.topic_partitions}

    def read(self, topic):
        """The committed records of a topic, as pairs of key and value."""
        return [((it.key() or b"").decode(), it.value().decode()) for it in self.messages(topic)]

    def messages(self, topic):
        settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True}
        consumer = Consumer({"bootstrap.servers": self.bootstrap, **settings})
        unread = set(consumer.list_topics(topic, PATIENCE).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, index, 0) for index in unread])
        records = []
        while unread:
            message = consumer.poll(PATIENCE)
            assert message is not None, f"{topic} has no end"
            if error := message.error():
                assert error.name() == "_PARTITION_EOF", error
                unread.discard(message.partition())
            else:
                records.append(message)
        consumer.close()
        return records


class Kafka(Cluster):
    def __init__(self, folder, nodes=1, settings=(), version="4.4.0"):
        small = ["offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3"]
        variables = {"KAFKA_VERSION": "" if version == "4.4.0" else version, "JAVA_TOOL_OPTIONS": QUICK_JVM}
        super().__init__(BENCH / "peer/kafka", folder, KAFKA_PORT, nodes, [*small, *settings], variables)


class ZooKeeperKafka(Cluster):
    """One broker of a release before KRaft."""

    def __init__(self, folder, version):
        self.processes = []
        super().__init__(BENCH / "peer/kafka", folder, KAFKA_PORT, 1, [], {"KAFKA_VERSION": version})

    def start(self, settings):
        jars = subprocess.check_output([self.script, "libraries", "broker"], env=os.environ | self.variables, text=True)
        zookeeper = f"clientPortAddress=127.0.0.1\nclientPort={self.port + 10}\ndataDir={self.folder}/zookeeper"
        broker = (
            f"listeners=PLAINTEXT://{self.bootstrap}\nlog.dirs={self.folder}/data\n"
            f"zookeeper.connect=127.0.0.1:{self.port + 10}\nzookeeper.connection.timeout.ms=60000\n"
            "offsets.topic.replication.factor=1\noffsets.topic.num.partitions=3\n"
            "transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\n"
            "transaction.state.log.num.partitions=3"
        )
        self.folder.mkdir()
        java = ["java", QUICK_JVM, "-Xmx512M", "-Dzookeeper.admin.enableServer=false", "-cp", f"{jars.strip()}/*"]
        for main, properties in [
            ("org.apache.zookeeper.server.ZooKeeperServerMain", zookeeper),
            ("kafka.Kafka", broker),
        ]:
            file = self.folder / f"{main}.properties"
            file.write_text(properties)
            with open(self.folder / f"{main}.log", "w") as log:
                self.processes.append(subprocess.Popen([*java, main, file], stdout=log, stderr=log))

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()


class Chronik(Cluster):
    """A cluster that knows `source` as the source of a mirror named "old"."""

    def __init__(self, folder, source, nodes=3):
        (folder / "mirrors").mkdir(parents=True)
        (folder / "mirrors/old.properties").write_text(f"bootstrap.servers={source.bootstrap}\n")
        settings = [f"chronik.mirror.config.dir={folder}/mirrors"]
        super().__init__(BENCH / "side", folder, CHRONIK_PORT, nodes, settings, {})

    def mirror(self, command, *arguments, succeeds=True):
        """Runs `chronik mirror COMMAND old`, and returns all that it prints."""
        flags = ["--bootstrap", self.bootstrap, "--admin", f"127.0.0.1:{self.port + 60}"]
        command = [BINARY, "mirror", command, "old", *arguments, *flags]
        variables = {name: value for name, value in os.environ.items() if not name.startswith("CHRONIK_")}
        done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=2 * PATIENCE)
        print(*command[1:], f"\n{done.stdout}{done.stderr}")
        assert (done.returncode == 0) == succeeds
        return done.stdout + done.stderr

    def wait_until_caught_up(self):
        self.mirror("describe", "--wait", "--timeout", f"{PATIENCE}s")


def compare(source, destination, topics):
    """Fails unless the topics are identical, and returns a summary of each."""
    return json.loads(subprocess.check_output([TOOL, "compare", source.bootstrap, destination.bootstrap, *topics]))
