"""Results in commit messages, so that a check can continue on another machine. A file would change what is checked."""

from collections import defaultdict
from pathlib import Path

from records import Record, Result
from sources import git

PREFIX = "Release-check: "
# The other results describe the machine or the run, not the sources.
SAVED_RESULTS = (Result.PASSED, Result.FAILED, Result.TIMED_OUT)


def read_saved(root: Path) -> dict[str, list[Record]]:
    """Each step's records in HEAD's history. A damaged one may have been a failure, so it hides earlier passes."""
    saved: dict[str, list[Record]] = defaultdict(list)
    for entry in git(root, "log", "-z", "--no-show-signature", f"--grep=^{PREFIX}", "--format=%h%n%B").split("\0"):
        commit, *lines = entry.split("\n")
        for line in reversed(lines):
            if line.startswith(PREFIX):
                step, _, text = line.removeprefix(PREFIX).partition(" ")
                record = Record.parse(text, f"its result in commit {commit}")
                if record.result != Result.PASSED or not any(it.is_damaged() for it in saved[step]):
                    saved[step].append(record)
    return saved


def save(root: Path, records: list[tuple[str, Record]]) -> None:
    """Makes a commit that changes no file."""
    lines = "\n".join(f"{PREFIX}{step} {record.to_json()}" for step, record in records)
    git(root, "commit", "--quiet", "--allow-empty", "--only", "-m", "Save results of the release check", "-m", lines)
