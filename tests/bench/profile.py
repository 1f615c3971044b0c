#!/usr/bin/env python3
"""Profiles one node under the loads of docs/operate/performance.md, and prints a table with a column for each load.

    profile.py [LOAD...]

Needs perf, root, Go and a release build (CHRONIK_BIN). Each load runs several times, because each measurement would
disturb the others. Variables: ROUND_SECONDS (2) of each run; PORT (19092) is the first of 100 ports.
"""

import collections
import os
import re
import select
import signal
import statistics
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import Cluster, cluster, print_table, read_metric, record, run, wait_until

SECONDS = float(os.environ.get("ROUND_SECONDS", "2"))
# Longer, because its clients need about a second to connect.
APPLICATIONS = f"roundtrip --producers 20 --linger-ms 1 --size 1024 --keyed --window 1000 --seconds {3 * SECONDS}"
LOADS = {
    "128 tasks": f"produce --acks 1 --tasks 128 --seconds {SECONDS} --topic tasks",
    "flood 256 B": f"produce --acks 1 --linger-ms 5 --seconds {SECONDS} --topic flood",
    "flood 1 KiB": f"produce --acks 1 --linger-ms 5 --seconds {SECONDS} --topic flood --size 1024",
    "consume": "consume --topic fill",
    "applications 2,000/s": f"{APPLICATIONS} --topic few --partitions 100 --sessions=false --rate 2000",
    "applications flood": f"{APPLICATIONS} --topic few --partitions 100 --sessions=false",
    "1,000 partitions": f"{APPLICATIONS} --topic many --partitions 1000",
}
FILL = "produce --acks 1 --linger-ms 5 --size 1024 --count 600000 --topic fill"
# A sample belongs to the first part that matches its stack in the kernel, or else its innermost function.
PARTS = {
    "segment writeback": r"ext4_do_writepages|fdatasync.* wal-sync",
    "segment writes and reads": r"ext4_buffered_write_iter|filemap_read|openat",
    "journal writes and flushes": r"iomap_dio_rw|ext4_file_write_iter|fdatasync|__libc_pwrite",
    "sockets": r"sys_(sendto|recvfrom|sendfile)|do_writev|^(__send|__libc_recv|writev)",
    "waiting and waking": r"epoll|futex|eventfd|schedule|^syscall |^(__GI_)?__libc_write",
    "copies": r"^__mem(move|cpy|set)",
    "CRC": r"^crc_fast",
    "allocator": r"^(_int_|__libc_|__|_mid_|sys)?(malloc|calloc|realloc|c?free|memalign)\b|^(malloc_cons|unlink_chunk)",
}
OTHER = "protocol, validation, log, the rest"
ALLOCATORS = ["malloc", "calloc", "realloc", "posix_memalign"]


@dataclass
class Profiler:
    """Runs perf on a node, with its files in `work`."""

    node: Cluster
    work: Path

    def requests(self) -> int:
        return int(read_metric("chronik_kafka_request_latency_seconds_count"))

    def under_perf(self, arguments: str, *perf: str | Path) -> tuple[Any, int]:
        """Returns the report of the load generator, and the number of requests."""
        before = self.requests()
        control, ready = self.work / "control", self.work / "ready"
        for fifo in (control, ready):
            fifo.unlink(missing_ok=True)
            os.mkfifo(fifo)
        command = ["perf", *perf, "-p", str(self.node.pids[0]), "-D", "-1", "--control", f"fifo:{control},{ready}"]
        # Opening a FIFO in one direction would wait for perf, which may have ended already.
        with (
            control.open("r+b", buffering=0) as orders,
            ready.open("r+b", buffering=0) as answer,
            subprocess.Popen(command) as process,
        ):
            try:
                orders.write(b"enable\n")
                wait_until(
                    "perf answers",
                    lambda: answer in select.select([answer], [], [], 0)[0] or process.poll() is not None,
                )
                if process.returncode is not None:
                    sys.exit(f"perf {perf[0]} has ended with status {process.returncode} before the load began")
                report = self.node.load(arguments)
            finally:
                process.send_signal(signal.SIGINT)
        return report, self.requests() - before

    def count(self, arguments: str, events: list[str]) -> list[float]:
        """Returns the number of each event for one request."""
        output = self.work / "counts"
        _, requests = self.under_perf(arguments, "stat", "-x,", "-o", output, "-e", ",".join(events))
        rows = [line.split(",") for line in output.read_text().splitlines() if "," in line]
        return [float(row[0]) / requests for row in rows]


def shares(samples: str) -> dict[str, float]:
    """The share of each part in the output of `perf script`."""
    counts: collections.Counter[str] = collections.Counter()
    for sample in samples.strip().split("\n\n"):
        thread, *lines = sample.splitlines()
        frames = [line.split(maxsplit=1) for line in lines]
        # A release build has no frame pointers, so the callers in the process are unknown.
        frames = [frame for frame in frames if len(frame[0]) == 16] or frames[:1]
        stack = " ".join([*(frame[-1] for frame in frames), thread.strip()])
        counts[next((part for part, pattern in PARTS.items() if re.search(pattern, stack)), OTHER)] += 1
    return {part: counts[part] / counts.total() for part in [*PARTS, OTHER]}


def profile(profiler: Profiler, arguments: str, probes: list[str]) -> dict[str, float]:
    node, data = profiler.node, profiler.work / "perf.data"
    node.load(arguments)
    cpu = statistics.median(node.load(arguments)["broker"]["us_per_msg"] for _ in range(3))
    report, requests = profiler.under_perf(arguments, "record", "-g", "-F", "1999", "-o", data)
    column = {"CPU per record, µs": cpu}
    for part, share in shares(run("perf", "script", "-i", data, "-F", "comm,ip,sym", "--no-inline")).items():
        column[f"… {part}"] = share * cpu
    column["records per request"] = report["records"] / requests
    calls, switches = profiler.count(arguments, ["raw_syscalls:sys_enter", "context-switches"])
    column["system calls per request"] = calls
    column["context switches per request"] = switches
    column["allocations per request"] = sum(profiler.count(arguments, probes))
    return column


def c_library(pid: int) -> Path:
    """The file with the allocator. A static binary has its own."""
    shared = re.search(r" (/.*/libc\.so[.\d]*)$", Path(f"/proc/{pid}/maps").read_text(), re.M)
    return Path(shared[1] if shared else f"/proc/{pid}/exe").resolve()


def main() -> None:
    names = sys.argv[1:] or list(LOADS)
    if unknown := set(names) - set(LOADS):
        sys.exit(f"no load {', '.join(unknown)}; there are: {', '.join(LOADS)}")
    group = f"chronik_{os.getpid()}"
    with tempfile.TemporaryDirectory() as folder, cluster() as node:
        library = c_library(node.pids[0])
        try:
            run("perf", "probe", "-q", "-x", library, *(f"--add={group}:{name}={name}" for name in ALLOCATORS))
            node.load(FILL)
            os.sync()
            columns = [profile(Profiler(node, Path(folder)), LOADS[name], [f"{group}:*"]) for name in names]
        finally:
            subprocess.run(["perf", "probe", "-q", "--del", f"{group}:*"], check=False)
    print_table(["", *names], [[row, *(f"{column[row]:.2f}" for column in columns)] for row in columns[0]])
    for name, column in zip(names, columns, strict=True):
        for row, value in column.items():
            record(name, row, value)


if __name__ == "__main__":
    main()
