"""Compares the segments of stopped nodes. Consumers see only the leader's."""

import itertools
import math
import struct
import zlib
from typing import NamedTuple

from topics import COMPACTED, LOCAL_RETENTION_MS, PARTITIONS, RETENTION_MS, TIERED, TOPICS, TWO_REPLICAS

# The base offset of a record batch, the length of what follows that, and its latest timestamp.
HEADER = struct.Struct(">qi23xq")
UNCOUNTED_BYTES = 12


class Batch(NamedTuple):
    crc: int
    timestamp: int


def batches(folder):
    """The batches of a replica, by their base offsets."""
    found = {}
    for segment in folder.glob("*.log"):
        data, position = segment.read_bytes(), 0
        while position < len(data):
            offset, length, timestamp = HEADER.unpack_from(data, position)
            assert length > 0, f"{segment} has no batch at {position}"
            end = position + UNCOUNTED_BYTES + length
            found[offset], position = Batch(zlib.crc32(data[position:end]), timestamp), end
    return found


def compare_partition(folders, expired_ms):
    """Returns the number of batches that were compared, and the problems.

    Each replica deletes at its own times, so it may lack batches from before `expired_ms` at its start.
    """
    replicas, count, problems = {folder: batches(folder) for folder in folders}, 0, []
    for (first, one), (second, other) in itertools.combinations(replicas.items(), 2):
        start = max(min(it, default=math.inf) for it in (one, other))
        offsets = [offset for offset, it in (one | other).items() if offset >= start or it.timestamp >= expired_ms]
        count += len(offsets)
        if different := [it for it in offsets if one.get(it) != other.get(it)]:
            problems.append(f"different replicas: {first} and {second}, from offset {min(different)} on")
    return count, problems


def compare_replicas(data_dirs, stopped_ms):
    """The same for all partitions. Each replica also compacts at its own times, so that topic's are only counted."""
    count, problems = 0, []
    for topic, index in itertools.product(TOPICS, range(PARTITIONS)):
        folders = [folder for it in data_dirs if (folder := it / f"wal/{topic}/{index}").is_dir()]
        if len(folders) < (2 if topic == TWO_REPLICAS else 3):
            problems.append(f"missing replica: {topic}:{index} has {len(folders)}")
        if topic != COMPACTED:
            retention_ms = LOCAL_RETENTION_MS if topic == TIERED else RETENTION_MS
            compared, found = compare_partition(folders, stopped_ms - retention_ms)
            count, problems = count + compared, problems + found
    return count, problems
