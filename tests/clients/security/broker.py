"""Runs a broker with a listener for each way to log in, and with the authorizer."""

import os
import re
import socket
import ssl
import subprocess
import urllib.request
import uuid

from credentials import AUDIENCE, ISSUER, Authority, JwksEndpoint, SigningKey
from waiting import DEADLINE_SECONDS, wait_until

SASL_MECHANISMS = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]
# Sessions on the listener SHORT end after SESSION_SECONDS, unless the client authenticates again.
LISTENERS = {"MTLS": "SSL", "SASL": "SASL_SSL", "CLEAR": "SASL_PLAINTEXT", "SHORT": "SASL_SSL"}
SESSION_SECONDS = 3


class Broker:
    def __init__(self, folder):
        self.folder = folder
        self.log_file = folder / "log"
        # Stay for the whole run. The tests of rotation replace the retiring ones.
        self.authority, self.retiring_authority = Authority("authority"), Authority("retiring authority")
        self.signing_key, self.retiring_signing_key = SigningKey(), SigningKey()
        self.jwks = JwksEndpoint([self.signing_key, self.retiring_signing_key])
        self.ca_file = self.write(self.authority.pem)
        self.replace_certificate("broker")
        self.trust(self.authority, self.retiring_authority)
        self.reservations = {name: reserve_port() for name in [*LISTENERS, "HTTP", "ADMIN", "WAL"]}
        self.process = None

    def address(self, name):
        return "{}:{}".format(*self.reservations[name].getsockname())

    def settings(self):
        return {
            "listeners": ",".join(f"{name}://{self.address(name)}" for name in LISTENERS),
            "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in LISTENERS.items()),
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.folder / "keystore.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.folder / "truststore.pem",
            "listener.name.mtls.ssl.client.auth": "required",
            "sasl.enabled.mechanisms": ",".join(SASL_MECHANISMS),
            "listener.name.short.connections.max.reauth.ms": SESSION_SECONDS * 1000,
            "sasl.oauthbearer.jwks.endpoint.url": self.jwks.url,
            "sasl.oauthbearer.jwks.endpoint.refresh.ms": 1000,
            "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms": 1000,
            "sasl.oauthbearer.expected.issuer": ISSUER,
            "sasl.oauthbearer.expected.audience": AUDIENCE,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:CN=admin",
            "quota.window.num": 3,
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 1,
        }

    def start(self):
        settings = self.settings() | {
            "data_dir": self.folder / "data",
            "http_addr": self.address("HTTP"),
            "grpc_addr": self.address("ADMIN"),
            "wal_receiver_addr": self.address("WAL"),
        }
        flags = [f"--set={name}={value}" for name, value in settings.items()]
        with self.log_file.open("w") as log:
            self.process = subprocess.Popen(
                [os.environ["CHRONIK_BIN"], "start", "--log-format=json", *flags], env={}, stdout=log, stderr=log
            )
        wait_until("the broker is ready", self.is_ready)

    def stop(self):
        self.jwks.close()
        for reservation in self.reservations.values():
            reservation.close()
        if self.process:
            self.process.kill()
            self.process.wait()

    def is_ready(self):
        assert self.process.poll() is None, self.log_file.read_text()
        try:
            self.get("readyz")
        except OSError:
            return False
        return True

    def get(self, path):
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with without_proxy.open(f"http://{self.address('HTTP')}/{path}", timeout=DEADLINE_SECONDS) as response:
            return response.read().decode()

    def metric(self, pattern):
        """The sum of the series that match."""
        return sum(float(line.split()[-1]) for line in self.get("metrics").splitlines() if re.match(pattern, line))

    def command(self, *arguments, stdin=""):
        """Runs a command of `chronik` on the admin port."""
        command = [os.environ["CHRONIK_BIN"], *arguments, "--admin", self.address("ADMIN")]
        subprocess.run(command, env={}, input=stdin, text=True, check=True, timeout=DEADLINE_SECONDS)

    def log_size(self):
        return self.log_file.stat().st_size

    def log_after(self, start):
        return self.log_file.read_bytes()[start:].decode(errors="replace")

    def has_logged(self, start, *patterns):
        """Whether a line after byte `start` has all patterns."""
        return any(all(re.search(it, line) for it in patterns) for line in self.log_after(start).splitlines())

    def wait_for_log_line(self, start, *patterns):
        wait_until(f"the log has a line with {patterns}", lambda: self.has_logged(start, *patterns))

    def write(self, text, name=None):
        """Writes a file in one step, so that the broker never reads half of it. Returns its path."""
        draft = self.folder / "draft"
        draft.write_text(text)
        return str(draft.replace(self.folder / (name or uuid.uuid4().hex)))

    def replace_certificate(self, common_name):
        self.write(self.authority.issue(common_name), "keystore.pem")

    def trust(self, *authorities):
        self.write("".join(authority.pem for authority in authorities), "truststore.pem")

    def presented_common_name(self, listener):
        """The name in the certificate that a new connection gets."""
        context = ssl.create_default_context(cafile=self.ca_file)
        context.load_cert_chain(self.write(self.authority.issue("probe")))
        with (
            socket.create_connection(self.reservations[listener].getsockname(), DEADLINE_SECONDS) as connection,
            context.wrap_socket(connection, server_hostname="127.0.0.1") as tls,
        ):
            return dict(tls.getpeercert()["subject"][0])["commonName"]


def reserve_port():
    """Returns a bound socket. It keeps the system from giving its port away, but the broker can listen on it."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    return reservation
