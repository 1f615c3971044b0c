"""A group with one member, which lives through a change of its topic in one of several ways."""

import enum
import re

from .clusters import Topic
from .drivers import Application, Client, Driver

CLIENTS = [
    Client("java"),
    Client("java", "consumer"),
    Client("java", "share"),
    Client("librdkafka"),
    Client("librdkafka", "consumer"),
    Client("franz-go"),
    Client("kafkajs"),
]
# The value of the last record before the change.
LAST = "last"


class Mode(enum.StrEnum):
    """What the member does during the change."""

    # It waits for new records.
    RUNNING = enum.auto()
    # It is in its handler for the last record, and goes on afterwards.
    BUSY = enum.auto()
    # It is busy too, and is restarted afterwards. So it commits its old position after the change.
    RESTARTED = enum.auto()
    # It has committed and left, and is started afterwards.
    STOPPED = enum.auto()
    # It is stopped too, and is started with `auto.offset.reset=none`.
    NEVER_RESETS = enum.auto()


class Group:
    def __init__(self, topic: Topic, driver: Driver, client: Client, mode: Mode) -> None:
        self.topic, self.driver, self.client, self.mode = topic, driver, client, mode
        self.name = f"{topic.name}.{mode}.{client}"
        self.members: list[Application] = []
        self.is_running = False

    @property
    def member(self) -> Application:
        return self.members[-1]

    def start(self, **options: object) -> None:
        self.members.append(self.driver.new_application(self.name))
        self.is_running = True
        place = {"bootstrap": self.topic.cluster.bootstrap, "topic": self.topic.name, "group": self.name}
        self.member.send("consume", protocol=self.client.protocol, **place, **options)

    def ask_to_stop(self) -> None:
        if self.is_running:
            self.member.send("close")
        self.is_running = False

    def stop(self) -> None:
        self.ask_to_stop()
        self.member.wait_until("has closed its consumer", lambda: self.member.texts("closed"))

    def restart(self) -> None:
        self.stop()
        self.start()

    def values(self) -> set[str]:
        return {value for member in self.members for value in member.texts("record")}

    def wait_for_records(self, values: list[str]) -> None:
        try:
            self.member.wait_until(f"has read {len(values)} records", lambda: self.values().issuperset(values))
        except AssertionError as failure:
            missing = [value for value in values if value not in self.values()]
            failure.add_note(f"it has missed {len(missing)}: {missing[:1]} to {missing[-1:]}")
            raise

    def wait_for_error(self, pattern: str) -> None:
        def is_reported() -> bool:
            return any(re.search(pattern, error) for error in self.member.texts("error"))

        self.member.wait_until(f"has reported an error with {pattern}", is_reported)
