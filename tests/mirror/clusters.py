"""Starts Apache Kafka and Chronik on 127.0.0.1, with the scripts of the benchmarks."""

import json
import os
import subprocess
from pathlib import Path

from chronik_tests.cluster import Cluster
from chronik_tests.command import QUICK_JVM, try_chronik
from chronik_tests.side import GRPC_OFFSET, KAFKA, PORT
from chronik_tests.waiting import PATIENCE

HERE = Path(__file__).resolve().parent
TOOL = os.environ["MIRROR_TOOL"]
KAFKA_PORT, CHRONIK_PORT = PORT, PORT + 100


class Kafka(Cluster):
    def __init__(self, folder, nodes=1, settings=(), version="4.4.0"):
        variables = {"KAFKA_VERSION": "" if version == "4.4.0" else version, "JAVA_TOOL_OPTIONS": QUICK_JVM}
        super().__init__(folder, KAFKA_PORT, nodes, KAFKA, variables)
        self.up(["offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", *settings])


class ZooKeeperKafka(Cluster):
    """One broker of a release before KRaft."""

    def __init__(self, folder, version):
        self.processes = []
        super().__init__(folder, KAFKA_PORT, 1, KAFKA, {"KAFKA_VERSION": version})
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
        super().__init__(folder, CHRONIK_PORT, nodes)
        self.up([f"chronik.mirror.config.dir={folder}/mirrors"])

    def mirror(self, command, *arguments, succeeds=True):
        """Runs `chronik mirror COMMAND old`, and returns all that it prints."""
        flags = ["--bootstrap", self.bootstrap, "--admin", self.address(offset=GRPC_OFFSET)]
        done = try_chronik("mirror", command, "old", *arguments, *flags, timeout=2 * PATIENCE)
        print(*done.args[1:], f"\n{done.stdout}{done.stderr}")
        assert (done.returncode == 0) == succeeds
        return done.stdout + done.stderr

    def wait_until_caught_up(self):
        self.mirror("describe", "--wait", "--timeout", f"{PATIENCE}s")


def compare(source, destination, topics):
    """Fails unless the topics are identical, and returns a summary of each."""
    return json.loads(subprocess.check_output([TOOL, "compare", source.bootstrap, destination.bootstrap, *topics]))
