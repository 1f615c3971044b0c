"""Compares the segments of stopped nodes. Consumers see only the leader's."""

import struct
import zlib
from collections import defaultdict

from topics import COMPACTED, TOPICS

# The base offset of a record batch, and the length of its rest.
HEADER = struct.Struct(">qi")


def batches(folder):
    """A checksum of each batch of a replica, by its base offset."""
    found = {}
    for segment in folder.glob("*.log"):
        data, position = segment.read_bytes(), 0
        while position < len(data):
            offset, length = HEADER.unpack_from(data, position)
            assert length > 0, f"{segment} has no batch at {position}"
            found[offset] = zlib.crc32(data[position : position + HEADER.size + length])
            position += HEADER.size + length
    return found


def compare_replicas(data_dirs):
    """Returns the number of batches that were compared, and the problems.

    Each replica compacts and deletes at its own times, so this begins at the latest of their starts.
    """
    partitions, count, problems = defaultdict(dict), 0, []
    for topic in TOPICS.keys() - {COMPACTED}:
        for folder in (it for data_dir in data_dirs for it in data_dir.glob(f"wal/{topic}/*") if it.name.isdigit()):
            if found := batches(folder):
                partitions[topic, folder.name][folder] = found
    for replicas in partitions.values():
        start = max(min(it) for it in replicas.values())
        (first, expected), *others = replicas.items()
        for folder, found in others:
            offsets = [it for it in expected.keys() | found.keys() if it >= start]
            count += len(offsets)
            if different := [it for it in offsets if expected.get(it) != found.get(it)]:
                problems.append(f"different replicas: {first} and {folder}, from offset {min(different)} on")
    return count, problems
