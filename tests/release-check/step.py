"""A step: its definition, its environment, and the hash that says whether an earlier result still holds."""

import hashlib
import json
import os
import re
import shutil
import subprocess
from dataclasses import dataclass, field
from functools import cache

from sources import Inputs, Snapshot

# Variables that select, shorten or redirect tests. A step has them only if its definition asks for them.
REMOVED_VARIABLES = re.compile(
    r"(CHRONIK|INSTA|PROPTEST|PYTEST|UPDATE)_.*|MAKE(FLAGS|LEVEL|OVERRIDES)|MFLAGS|KUBECONFIG|CLIPPY_FLAGS"
    r"|SEEDS?|COORDINATORS|ABSENCES|DAMAGE|ACCIDENTS|STORE|MIRRORS|RECREATIONS|SCHEDULE|RECORDS|KILLS|FAULTS"
    r"|PROFILE|FORMATS|BINARIES|ARCHITECTURES?"
)
# Variables that change what is compiled.
HASHED_VARIABLES = re.compile(r".*RUSTFLAGS|CARGO_PROFILE_.*|CARGO_BUILD_TARGET|RUSTC|CC|CXX|C(XX)?FLAGS|LDFLAGS")


@dataclass(frozen=True)
class Step:
    name: str
    command: str
    """For bash, in the root of the repository."""
    inputs: Inputs = Inputs()
    test_count: str | None = None
    """A regular expression whose group is a number of tests in the output. None for builds and linters."""
    variables: dict[str, str] = field(default_factory=dict)
    minutes: int = 0
    """An estimate for two cores. That of a build is for an empty target directory; those of others leave it out."""
    builds: tuple[str, ...] = ()
    """The steps that compile what this one runs. They run before it, also if they have passed in another clone."""
    is_nightly_only: bool = False
    cluster: str | None = None
    """What it needs from Kubernetes: a constant of kube_cluster.py."""
    tools: str | None = None
    """A directory that comes first in PATH."""
    preparation: str | None = None
    """A command that installs what only this step needs."""
    expected_skips: tuple[str, ...] = ()
    """Parts of the reasons of skipped tests that another step runs, if only at night."""
    outside_need: tuple[str, str] | None = None
    """What the machine may lack, such as the internet, and a regular expression for the error that says so."""
    limit_minutes: float = 60

    def environment(self) -> dict[str, str]:
        inherited = {name: value for name, value in os.environ.items() if not REMOVED_VARIABLES.fullmatch(name)}
        if self.tools:
            inherited["PATH"] = self.tools + os.pathsep + inherited["PATH"]
        return inherited | self.variables

    def key(self, snapshot: Snapshot) -> str:
        """Covers all that a result depends on. The time limit is no part of that."""
        environment = self.environment()
        parts = [
            [self.command, self.test_count, self.variables, self.expected_skips],
            {name: value for name, value in environment.items() if HASHED_VARIABLES.fullmatch(name)},
            toolchain(environment["PATH"]),
            {path: blob for path, blob in snapshot.blobs.items() if path in self.inputs},
        ]
        return hashlib.sha256(json.dumps(parts, sort_keys=True).encode()).hexdigest()


@cache
def toolchain(search_path: str) -> str:
    """The version and host of the Rust compiler. Without one, the steps that need it say so."""
    rustc = shutil.which("rustc", path=search_path)
    return subprocess.check_output([rustc, "-vV"], text=True, timeout=60) if rustc else ""
