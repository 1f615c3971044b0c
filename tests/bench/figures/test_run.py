"""Whole runs in a small repository, whose benchmarks are shell scripts: resuming, and what is refused."""

import contextlib
import fcntl
import io
import os
import tempfile
import unittest
from dataclasses import replace
from pathlib import Path
from unittest import mock

from . import FiguresError
from .__main__ import Run
from .measurement import Job, Measurement, Series
from .render import Table, of_kafka
from .subject import WRITEBACK_DEFAULTS, git

PAGE = "Prose.\n<!-- figures: rates -->\nold\n<!-- /figures -->\n"
# Notes its call, and then runs the file $HOME/NAME, with which a test makes it fail.
BENCHMARK = """#!/bin/sh
echo "$1" >>"$HOME/calls"
[ ! -e "$HOME/$1" ] || . "$HOME/$1"
echo '{"case": "load", "metric": "rate", "side": "chronik", "value": '"${ROUNDS:-1}}" >>"$SAMPLES"
"""
FIRST = Measurement("first", "./benchmark first", size="ROUNDS=7", trial_size="ROUNDS=2")
SECOND = Measurement("second", "./benchmark second")


def table(*measurements: Measurement) -> dict[str, Table]:
    return {"rates": Table(["", "rate"], {it.name: [Series(it, "load", "rate")] for it in measurements})}


def write_program(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o755)


class RunTest(unittest.TestCase):
    def setUp(self) -> None:
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.output = stack.enter_context(contextlib.redirect_stdout(io.StringIO()))
        # Git must see neither the user's settings, nor the variables of a hook.
        self.base = {"PATH": f"{self.home}:{os.environ['PATH']}", "HOME": str(self.home)}
        stack.enter_context(mock.patch.dict(os.environ, self.base, clear=True))
        self.stolen = stack.enter_context(mock.patch("figures.measurement.stolen_seconds", return_value=0))
        stack.enter_context(mock.patch("figures.subject.VM_SETTINGS", self.home))
        for name, value in WRITEBACK_DEFAULTS.items():
            (self.home / name).write_text(f"{value}\n")
        self.root = self.home / "repository"
        self.root.mkdir()
        self.pages = {"one.md": table(FIRST), "both.md": table(FIRST, SECOND)}
        for page in self.pages:
            (self.root / page).write_text(PAGE)
        (self.root / ".gitignore").write_text("target/\n")
        write_program(self.root / "benchmark", BENCHMARK)
        write_program(self.home / "chronik", "a binary")
        git(self.root, "init")
        self.commit()

    def commit(self) -> None:
        git(self.root, "add", ".")
        git(self.root, "-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "-m", "Change")

    def new_run(self, **variables: str) -> Run:
        binary = {"CHRONIK_BIN": str(self.home / "chronik"), "COMMIT": "HEAD", "PROFILE": "release"}
        return Run(self.root, self.pages, self.base | binary | variables)

    def figures(self, **variables: str) -> list[str]:
        """Returns the benchmarks that ran."""
        (self.home / "calls").write_text("")
        self.new_run(**variables).measure_and_write()
        return (self.home / "calls").read_text().split()

    def page(self, name: str) -> str:
        return (self.root / name).read_text()

    def test_each_measurement_runs_once_and_the_pages_name_the_binary(self) -> None:
        self.assertEqual(self.figures(), ["first", "second"])
        self.assertIn("| first | 7.00 |\n| second | 1.00 |", self.page("both.md"))
        self.assertIn(f"Commit {git(self.root, 'rev-parse', 'HEAD')[:8]}, profile `release`", self.page("one.md"))
        self.assertEqual(self.figures(), [])

    def test_without_a_binary_dist_is_built(self) -> None:
        def compile_with(script: str) -> None:
            write_program(self.root / "deploy/compile", f"#!/bin/sh\n{script}\n")
            self.commit()

        (self.root / "deploy").mkdir()
        compile_with('install -D "$0" "target/$(uname -m)-unknown-linux-gnu/$2/chronik"')
        self.figures(CHRONIK_BIN="", COMMIT="", PROFILE="")
        self.assertIn("profile `dist`", self.page("one.md"))
        for script, message in [("exit 1", "build failed"), ("touch edited", "edited")]:
            compile_with(script)
            with self.assertRaisesRegex(FiguresError, message):
                self.figures(CHRONIK_BIN="", COMMIT="", PROFILE="")

    def test_another_binary_definition_script_or_machine_is_measured_again(self) -> None:
        self.figures()
        write_program(self.home / "chronik", "another binary")
        self.assertEqual(self.figures(), ["first", "second"])
        self.pages["both.md"] = table(FIRST, replace(SECOND, runs=2))
        self.assertEqual(self.figures(), ["second", "second"])
        write_program(self.root / "benchmark", BENCHMARK + "true\n")
        self.commit()
        self.assertEqual(self.figures(), ["first", "second", "second"])
        with mock.patch("figures.__main__.describe_machine", return_value="a larger one"):
            self.assertEqual(self.figures(), ["first", "second", "second"])

    def test_a_failed_skipped_or_hanging_measurement_leaves_its_page_alone_and_is_resumed(self) -> None:
        for script, message in [
            ("echo no disk; exit 3", r"status 3\. The end of .*\nno disk"),
            ("trap 'exit 4' EXIT", "status 4"),
            ("exit 0", "has not measured load: rate of chronik"),
        ]:
            (self.home / "second").write_text(script)
            with self.assertRaisesRegex(FiguresError, "failed: second"):
                self.figures()
            self.assertRegex(self.output.getvalue(), message)
        (self.home / "second").write_text("exec tail -f /dev/null")
        with mock.patch("figures.measurement.TIMEOUT_SECONDS", 0.01), self.assertRaisesRegex(FiguresError, "second"):
            self.figures()
        self.assertIn("has not ended after", self.output.getvalue())
        self.assertEqual(self.page("both.md"), PAGE)
        self.assertNotEqual(self.page("one.md"), PAGE)
        (self.home / "second").unlink()
        self.assertEqual(self.figures(), ["second"])

    def test_a_measurement_on_a_busy_host_counts_only_in_a_trial(self) -> None:
        self.stolen.side_effect = [100, 100, 100, 1000]
        with self.assertRaisesRegex(FiguresError, "failed: second"):
            self.figures()
        self.assertIn("steal time", self.output.getvalue())
        self.assertEqual(self.page("both.md"), PAGE)
        self.stolen.side_effect = [1000, 2000, 3000, 4000]
        self.assertEqual(self.figures(TRIAL=str(self.home / "trial")), ["first", "second"])
        self.stolen.side_effect = None
        self.assertEqual(self.figures(), ["second"])

    def test_more_steal_time_can_be_allowed_and_the_table_then_names_it(self) -> None:
        def measure_with(steal: float, **variables: str) -> None:
            self.stolen.side_effect = [0, steal * 100]
            with mock.patch("figures.measurement.time") as clock:
                clock.monotonic.side_effect = [0, 100]
                self.figures(**variables)

        with self.assertRaisesRegex(FiguresError, "not written: both.md"):
            measure_with(0.04, ONLY="first")
        with self.assertRaisesRegex(FiguresError, "failed: second"):
            measure_with(0.07)
        with self.assertRaisesRegex(FiguresError, "failed: second"):
            measure_with(0.09, MAX_STEAL="8")
        with self.assertRaisesRegex(FiguresError, "MAX_STEAL=8% is not a whole number"):
            measure_with(0.07, MAX_STEAL="8%")
        measure_with(0.07, MAX_STEAL="8")
        self.assertEqual(self.figures(), [])
        self.assertIn("Steal time was up to 7.0 %.", self.page("both.md"))
        self.assertNotIn("Steal", self.page("one.md"))

    def test_delayed_writeback_is_refused_before_and_after_a_measurement_except_in_a_trial(self) -> None:
        (self.home / "second").write_text('echo 60000 >"$HOME/dirty_expire_centisecs"')
        with self.assertRaisesRegex(FiguresError, "failed: second"):
            self.figures()
        with self.assertRaisesRegex(FiguresError, "is 60000, .* sysctl vm.dirty_expire_centisecs=3000"):
            self.figures()
        self.assertEqual((self.home / "calls").read_text(), "")
        self.assertEqual(self.figures(TRIAL=str(self.home / "trial")), ["first", "second"])

    def test_kafka_runs_only_the_cases_that_show_it(self) -> None:
        matrix = Measurement("matrix", "./benchmark 'two words'", is_matrix=True)
        both, alone = Series(matrix, "both", "rate"), Series(matrix, "alone", "rate")
        for needed, only, kafka in [([both, of_kafka(both), alone], "alone|both", "both"), ([alone], "alone", "")]:
            command = Job(self.root, self.home, "machine", needed, is_trial=False).command
            self.assertEqual(command, ["./benchmark", "two words", "-only", f"^({only})$", "-kafka", f"^({kafka})$"])

    def test_results_of_two_binaries_never_share_a_page(self) -> None:
        with self.assertRaisesRegex(FiguresError, "not written: both.md"):
            self.figures(ONLY="^fi")
        self.new_run().print_status()
        self.assertRegex(self.output.getvalue(), r"first +measured on .*\nsecond +missing")
        write_program(self.home / "chronik", "another binary")
        with self.assertRaisesRegex(FiguresError, "not written: one.md, both.md"):
            self.figures(ONLY="second")
        self.assertEqual(self.page("both.md"), PAGE)

    def test_a_trial_writes_copies_and_its_results_are_not_reused(self) -> None:
        (self.root / "uncommitted").touch()
        self.figures(TRIAL=str(self.home / "trial"))
        self.assertIn("| first | 2.00 |", (self.home / "trial/one.md").read_text())
        self.assertEqual(self.page("one.md"), PAGE)
        self.commit()
        self.assertEqual(self.figures(), ["first", "second"])

    def test_the_variables_of_the_caller_do_not_change_a_benchmark(self) -> None:
        self.figures(ROUNDS="9")
        self.assertIn("| second | 1.00 |", self.page("both.md"))

    def test_changes_outside_the_pages_are_refused(self) -> None:
        for name in ["untracked", "benchmark"]:
            (self.root / name).write_text("changed")
            with self.assertRaisesRegex(FiguresError, f"changes first:\n.* {name}$"):
                self.figures()
            self.commit()

    def test_wrong_variables_are_refused_before_anything_runs(self) -> None:
        for variables, message in [
            ({"COMMIT": ""}, "needs COMMIT and PROFILE"),
            ({"PROFILE": ""}, "needs COMMIT and PROFILE"),
            ({"COMMIT": "no-such-commit"}, "no-such-commit"),
            ({"CHRONIK_BIN": ""}, "describe CHRONIK_BIN"),
            ({"CHRONIK_BIN": str(self.home)}, "not an executable file"),
            ({"ONLY": "("}, "not a regular expression"),
            ({"ONLY": "third"}, "matches none of: first, second"),
            ({"TRIAL": str(self.root)}, "another directory"),
        ]:
            with self.subTest(variables), self.assertRaisesRegex(FiguresError, message):
                self.figures(**variables)
            self.assertEqual((self.home / "calls").read_text(), "")

    def test_a_second_run_at_once_and_a_damaged_result_are_refused(self) -> None:
        self.figures()
        store = self.new_run().store
        with (store / "lock").open() as lock, self.assertRaisesRegex(FiguresError, "another run"):
            fcntl.flock(lock, fcntl.LOCK_EX)
            self.figures()
        next(store.glob("*/first-*.json")).write_text("{")
        with self.assertRaisesRegex(FiguresError, "first-.* is damaged"):
            self.figures()
