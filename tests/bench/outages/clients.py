"""Runs an application with each client library: a producer, and a consumer in a group of its own.

The arguments of an application are `BOOTSTRAP TOPIC GROUP SETTING...`. Each line of its input is `PARTITION KEY`, for
which it sends 2,000 random bytes. It ends with its input. It writes these lines, with the time since 1970:

    MICROSECONDS ack PARTITION KEY
    MICROSECONDS failed PARTITION KEY       the library has given up on this record
    MICROSECONDS read PARTITION KEY
"""

import os
import re
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from harness import CACHE, HERE, run

from .timeline import Event, Timeline

PARTITIONS = 3
# Each producer sends one record to each partition in this time.
INTERVAL_SECONDS = 0.1
MANUAL = HERE / "../../docs/operate/networks.md"
FRANZ_GO = CACHE / "bench/outage-franz-go"
PROGRAMS: dict[str, list[str | Path]] = {
    "Java": [HERE / "../java/run", "OutageClient"],
    "librdkafka": [sys.executable, "-B", HERE / "outages/librdkafka_client.py"],
    "franz-go": [FRANZ_GO],
}


def build() -> None:
    run(HERE / "../java/run")
    run("go", "build", "-C", HERE / "outages/franz-go", "-buildvcs=false", "-o", FRANZ_GO)


def recommended_settings(library: str) -> list[str]:
    """Those of the manual, so that it can't recommend others than were tested."""
    row = re.search(rf"^\| {library} \| (`.*`) \|$", MANUAL.read_text(), re.MULTILINE)
    if row is None:
        raise ValueError(f"{MANUAL} has no settings for {library}")
    return re.findall(r"`(.*?)`", row[1])


class Application:
    """Gets records at fixed times, so a blocked producer does not hide a pause."""

    def __init__(self, folder: Path, name: str, library: str, arguments: Sequence[str]) -> None:
        self.name, self.output = name, folder / f"{name}.events"
        self.sent: list[Event] = []
        with open(self.output, "w") as output, open(folder / f"{name}.log", "w") as log:
            command = [*PROGRAMS[library], *arguments]
            # Java logs its timeouts and disconnections only at this level.
            env = {"JAVA_LOG": "info", **os.environ}
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=output, stderr=log, bufsize=0, env=env
            )
        self.stopping = threading.Event()
        self.feeder = threading.Thread(target=self.feed, daemon=True)
        self.feeder.start()

    def feed(self) -> None:
        assert self.process.stdin
        due = time.time()
        while not self.stopping.wait(due - time.time()):
            record = Event(due, "sent", len(self.sent) % PARTITIONS, f"{self.name}:{len(self.sent)}")
            self.sent.append(record)
            try:
                os.write(self.process.stdin.fileno(), f"{record.partition} {record.key}\n".encode())
            except BrokenPipeError:
                return  # It was stopped, or `timeline` reports its end.
            due += INTERVAL_SECONDS / PARTITIONS

    def stop(self) -> None:
        self.stopping.set()
        self.process.kill()
        self.process.wait()
        self.feeder.join()

    def timeline(self) -> Timeline:
        if not self.stopping.is_set() and self.process.poll() is not None:
            raise RuntimeError(f"the application {self.name} has ended with code {self.process.returncode}")
        # The last line may be unfinished.
        lines = map(str.split, self.output.read_text().split("\n")[:-1])
        events = [Event(int(micros) / 1e6, kind, int(partition), key) for micros, kind, partition, key in lines]
        return Timeline(PARTITIONS, [*self.sent, *events])
