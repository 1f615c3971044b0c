"""What is measured: one binary with its commit and profile, on one machine."""

import os
import platform
import re
import subprocess
import tempfile
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from . import FiguresError

VM_SETTINGS = Path("/proc/sys/vm")
# Linux's defaults. With longer times it may write none of Kafka's records during a run.
WRITEBACK_DEFAULTS = {"dirty_expire_centisecs": "3000", "dirty_writeback_centisecs": "500"}


@dataclass(frozen=True)
class Binary:
    path: Path
    commit: str
    profile: str


def git(root: Path, *arguments: str) -> str:
    result = subprocess.run(
        ["git", "--no-optional-locks", "-C", root, *arguments], capture_output=True, text=True, check=False
    )
    if result.returncode:
        raise FiguresError(f"git {' '.join(arguments)} failed: {result.stderr.strip()}")
    return result.stdout.rstrip("\n")


def short_commit(root: Path, revision: str) -> str:
    return git(root, "rev-parse", "--verify", "--short=8", "--end-of-options", f"{revision}^{{commit}}")


def check_clean(root: Path, pages: Collection[str]) -> None:
    """The commit must describe the binary and the benchmarks, so only the pages that are written may differ from it."""
    if changes := git(root, "status", "--porcelain", "--untracked-files=all", "--", ".", *(f":!{it}" for it in pages)):
        raise FiguresError(f"commit or remove these changes first:\n{changes}")


def check_writeback() -> None:
    """These settings affect the whole machine, so changing them is left to its owner."""
    for name, default in WRITEBACK_DEFAULTS.items():
        if (value := (VM_SETTINGS / name).read_text().strip()) != default:
            raise FiguresError(
                f"vm.{name} is {value}, but the figures need Linux's default: sysctl vm.{name}={default}"
            )


def dist_path(root: Path, variables: Mapping[str, str]) -> Path:
    return root / variables.get("CARGO_TARGET_DIR", "target") / f"{platform.machine()}-unknown-linux-gnu/dist/chronik"


def named_binary(root: Path, variables: Mapping[str, str]) -> Binary | None:
    """The binary that CHRONIK_BIN names, if it is set."""
    path, commit, profile = (variables.get(name) for name in ["CHRONIK_BIN", "COMMIT", "PROFILE"])
    if not path:
        if commit or profile not in (None, "", "dist"):
            raise FiguresError("COMMIT and PROFILE describe CHRONIK_BIN; without it, HEAD is built as dist")
        return None
    if not commit or not profile:
        raise FiguresError("CHRONIK_BIN needs COMMIT and PROFILE, which say how it was built")
    if not (Path(path).is_file() and os.access(path, os.X_OK)):
        raise FiguresError(f"CHRONIK_BIN={path} is not an executable file")
    return Binary(Path(path).resolve(), short_commit(root, commit), profile)


def build(root: Path, variables: Mapping[str, str], pages: Collection[str]) -> Binary:
    """Builds the binary that a release has."""
    commit = short_commit(root, "HEAD")
    if subprocess.run(["deploy/compile", "host", "dist"], cwd=root, env=variables, check=False).returncode:
        raise FiguresError("the build failed")
    check_clean(root, pages)
    if short_commit(root, "HEAD") != commit:
        raise FiguresError("HEAD has moved during the build")
    return Binary(dist_path(root, variables), commit, "dist")


def stolen_seconds() -> float:
    """How long the average core has waited for the hypervisor since the machine started."""
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK") / (os.cpu_count() or 1)


def describe_machine() -> str:
    """With the file system of the temporary directory, which has the brokers' data."""
    cpus = Path("/proc/cpuinfo").read_text()
    model = re.search(r"^model name\s*: (.+)$", cpus, re.MULTILINE)
    gibibytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / (1 << 30)
    file_system = subprocess.check_output(["df", "--output=fstype", tempfile.gettempdir()], text=True).split()[-1]
    return (
        f"{len(os.sched_getaffinity(0))} {'virtual ' if ' hypervisor' in cpus else ''}cores "
        f"({model[1] if model else platform.machine()}), {gibibytes:.0f} GiB of memory, "
        f"Linux {'.'.join(platform.release().split('.')[:2])}, {file_system}"
    )
