"""What the nodes run on: volumes, cgroups with a memory limit, and certificates."""

import os
import subprocess
from pathlib import Path

VOLUME = Path(__file__).resolve().parent / "../disk/volume"
# The limit of each node.
MEMORY_MIB = 384


def volume(*arguments):
    subprocess.run([VOLUME, *map(str, arguments)], check=True, timeout=120)


class MemoryCgroup:
    """Version 2 allows none below a cgroup with processes, so it is below the nearest one that allows it."""

    def __init__(self, name, mebibytes):
        own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
        if "memory" in own:
            parent = Path("/sys/fs/cgroup/memory" + own["memory"])
            limit, swap, self.events = "memory.limit_in_bytes", "memory.swappiness", "memory.oom_control"
        else:
            parent = Path("/sys/fs/cgroup" + own[""])
            while "memory" not in (parent / "cgroup.subtree_control").read_text():
                parent = parent.parent
            limit, swap, self.events = "memory.max", "memory.swap.max", "memory.events"
        self.path = parent / f"chronik-soak-{os.getpid()}-{name}"
        self.path.mkdir()
        (self.path / limit).write_text(str(mebibytes << 20))
        if (self.path / swap).exists():
            (self.path / swap).write_text("0")

    def command_prefix(self):
        return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', self.path / "cgroup.procs"]

    def is_empty(self):
        return not (self.path / "cgroup.procs").read_text()

    def has_killed(self):
        return "oom_kill 0" not in (self.path / self.events).read_text().splitlines()


def new_key(folder, name, subject, *flags):
    folder.mkdir(parents=True, exist_ok=True)
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", folder / f"{name}.key"]
    command = ["openssl", "req", "-x509", *key, "-out", folder / f"{name}.crt", "-subj", f"/CN={subject}", *flags]
    subprocess.run(command, check=True, capture_output=True)


def new_authority(folder):
    new_key(folder, "ca", "soak", "-addext", "keyUsage=critical,keyCertSign")


def issue(authority, folder, uri):
    """Writes what `tls_dir` needs. The certificate is also valid for a listener on 127.0.0.1."""
    names = ["-addext", f"subjectAltName=URI:{uri},IP:127.0.0.1", "-addext", "basicConstraints=CA:FALSE"]
    new_key(folder, "tls", "node", "-CA", authority / "ca.crt", "-CAkey", authority / "ca.key", *names)
    (folder / "ca.crt").write_bytes((authority / "ca.crt").read_bytes())
