"""The files of the repository, and which of them a step depends on."""

import subprocess
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path


@dataclass(frozen=True)
class Inputs:
    """Every file but those that are known not to matter. In these patterns, `*` also matches `/`."""

    excluded: tuple[str, ...] = ()
    kept: tuple[str, ...] = ()
    """Exceptions from `excluded`."""

    def __contains__(self, path: str) -> bool:
        def matches(patterns: tuple[str, ...]) -> bool:
            return any(fnmatchcase(path, pattern) for pattern in patterns)

        return not matches(self.excluded) or matches(self.kept)


def git(root: Path, *arguments: str) -> str:
    # Without optional locks, `git status` does not get in the way of a commit.
    command = ["git", "--no-optional-locks", *arguments]
    return subprocess.run(command, cwd=root, check=True, stdout=subprocess.PIPE, text=True, timeout=300).stdout


@dataclass(frozen=True)
class Snapshot:
    """The repository at one moment."""

    commit: str
    blobs: dict[str, str]
    """The mode and hash of each file of the commit."""
    uncommitted: list[str]
    """Changed and new files, except ignored ones."""
    change_times: dict[str, int]
    """They reveal an edit that was undone."""

    @staticmethod
    def take(root: Path) -> Snapshot:
        commit = git(root, "rev-parse", "HEAD").strip()
        entries = (entry.split("\t", 1) for entry in git(root, "ls-tree", "-rz", commit).split("\0")[:-1])
        blobs = {path: blob for blob, path in entries}
        status = git(root, "status", "--porcelain", "-z", "--no-renames", "--untracked-files=all")
        uncommitted = [entry[3:] for entry in status.split("\0")[:-1]]
        return Snapshot(commit, blobs, uncommitted, {path: change_time(root / path) for path in blobs})

    def changes_since(self, earlier: Snapshot) -> list[str]:
        def state(snapshot: Snapshot, path: str) -> tuple[str | None, int | None]:
            return snapshot.blobs.get(path), snapshot.change_times.get(path)

        touched = {path for path in self.blobs.keys() | earlier.blobs if state(self, path) != state(earlier, path)}
        return sorted(touched.union(self.uncommitted))


def change_time(file: Path) -> int:
    try:
        return file.lstat().st_ctime_ns
    except FileNotFoundError, NotADirectoryError:
        return 0
