"""Clusters with TLS, SCRAM and ACLs, whose nodes have a memory limit."""

import json
import os
import signal

import chronik_tests.node
from chronik_tests import network
from chronik_tests.command import BINARY, try_chronik, volume
from chronik_tests.waiting import wait_until

import machine
from topics import RETENTION_MS

DYNAMIC_BINARY = os.path.abspath(os.environ["CHRONIK_DYNAMIC_BIN"])
# The ports of a node, as offsets from its client port.
OFFSETS = {"http_addr": 10, "grpc_addr": 20, "wal_receiver_addr": 30, "console_addr": 40, "schema_registry_addr": 50}

# All that takes hours or days by default happens many times in a run. Timeouts of nodes keep their defaults.
SETTINGS = {
    "sasl.enabled.mechanisms": "SCRAM-SHA-512",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
    "auto.create.topics.enable": "false",
    "log.retention.ms": RETENTION_MS,
    "log.retention.check.interval.ms": 5000,
    "log.roll.ms": 30_000,
    "log.segment.bytes": 1 << 20,
    "log.segment.delete.delay.ms": 5000,
    "log.cleaner.backoff.ms": 5000,
    "leader.imbalance.check.interval.seconds": 20,
    "connections.max.reauth.ms": 300_000,
    "chronik.load.window.ms": 30_000,
    "chronik.scrub.interval.ms": 60_000,
    "chronik.backup.interval.ms": 20_000,
    "chronik.backup.retention.ms": 120_000,
    "chronik.backup.deletion.interval.ms": 60_000,
    **{
        f"group.{kind}.{name}session.timeout.ms": 20_000
        for kind in ("consumer", "share", "streams")
        for name in ("", "min.")
    },
    **{
        f"{topic}.{name}": value
        for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
        for name, value in {"num.partitions": 3, "segment.bytes": 1 << 20}.items()
    },
}


class Node(chronik_tests.node.Node):
    def __init__(self, cluster, number, cleanup, has_machine):
        """With `has_machine` it gets volumes, and a host of the network. Otherwise it runs beside the clients."""
        self.number, self.port, self.folder = number, cluster.port + number, cluster.folder / str(number)
        self.name, self.is_wanted = f"{cluster.name} {number}", False
        self.host = network.NODES[number] if has_machine else None
        self.ip = network.address(self.host) if self.host else "127.0.0.1"
        super().__init__(self.folder / "log", self.address("http_addr"))
        machine.issue(cluster.ca_file.parent, self.folder / "tls", f"chronik://{cluster.name}/node/{number}", self.ip)
        self.disks = [self.folder / "a", self.folder / "b"]
        for disk in self.disks if has_machine else ():
            volume("up", disk, "--size", "2G", "--latency-us", 500)
            cleanup.callback(volume, "down", disk)
        self.data_dirs = [disk / "data" for disk in self.disks]
        self.cgroup = machine.MemoryCgroup(f"{cluster.name}-{number}", machine.MEMORY_MIB)
        cleanup.callback(self.cgroup.path.rmdir)
        cleanup.callback(wait_until, f"the schema workers of {self.name} have ended too", self.cgroup.is_empty)
        cleanup.callback(self.kill)
        for disk in self.disks if has_machine else ():
            cleanup.callback(volume, "resume", disk)

    def address(self, name):
        return f"{self.ip}:{self.port + OFFSETS[name]}"

    def metric(self, series: str) -> float:
        return chronik_tests.node.metric(self.http_address, series)

    def configure(self, settings):
        own = {
            "node_id": self.number,
            "listeners": f"SASL_SSL://{self.ip}:{self.port}",
            "log.dirs": ",".join(map(str, self.data_dirs)),
            "tls_dir": self.folder / "tls",
            "ssl.certificate.location": self.folder / "tls/tls.crt",
            "ssl.key.location": self.folder / "tls/tls.key",
            **{name: self.address(name) for name in OFFSETS},
        }
        self.config = self.folder / "chronik.properties"
        self.config.write_text("".join(f"{name}={value}\n" for name, value in (SETTINGS | own | settings).items()))

    def start(self, clock=None):
        prefix = self.cgroup.command_prefix() + (network.command_prefix(self.host) if self.host else [])
        program = [*clock.command_prefix(), DYNAMIC_BINARY] if clock else [BINARY]
        self.launch({}, f"--config={self.config}", program=[*prefix, *program])
        self.is_wanted = True

    def signal(self, number):
        """After SIGKILL or SIGTERM, its end is expected."""
        self.is_wanted &= number not in (signal.SIGKILL, signal.SIGTERM)
        super().signal(number)

    def stop(self):
        self.signal(signal.SIGTERM)
        assert self.wait() == 0, f"{self.name} has not stopped cleanly"


class Cluster:
    """It has 60 ports from `port` on."""

    def __init__(self, folder, name, port, size, settings, cleanup):
        self.name, self.port, self.folder, self.ca_file = name, port, folder / name, folder / "ca.crt"
        self.nodes = [Node(self, number, cleanup, has_machine=size > 1) for number in range(size)]
        self.bootstrap = ",".join(f"{node.ip}:{node.port}" for node in self.nodes)
        voters = ",".join(f"{node.number}@{node.address('grpc_addr')}" for node in self.nodes)
        shared = {"cluster_id": name, "initial_voters": voters}
        for node in self.nodes:
            node.configure(shared | settings)
            node.start()
        (self.folder / "admin.properties").write_text(self.properties("admin"))
        self.variables = {
            "CHRONIK_BOOTSTRAP": self.bootstrap,
            "CHRONIK_COMMAND_CONFIG": str(self.folder / "admin.properties"),
        }
        wait_until(f"the cluster {name} has formed", self.is_healthy)

    def login(self, user):
        return user, f"secret-of-{user}"

    def properties(self, user):
        return (
            f"bootstrap.servers={self.bootstrap}\nsecurity.protocol=SASL_SSL\nssl.truststore.location={self.ca_file}\n"
            f"sasl.mechanism=SCRAM-SHA-512\nsasl.username={user}\nsasl.password={self.login(user)[1]}\n"
        )

    def run(self, command, stdin="", check=True):
        """Runs `chronik` as the super user. Returns its output, or None if it has failed and may."""
        done = try_chronik(*command.split(), stdin=stdin, env=self.variables, timeout=600)
        # A fault causes the exit code 1. Any other is a crash, or a wrong command that would never test anything.
        assert done.returncode in ((0,) if check else (0, 1)), f"chronik {command}: {done.stdout}{done.stderr}"
        return done.stdout if done.returncode == 0 else None

    def administer(self, command, stdin="", check=True):
        """The same through the admin port."""
        admin = ",".join(node.address("grpc_addr") for node in self.nodes)
        return self.run(f"{command} --admin {admin} --tls-dir {self.nodes[0].folder}/tls", stdin, check)

    def create_user(self, user, *acls):
        for acl in acls:
            self.administer(f"acl add --principal User:{user} {acl}")
        self.administer(f"user create {user}", self.login(user)[1])

    def status(self):
        return json.loads(self.administer("cluster status --output json", check=False) or "null")

    def degraded_nodes(self) -> list[int]:
        return [it["node"] for it in (self.status() or {"nodes": []})["nodes"] if it["degradation"]]

    def is_healthy(self):
        """Whether it can take a fault: all nodes vote, and all replicas are intact and in sync."""
        if not (status := self.status()) or len(status["nodes"]) < len(self.nodes):
            return False
        is_whole = all(not it["fenced"] and it["role"] in ("leader", "voter") for it in status["nodes"])
        return is_whole and not any(status[it] for it in ("offline", "under_replicated", "damaged"))
