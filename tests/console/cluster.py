"""Runs three nodes with the console, passwords and ACLs."""

import base64
import functools
import itertools
import json
import os
import socket
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from chronik_tests import waiting
from chronik_tests.command import chronik
from chronik_tests.node import Node, answers, fetch, reserve_port

# Only a failing test waits this long.
DEADLINE_SECONDS = 60
NODES = range(3)
PORTS = ["kafka", "open", "wal_receiver", "grpc", "http", "console", "schema_registry"]
PORT_OFFSETS = itertools.count()
PASSWORD = "a password for tests"

wait_until = functools.partial(waiting.wait_until, interval_seconds=0.1, seconds=DEADLINE_SECONDS)


def reserve_next_port() -> socket.socket:
    first = os.environ.get("FIRST_PORT")
    return reserve_port(int(first) + next(PORT_OFFSETS) if first else 0)


class Cluster:
    """The console logs in as the listener KAFKA does. On the listener OPEN, everybody is a super user."""

    def __init__(self, folder: Path, name: str = "console-tests") -> None:
        self.folder, self.name = folder, name
        self.reservations = {key: reserve_next_port() for key in itertools.product(NODES, PORTS)}
        # They replace the usual ones at the next start of a node.
        self.settings: dict[str, object] = {}
        self.nodes = [Node(folder / f"log-{node}", self.address("http", node)) for node in NODES]

    def __enter__(self) -> Cluster:
        try:
            for node in NODES:
                self.start(node)
            wait_until("the nodes are ready", lambda: all(node.is_ready() for node in self.nodes))
            self.command("user", "create", "admin", stdin=PASSWORD)
            wait_until("admin can log in", lambda: answers(as_admin(urllib.request.Request(self.url("/api/v1/users")))))
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.kill()
        for reservation in self.reservations.values():
            reservation.close()

    def address(self, name: str, node: int = 0) -> str:
        return "{}:{}".format(*self.reservations[node, name].getsockname())

    def url(self, path: str = "", **params: object) -> str:
        query = f"?{urllib.parse.urlencode(params)}" if params else ""
        return f"http://{self.address('console')}{path}{query}"

    def start(self, node: int) -> None:
        settings = {f"{name}_addr": self.address(name, node) for name in PORTS[2:]} | {
            "node_id": node,
            "cluster_id": self.name,
            "chronik.mirror.config.dir": self.folder,
            "initial_voters": ",".join(f"{it}@{self.address('grpc', it)}" for it in NODES),
            "data_dir": self.folder / f"data-{node}",
            "listeners": f"KAFKA://{self.address('kafka', node)},OPEN://{self.address('open', node)}",
            "listener.security.protocol.map": "KAFKA:SASL_PLAINTEXT,OPEN:PLAINTEXT",
            "console_listener": "KAFKA",
            "schema_registry_listener": "OPEN",
            "chronik.schema.registry.enable": "true",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:admin;User:ANONYMOUS",
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 3,
            "transaction.state.log.num.partitions": 3,
            "share.coordinator.state.topic.num.partitions": 3,
            "auto.leader.rebalance.enable": "false",
            # So that a transaction can hang.
            "transaction.partition.verification.enable": "false",
        }
        self.nodes[node].launch(settings | self.settings)

    def command(self, *arguments: str, stdin: str = "") -> str:
        """Runs a command of `chronik`, and returns its output."""
        env = {"CHRONIK_SCHEMA_REGISTRY": f"http://{self.address('schema_registry')}"}
        return chronik(*arguments, "--bootstrap", self.address("open"), stdin=stdin, env=env, timeout=DEADLINE_SECONDS)

    def get(self, path: str, /, **params: object) -> Any:
        return self.call(urllib.request.Request(self.url(f"/api/v1{path}", **params)))

    def post(self, path: str, /, **params: object) -> Any:
        body, headers = json.dumps(params).encode(), {"Content-Type": "application/json"}
        return self.call(urllib.request.Request(self.url(f"/api/v1{path}"), body, headers))

    def call(self, request: urllib.request.Request) -> Any:
        return json.loads(fetch(as_admin(request)))

    def download(self, path: str, /, **params: object) -> bytes:
        return fetch(as_admin(urllib.request.Request(self.url(path, **params))))

    def client_settings(self, user: str = "admin", client_id: str = "test") -> dict[str, Any]:
        """For librdkafka."""
        return {
            "bootstrap.servers": self.address("kafka"),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": "SCRAM-SHA-256",
            "sasl.username": user,
            "sasl.password": PASSWORD,
            "client.id": client_id,
            "log_level": 0,
        }


def as_admin(request: urllib.request.Request) -> urllib.request.Request:
    request.add_header("Authorization", "Basic " + base64.b64encode(f"admin:{PASSWORD}".encode()).decode())
    return request
