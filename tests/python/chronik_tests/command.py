"""Runs `chronik` and tests/disk/volume, and has what other commands share."""

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

TESTS = Path(__file__).resolve().parents[2]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "chronik"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or TESTS.parent / "target")
BINARY = os.path.abspath(os.environ.get("CHRONIK_BIN") or TARGET / "release/chronik")
# A JVM that runs for seconds needs half the CPU time without the optimising compiler.
QUICK_JVM = "-XX:TieredStopAtLevel=1"


def try_chronik(
    *arguments: str, stdin: str = "", env: Mapping[str, str] | None = None, timeout: float | None = None
) -> subprocess.CompletedProcess[str]:
    """It inherits no variables, because it would take those of the tests for settings."""
    command = [BINARY, *arguments]
    return subprocess.run(command, env=env or {}, input=stdin, capture_output=True, text=True, timeout=timeout)


def chronik(
    *arguments: str, stdin: str = "", env: Mapping[str, str] | None = None, timeout: float | None = None
) -> str:
    """Returns its output, or raises CalledProcessError."""
    done = try_chronik(*arguments, stdin=stdin, env=env, timeout=timeout)
    if done.returncode:
        error = subprocess.CalledProcessError(done.returncode, done.args)
        error.add_note(done.stderr)
        raise error
    return done.stdout


def volume(*arguments: object) -> None:
    subprocess.run([TESTS / "disk/volume", *map(str, arguments)], check=True, timeout=120)
