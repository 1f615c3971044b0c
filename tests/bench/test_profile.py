"""Tests of `profile.py` with a stand-in for perf."""

import os
import runpy
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

# An import would find the standard library's module of that name, if something has loaded it.
Profiler = runpy.run_path(str(Path(__file__).with_name("profile.py")))["Profiler"]
# As perf does, it ends at SIGINT even in a background job, which starts with that signal ignored.
WORKING_PERF = """import signal, sys
signal.signal(signal.SIGINT, signal.SIG_DFL)
control, ready = sys.argv[-1].removeprefix("fifo:").split(",")
assert open(control).readline() == "enable\\n"
print("ack", file=open(ready, "w"), flush=True)
signal.pause()
"""


class PerfTest(unittest.TestCase):
    def load_under(self, script: str) -> object:
        work = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (work / "perf").write_text(f"#!{sys.executable}\n{script}")
        (work / "perf").chmod(0o755)
        self.enterContext(mock.patch.dict(os.environ, PATH=str(work)))
        self.enterContext(mock.patch.object(Profiler, "requests", return_value=0))
        node = mock.Mock(pids=[os.getpid()], load=mock.Mock(return_value="a report"))
        return Profiler(node, work).under_perf("produce", "stat")[0]

    def test_the_load_runs_once_perf_has_answered(self) -> None:
        self.assertEqual(self.load_under(WORKING_PERF), "a report")

    def test_a_perf_that_ends_at_once_is_reported(self) -> None:
        with self.assertRaisesRegex(SystemExit, "perf stat has ended with status 3"):
            self.load_under("raise SystemExit(3)")
