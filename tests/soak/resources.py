"""Samples memory, open files, threads, disk use and objects, and checks that they level off."""

import contextlib
import os
import statistics
from collections import Counter, defaultdict
from pathlib import Path

from machine import MEMORY_MIB

# A shorter run is still filling its logs and backups in its second quarter.
MIN_MINUTES = 30
GROWTH = 1.15
MEMORY = "memory of one node, MiB"
# What may be added beyond that, by the last word of a figure's name.
SLACK = {"MiB": 8, "files": 20, "threads": 4, "objects": 50}


def disk_bytes(folder):
    """Without `damaged`, which grows with each fault up to its own limit."""
    total = 0
    for parent, folders, files in os.walk(folder):
        folders[:] = [it for it in folders if it != "damaged"]
        for name in files:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(parent, name)).st_blocks * 512
    return total


def thread_names(process):
    """Without the numbers that tell the threads of a pool apart."""
    for file in process.glob("task/*/comm"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            yield file.read_text().rstrip("-0123456789\n")


class Resources:
    def __init__(self, cluster, survivor, mirror, store):
        self.cluster, self.survivor, self.mirror, self.store = cluster, survivor, mirror, store
        self.samples, self.threads = defaultdict(list), Counter()

    def sample(self):
        """Call it between faults: it would keep a volume from being unmounted."""
        process, objects = Path(f"/proc/{self.survivor.process.pid}"), self.store.object_sizes()
        status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
        self.threads = Counter(thread_names(process))
        figures = {
            MEMORY: int(status["RssAnon"].split()[0]) / 1024,
            "its heap in use, MiB": self.survivor.metric("chronik_heap_used_bytes") / (1 << 20),
            "its open files": len(os.listdir(process / "fd")),
            "its threads": int(status["Threads"]),
            "disks of the cluster, MiB": self.disk_mebibytes(self.cluster),
            "disks of the mirror, MiB": self.disk_mebibytes(self.mirror),
            "objects": len(objects),
            "their size, MiB": sum(objects) / (1 << 20),
        }
        for name, value in figures.items():
            self.samples[name].append(value)

    def disk_mebibytes(self, cluster):
        return sum(disk_bytes(folder) for node in cluster.nodes for folder in node.data_dirs) / (1 << 20)

    def check(self, minutes):
        """Prints the median of each quarter of the run, and returns the problems."""
        problems = []
        print("threads at the end:", ", ".join(f"{count} {name}" for name, count in self.threads.most_common()))
        for name, values in self.samples.items():
            quarter = len(values) / 4
            medians = [
                statistics.median(values[int(at * quarter) : int(at * quarter + quarter) + 1]) for at in range(4)
            ]
            print(f"{name}, by quarters: {', '.join(f'{it:.0f}' for it in medians)}")
            if minutes >= MIN_MINUTES and medians[3] > medians[1] * GROWTH + SLACK[name.split()[-1]]:
                problems.append(f"does not level off: {name}")
            # The manual gives the pools half of the memory when they are full, and this load never fills them.
            if name == MEMORY and max(medians) > MEMORY_MIB / 2:
                problems.append(f"a node keeps {max(medians):.0f} of its {MEMORY_MIB} MiB")
        return problems
