"""The comparison of replicas finds one that differs or is missing, and accepts one that retention has shortened."""

import itertools
import tempfile
import unittest
from pathlib import Path

from replicas import HEADER, UNCOUNTED_BYTES, compare_replicas
from topics import PARTITIONS, RETENTION_MS, TOPICS

# An offset is also the batch's timestamp. Only the first batch has expired.
LOG = {0: b"a", 1: b"b", 5: b"c"}
NOW = RETENTION_MS + 1


def compare(*logs):
    """These are the replicas of one partition, with None for a missing one. All others are empty."""
    with tempfile.TemporaryDirectory() as folder:
        data_dirs = [Path(folder, str(number)) for number in range(len(logs))]
        for data_dir, topic, index in itertools.product(data_dirs, TOPICS, range(PARTITIONS)):
            (data_dir / f"wal/{topic}/{index}").mkdir(parents=True)
        for data_dir, log in zip(data_dirs, logs, strict=True):
            if log is None:
                (data_dir / "wal/orders/0").rmdir()
                continue
            length = HEADER.size - UNCOUNTED_BYTES + 1
            segment = b"".join(HEADER.pack(offset, length, offset) + rest for offset, rest in log.items())
            (data_dir / "wal/orders/0/0.log").write_bytes(segment)
        count, problems = compare_replicas(data_dirs, NOW)
    return count, [it.split(":")[0] for it in problems]


class ReplicasTest(unittest.TestCase):
    def test_a_start_after_expired_batches_is_no_difference(self):
        self.assertEqual(compare(LOG, {1: b"b", 5: b"c"}, LOG), (7, []))

    def test_changed_and_missing_batches_are_found(self):
        for other in (LOG | {0: b"x"}, LOG | {1: b"x"}, {0: b"a", 5: b"c"}, {0: b"a", 1: b"b"}):
            self.assertEqual(compare(LOG, other, LOG), (9, ["different replicas"] * 2))

    def test_a_start_after_batches_that_have_not_expired_is_found(self):
        for other in ({5: b"c"}, {}):
            self.assertEqual(compare(LOG, other, LOG), (7, ["different replicas"] * 2))

    def test_a_missing_replica_is_found(self):
        self.assertEqual(compare(LOG, None, LOG), (3, ["missing replica"]))
