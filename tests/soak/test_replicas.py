"""The comparison of replicas finds one that differs, and accepts one that retention has shortened."""

import tempfile
import unittest
from pathlib import Path

from replicas import HEADER, compare_replicas

LOG = {0: b"a", 1: b"b", 5: b"c"}


def compare(*logs):
    with tempfile.TemporaryDirectory() as folder:
        data_dirs = [Path(folder, str(number)) for number in range(len(logs))]
        for data_dir, log in zip(data_dirs, logs, strict=True):
            (data_dir / "wal/orders/0").mkdir(parents=True)
            segment = b"".join(HEADER.pack(offset, len(rest)) + rest for offset, rest in log.items())
            (data_dir / "wal/orders/0/0.log").write_bytes(segment)
        count, problems = compare_replicas(data_dirs)
    return count, len(problems)


class ReplicasTest(unittest.TestCase):
    def test_a_later_start_is_no_difference(self):
        self.assertEqual(compare(LOG, {1: b"b", 5: b"c"}, LOG), (4, 0))

    def test_changed_and_missing_batches_are_found(self):
        for other in (LOG | {1: b"x"}, {0: b"a", 5: b"c"}, {0: b"a", 1: b"b"}):
            self.assertEqual(compare(LOG, other), (3, 1))
