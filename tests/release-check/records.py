"""The results and the latest log of each step, in a directory that outlives a clone."""

import fcntl
import json
import os
from dataclasses import asdict, dataclass, fields
from enum import StrEnum
from pathlib import Path
from typing import IO


class Result(StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    SKIPPED = "skipped"
    UNAVAILABLE = "unavailable"
    TIMED_OUT = "timed out"
    INTERRUPTED = "interrupted"
    STALE = "stale"
    NOT_RUN = "not run"


@dataclass(frozen=True)
class Record:
    result: Result
    reason: str = ""
    key: str = ""
    commit: str = ""
    seconds: int = 0
    started: int = 0
    """Unix time, but after that of each earlier run, because the clock may have been set back."""

    @staticmethod
    def parse(text: bytes, file: Path) -> Record:
        try:
            values = json.loads(text)
            values["result"] = Result(values["result"])
            if all(type(values[it.name]) is it.type for it in fields(Record)):
                return Record(**values)
        except ValueError, KeyError, TypeError:
            pass  # Reported below, like a value of the wrong type.
        return Record(Result.NOT_RUN, f"{file} is damaged")

    def is_damaged(self) -> bool:
        return self.result == Result.NOT_RUN and bool(self.reason)

    def to_json(self) -> str:
        return json.dumps(asdict(self))


class Records:
    def __init__(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory

    def file(self, step: str, suffix: str) -> Path:
        return self.directory / f"{step}.{suffix}"

    def read_all(self, step: str) -> list[Record]:
        """The record of each run, oldest first. So a failure counts again after a change is reverted."""
        file = self.file(step, "json")
        try:
            return [Record.parse(line, file) for line in file.read_bytes().split(b"\n")]
        except FileNotFoundError:
            return [Record(Result.NOT_RUN)]

    def write(self, step: str, record: Record) -> None:
        """Leaves the old record or the new one, whenever the machine stops."""
        kept = [it for it in self.read_all(step) if it.result != Result.NOT_RUN and it.started != record.started]
        temporary = self.file(step, "new")
        with temporary.open("w") as file:
            file.write("\n".join(it.to_json() for it in [*kept, record]))
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(self.file(step, "json"))

    def lock(self) -> IO[bytes]:
        """The lock lasts until all processes have closed the file. Raises BlockingIOError if it is taken."""
        file = (self.directory / "lock").open("wb")
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            file.close()
            raise
        return file
