"""Runs one command, and ends all its processes when it exits, at its time limit, or when standard input is closed.

    supervisor.py SECONDS COMMAND

It is a process of its own, so that it also cleans up after a runner that was killed with SIGKILL.
"""

import os
import select
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

TIMED_OUT, INTERRUPTED = 2, 3
"""Exit codes, beside 0 and 1 for a command that has succeeded or failed."""
GRACE_SECONDS = 60
POLL_SECONDS = 0.1


def processes_of(session: int) -> list[int]:
    """By session, because some scripts start process groups of their own."""
    found = []
    for file in Path("/proc").glob("[0-9]*/stat"):
        with suppress(FileNotFoundError, ProcessLookupError):  # It has ended.
            state, _, _, its_session = file.read_bytes().rpartition(b")")[2].split()[:4]
            if int(its_session) == session and state != b"Z":
                found.append(int(file.parent.name))
    return found


def send(processes: list[int], number: signal.Signals) -> None:
    for process in processes:
        with suppress(ProcessLookupError):  # It has ended.
            os.kill(process, number)


def end_session(session: int, grace_seconds: float) -> None:
    """SIGTERM comes first, and only once, so that scripts can unmount their volumes and remove their clusters."""
    send(processes_of(session), signal.SIGTERM)
    kill_at = time.monotonic() + grace_seconds
    while processes := processes_of(session):
        if time.monotonic() > kill_at + GRACE_SECONDS:
            raise TimeoutError(f"SIGKILL does not end the processes {processes}")
        if time.monotonic() > kill_at:
            send(processes, signal.SIGKILL)
        time.sleep(POLL_SECONDS)


def supervise(seconds: float, command: str) -> int:
    deadline = time.monotonic() + seconds
    child = subprocess.Popen(
        ["bash", "-euo", "pipefail", "-c", command], stdin=subprocess.DEVNULL, start_new_session=True
    )
    try:
        while (code := child.poll()) is None:
            if time.monotonic() > deadline:
                return TIMED_OUT
            if select.select([sys.stdin], [], [], POLL_SECONDS)[0]:
                return INTERRUPTED
        return int(code != 0)
    finally:
        end_session(child.pid, GRACE_SECONDS)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(INTERRUPTED))
    sys.exit(supervise(float(sys.argv[1]), sys.argv[2]))
