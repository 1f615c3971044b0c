"""Runs applications with a client library in its driver: a process that reads commands and writes events, as JSON.

| `do`      | other fields                              | what the application does                                    |
| --------- | ----------------------------------------- | ------------------------------------------------------------ |
| `consume` | `bootstrap`, `topic`, `group`, `protocol` | subscribes, and reports each value in the event `record`     |
|           | optional: `busy_with`                     | stays in its handler after it has reported this value        |
|           | optional: `never_resets`                  | has `auto.offset.reset=none`, or what its library calls it   |
| `resume`  |                                           | returns from its handler, and is never busy again            |
| `close`   |                                           | does that too, closes its consumer, and reports `closed`     |
| `produce` | `bootstrap`, `topic`, `value`             | sends it with its one producer, and reports `acknowledged`   |

Each line names its application in `id`. An event has `event` and `text`. An application reports each error that its
library gives it in the event `error`, and goes on. All other settings are the library's defaults.
With CLIENT_DEBUG=1, the libraries write their debug logs to the driver's log file.
"""

import itertools
import json
import os
import subprocess
import sys
import threading
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from chronik_tests.command import CACHE, TESTS
from chronik_tests.waiting import wait_until

HERE = Path(__file__).resolve().parent
KAFKAJS_VERSION = "2.2.4"
KAFKAJS = CACHE / f"kafkajs-{KAFKAJS_VERSION}"
LIBRARIES = ["java", "librdkafka", "franz-go", "kafkajs"]
# Only a failing test waits this long.
DEADLINE_SECONDS = float(os.environ.get("CLIENT_DEADLINE_SECONDS", "120"))


@dataclass(frozen=True)
class Client:
    library: str
    protocol: str = "classic"

    def __str__(self) -> str:
        return f"{self.library}-{self.protocol}"


def build_driver(library: str, folder: Path) -> list[str | Path]:
    """Returns the command that starts the driver."""
    run = partial(subprocess.run, check=True)
    match library:
        case "java":
            run([TESTS / "java/run"])
            level = "debug" if os.environ.get("CLIENT_DEBUG") else "info"
            return ["env", f"JAVA_LOG={level}", TESTS / "java/run", "DefaultsDriver"]
        case "franz-go":
            run(["go", "build", "-buildvcs=false", "-o", folder / "franz-go"], cwd=HERE / "franz-go")
            return [folder / "franz-go"]
        case "kafkajs":
            if not (KAFKAJS / "node_modules/kafkajs/package.json").exists():
                run(
                    [
                        "npm",
                        "install",
                        "--silent",
                        "--ignore-scripts",
                        "--prefix",
                        KAFKAJS,
                        f"kafkajs@{KAFKAJS_VERSION}",
                    ]
                )
            return ["env", f"NODE_PATH={KAFKAJS}/node_modules", "node", HERE / "kafkajs_driver.js"]
        case _:
            return [sys.executable, HERE / "librdkafka_driver.py"]


class Driver:
    """One process for all applications with a library, because a JVM takes seconds to start."""

    def __init__(self, library: str, folder: Path) -> None:
        self.log_file = folder / f"{library}.log"
        self.applications: dict[str, Application] = {}
        self.numbers, self.input_lock = itertools.count(), threading.Lock()
        command = build_driver(library, folder)
        with self.log_file.open("w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self.reader = threading.Thread(target=self.read_events)
        self.reader.start()

    def read_events(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            event = json.loads(line)
            self.applications[event["id"]].events.append((event["event"], event["text"]))

    def send(self, **command: object) -> None:
        assert self.process.stdin
        with self.input_lock:
            self.process.stdin.write(json.dumps(command).encode() + b"\n")
            self.process.stdin.flush()

    def new_application(self, name: str) -> Application:
        application = Application(self, f"{name}-{next(self.numbers)}")
        self.applications[application.id] = application
        return application

    def stop(self) -> None:
        self.process.kill()
        self.reader.join()
        self.process.communicate()


class Application:
    def __init__(self, driver: Driver, name: str) -> None:
        self.driver, self.id = driver, name
        self.events: list[tuple[str, str]] = []

    def send(self, do: str, **fields: object) -> None:
        self.driver.send(do=do, id=self.id, **fields)

    def texts(self, event: str) -> list[str]:
        return [text for kind, text in self.events if kind == event]

    def wait_until(self, what: str, condition: Callable[[], object], interval_seconds: float = 0.2) -> None:
        def is_met() -> object:
            assert self.driver.process.poll() is None, "the driver has ended"
            return condition()

        try:
            wait_until(f"{self.id} {what}", is_met, interval_seconds, DEADLINE_SECONDS)
        except AssertionError as failure:
            failure.add_note(f"its errors: {list(dict.fromkeys(self.texts('error')))[:5]}")
            failure.add_note(f"its log: {self.driver.log_file}")
            raise
