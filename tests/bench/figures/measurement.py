"""Runs a benchmark, and keeps its samples so that a later run can resume."""

import contextlib
import datetime
import hashlib
import json
import os
import re
import shlex
import signal
import subprocess
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from . import FiguresError
from .subject import check_writeback, stolen_seconds

# Only a benchmark that hangs takes so long. The steady load on three nodes needs half of it if Kafka never gets warm.
TIMEOUT_SECONDS = 5400
# For stopping its brokers and removing its volumes.
CLEANUP_SECONDS = 200
# The share of a measurement's time for which the hypervisor may run other machines. It comes in bursts, so with an
# average of 13 %, single cases were ten times slower.
MAX_STEAL = 0.05
# A benchmark inherits only these variables. Another, such as ROUNDS, would change it but not its definition.
INHERITED = re.compile(r"PATH|HOME|LANG|TMPDIR|XDG_\w+|GO\w+|JAVA_HOME|MAVEN_\w+|PIP_\w+|SSL_CERT_\w+|(?i:\w+_proxy)")
# The files that a measurement depends on, besides its script and its own `sources`.
SHARED_SOURCES = (
    "tests/go.mod",
    "tests/bench/side",
    "tests/bench/*.sh",
    "tests/bench/harness.py",
    "tests/bench/wire.py",
    "tests/bench/peer/**/*",
    "tests/python/**/*.py",
)


@dataclass(frozen=True)
class Measurement:
    name: str
    # A script, as a path in the repository, and its arguments, quoted as in a shell.
    command: str
    # Words such as NAME=VALUE, which are variables, and further arguments: for a real run, and for a trial.
    size: str = ""
    trial_size: str = ""
    # How often the command runs. One that has no rounds of its own gets its spread from this.
    runs: int = 1
    # Patterns of further files that it depends on.
    sources: tuple[str, ...] = ()
    # Whether it is `compare`, which is told to run only the cases and the sides that the pages show.
    is_matrix: bool = False

    @property
    def script(self) -> str:
        return self.command.split()[0]


@dataclass(frozen=True)
class Series:
    """The samples of one figure."""

    measurement: Measurement
    case: str
    metric: str
    side: str = "chronik"
    # Whether the tables put Kafka's figure beside it.
    has_kafka: bool = True


@dataclass
class Result:
    date: str
    samples: list[dict[str, str | float]]
    # The share of steal time. A table names it if it is above MAX_STEAL.
    steal: float = 0.0

    def values(self, series: Series) -> list[float]:
        """In the order of the rounds."""
        wanted = (series.case, series.metric, series.side)
        return [float(it["value"]) for it in self.samples if (it["case"], it["metric"], it["side"]) == wanted]


def write_atomically(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f"{path.name}.tmp")
    with temporary.open("w", encoding="utf-8") as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(path)


def any_case(series: Iterable[Series]) -> str:
    """A regular expression that matches only their cases."""
    return f"^({'|'.join(sorted({re.escape(it.case) for it in series}))})$"


class Job:
    """A measurement with the series that the pages need of it, and the file of its result."""

    def __init__(self, root: Path, store: Path, machine: str, needed: list[Series], is_trial: bool) -> None:
        self.root, self.needed, self.measurement = root, needed, needed[0].measurement
        size = self.measurement.trial_size if is_trial else self.measurement.size
        words = shlex.split(f"{self.measurement.command} {size}")
        self.variables = dict(word.split("=", 1) for word in words if re.match(r"[A-Z_]+=", word))
        self.command = [word for word in words if not re.match(r"[A-Z_]+=", word)]
        if self.measurement.is_matrix:
            self.command += ["-only", any_case(needed), "-kafka", any_case(it for it in needed if it.side == "kafka")]
        self.is_trial = is_trial
        self.runs = 1 if is_trial else self.measurement.runs
        self.definition = {
            "command": self.command,
            "variables": self.variables,
            "runs": self.runs,
            "sources": self.hash_sources(),
            "machine": machine,
        }
        key = hashlib.sha256(json.dumps(self.definition, sort_keys=True).encode()).hexdigest()
        self.path = store / f"{self.measurement.name}-{key[:16]}.json"

    def hash_sources(self) -> str:
        patterns = [self.measurement.script, *self.measurement.sources, *SHARED_SOURCES]
        digest = hashlib.sha256()
        for path in sorted({path for pattern in patterns for path in self.root.glob(pattern) if path.is_file()}):
            digest.update(hashlib.sha256(path.read_bytes()).digest())
        return digest.hexdigest()

    def missing(self, result: Result) -> list[str]:
        return sorted({f"{it.case}: {it.metric} of {it.side}" for it in self.needed if not result.values(it)})

    def stored(self) -> Result | None:
        """The result of an earlier run, if it has all that the pages need."""
        if not self.path.exists():
            return None
        try:
            content = json.loads(self.path.read_text(encoding="utf-8"))
            result = Result(content["date"], content["samples"], float(content.get("steal", 0)))
            return None if self.missing(result) else result
        except (ValueError, KeyError, TypeError) as error:
            raise FiguresError(f"{self.path} is damaged ({error!r}): delete it to measure again") from error

    def measure(self, binary: Path, variables: Mapping[str, str], max_steal: float) -> None:
        """Stores the result only if the benchmark has succeeded, has skipped nothing, and had the cores."""
        log, samples = self.path.with_suffix(".log"), self.path.with_suffix(".samples")
        write_atomically(samples, "")
        port = variables.get("PORT") or "19092"
        inherited = {name: value for name, value in variables.items() if INHERITED.fullmatch(name)}
        own = {"CHRONIK_BIN": str(binary), "SAMPLES": str(samples), "PORT": port, "BASE_PORT": port}
        command = [*self.command, *(["-port", port] if self.measurement.is_matrix else [])]
        start, stolen = time.monotonic(), stolen_seconds()
        try:
            with log.open("w") as output:
                for _ in range(self.runs):
                    run_benchmark(command, self.root, inherited | self.variables | own, output)
            lines = samples.read_text(encoding="utf-8").splitlines()
            result = Result(datetime.date.today().isoformat(), [json.loads(line) for line in lines])
            if missing := self.missing(result):
                raise FiguresError(f"it has not measured {missing[0]}" + " and more" * (len(missing) > 1))
            result.steal = (stolen_seconds() - stolen) / (time.monotonic() - start)
            if not self.is_trial:
                check_writeback()
                if result.steal > max_steal:
                    raise FiguresError(f"steal time was {result.steal:.1%}, and MAX_STEAL allows {max_steal:.0%}")
        except (FiguresError, OSError, ValueError) as error:
            tail = "\n".join(log.read_text(errors="replace").splitlines()[-8:])
            raise FiguresError(f"{error}. The end of {log}:\n{tail}") from error
        finally:
            samples.unlink()
        write_atomically(self.path, json.dumps({"definition": self.definition, **vars(result)}, indent=1))


def run_benchmark(command: list[str], root: Path, variables: Mapping[str, str], output: IO[str]) -> None:
    """Runs it in a process group of its own, which gets the time to clean up if this program is interrupted."""
    process = subprocess.Popen(
        command, cwd=root, env=variables, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
    )
    try:
        if status := process.wait(TIMEOUT_SECONDS):
            raise FiguresError(f"{command[0]} has ended with status {status}")
    except subprocess.TimeoutExpired as error:
        raise FiguresError(f"{command[0]} has not ended after {TIMEOUT_SECONDS} s") from error
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(CLEANUP_SECONDS)
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
