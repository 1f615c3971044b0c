#!/usr/bin/env python3
"""Shows how much of a running node's memory is in use, to tell a leak from gaps in the heap.

    heap.py PID [COUNT]

It prints the totals, and the COUNT (10) sizes of allocations that hold the most. A leak shows as a size whose number
keeps rising. The process is not stopped, and needs no symbols. Needs root, and a 64-bit process with glibc's allocator.
Freed chunks in the caches of threads and in fast bins count as in use.
"""

import os
import re
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

MIB = 1 << 20
# Each arena but the first consists of heaps that begin at a multiple of this.
HEAP_ALIGNMENT = 64 * MIB
# The first chunk follows the heap's header and the arena's state, or the thread-local storage of a static binary.
MAX_HEADER_BYTES = 16384
CHUNK_ALIGNMENT = 16
PREVIOUS_IN_USE = 1
# A heap that changes while it is copied may have a broken chain of chunks.
ATTEMPTS = 20
MAPPING = re.compile(r"^(\w+)-(\w+) (\S+) \S+ \S+ \S+ *(.*)\n(?:.*\n)*?Anonymous: +(\d+) kB", re.MULTILINE)


@dataclass(frozen=True)
class Mapping:
    start: int
    end: int
    is_heap: bool
    resident_bytes: int


def mappings(pid: int) -> Iterator[Mapping]:
    for start, end, access, name, kibibytes in MAPPING.findall(Path(f"/proc/{pid}/smaps").read_text()):
        is_heap = name == "[heap]" or (not name and access == "rw-p" and int(start, 16) % HEAP_ALIGNMENT == 0)
        yield Mapping(int(start, 16), int(end, 16), is_heap, int(kibibytes) << 10)


def walk(words: memoryview, position: int, end: int) -> Counter[int] | None:
    """The chunks in use by their sizes, or None unless a chain of chunks leads from `position` to `end`."""
    used: Counter[int] = Counter()
    size = 0
    while position < end:
        header = words[position // 8 + 1]
        if size and header & PREVIOUS_IN_USE:
            used[size] += 1
        # A full heap ends with a header of size 0.
        if not (size := header & -CHUNK_ALIGNMENT):
            return used if end - position <= 2 * CHUNK_ALIGNMENT else None
        position += size
    return used if position == end else None


def chunks_in_use(memory: int, heap: Mapping) -> Counter[int]:
    for _ in range(ATTEMPTS):
        words = memoryview(os.pread(memory, heap.end - heap.start, heap.start)).cast("Q")
        # A heap that has shrunk stays mapped. Its third word is its size.
        end = min(words[2], words.nbytes) if heap.start % HEAP_ALIGNMENT == 0 else words.nbytes
        for position in range(0, min(MAX_HEADER_BYTES, end), CHUNK_ALIGNMENT):
            if used := walk(words, position, end):
                return used
    sys.exit(f"error: the mapping at {heap.start:#x} is no heap of glibc, or changed each time that it was read")


def main(pid: int, count: int = 10) -> None:
    found = list(mappings(pid))
    heaps = [it for it in found if it.is_heap]
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        used = sum((chunks_in_use(memory.fileno(), it) for it in heaps), Counter[int]())
    resident, in_heaps = (sum(it.resident_bytes for it in part) / MIB for part in (found, heaps))
    in_use = sum(size * number for size, number in used.items()) / MIB
    print(f"anonymous memory: {resident:.1f} MiB, of which {in_heaps:.1f} MiB in {len(heaps)} heaps")
    print(f"in use in the heaps: {in_use:.1f} MiB in {used.total()} allocations")
    print(f"{'bytes':>10} {'number':>8} {'MiB':>7}")
    for size, number in sorted(used.items(), key=lambda it: -it[0] * it[1])[:count]:
        print(f"{size:10} {number:8} {size * number / MIB:7.2f}")


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3) or not all(it.isdecimal() for it in sys.argv[1:]):
        sys.exit("usage: heap.py PID [COUNT]")
    try:
        main(*map(int, sys.argv[1:]))
    except OSError as error:
        sys.exit(f"error: can't read the memory of process {sys.argv[1]}: {error.strerror}")
