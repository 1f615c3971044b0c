"""Tests of the real steps: what they depend on, and that none of the tests is lost between them."""

import re
import shlex
import unittest
from pathlib import Path

import plan
from sources import git
from step import REMOVED_VARIABLES, Step

ROOT = Path(__file__).resolve().parents[2]
STEPS = plan.all_steps(ROOT, Path("/cache"), "/lab")
BENCH_PROGRAMS = ("tests/bench/peer/cmd/", "tests/bench/outages/")


def dependents(path: str) -> set[str]:
    """The first words of the names of the steps that depend on a file."""
    return {step.name.split("-")[0] for step in STEPS if path in step.inputs}


def is_selected(test: str, arguments: list[str]) -> bool:
    """As Rust's test harness reads its arguments."""
    skipped = [value for flag, value in zip(arguments, arguments[1:], strict=False) if flag == "--skip"]
    filters = arguments[: len(arguments) - 2 * len(skipped)]
    return (not filters or any(it in test for it in filters)) and not any(it in test for it in skipped)


class PlanTest(unittest.TestCase):
    def test_names_are_unique(self) -> None:
        self.assertEqual(len({step.name for step in STEPS}), len(STEPS))

    def test_each_build_comes_before_the_steps_that_use_it(self) -> None:
        users_of = {
            "build-tests": "(unit|process)-.*",
            "build-releases": "process-.*",
            "build-sim": "sim-.*",
            "build-images": "k8s-.*",
            "build-old-images": "k8s-upgrade",
            "build-dist": "api-fuzz|soak-.*|idle-operator|packages|release",
        }
        names = [step.name for step in STEPS]
        self.assertEqual({it for it in names if it.startswith("build-")}, users_of.keys())
        for build, pattern in users_of.items():
            users = [at for at, name in enumerate(names) if re.fullmatch(pattern, name)]
            self.assertGreater(min(users), names.index(build), build)

    def test_every_tracked_file_is_an_input_and_code_is_one_of_more_than_lint(self) -> None:
        for path in git(ROOT, "ls-files", "-z").split("\0")[:-1]:
            self.assertTrue(any(path in step.inputs for step in STEPS), path)
            if path.endswith((".rs", ".proto", ".java", ".go")) and not path.startswith(BENCH_PROGRAMS):
                self.assertTrue(any(path in step.inputs for step in STEPS if step.test_count), path)

    def test_a_change_to_the_broker_or_an_unknown_file_concerns_all_but_the_old_releases(self) -> None:
        for path in ["broker/src/wal/mod.rs", "operator/Cargo.toml", "Cargo.lock", "Makefile", "new/file"]:
            unconcerned = [step.name for step in STEPS if path not in step.inputs]
            self.assertEqual(unconcerned, ["build-releases", "build-old-images"], path)

    def test_a_page_concerns_only_lint_and_the_tests_that_read_it(self) -> None:
        self.assertEqual(dependents("docs/internals/releasing.md"), {"lint"})
        self.assertEqual(dependents("docs/reference/cli.md"), {"lint", "unit"})
        self.assertEqual(dependents("docs/reference/metrics.md"), {"lint", "unit", "process"})
        self.assertEqual(dependents("docs/use/ecosystem.md"), {"lint", "recipes"})
        self.assertEqual(dependents("CHANGELOG.md"), {"lint", "release"})

    def test_the_programs_of_the_benchmarks_concern_no_test_because_none_runs_them(self) -> None:
        calls = r"(tools|peer|cmd)/(bench|compare)|bench/run\b"
        callers = git(ROOT, "grep", "-lE", calls, "--", "tests", f":!{plan.HERE}", ":!*.md", ":!tests/bench/peer/bench")
        self.assertEqual([path for path in callers.split() if dependents(path) != {"lint", "build"}], [])
        for path in git(ROOT, "ls-files", "tests/bench/peer").split():
            expected = {"lint", "build"} if path.startswith(BENCH_PROGRAMS) else dependents("Makefile")
            self.assertEqual(dependents(path), expected, path)

    def test_a_script_concerns_the_steps_that_call_it(self) -> None:
        self.assertEqual(dependents("tests/run"), {"lint", "build", "unit", "process", "clients"})
        self.assertEqual(dependents("tests/release-check/in-cluster"), {"lint", "build", "k8s", "idle", "release"})
        self.assertEqual(dependents("tests/api-fuzz/admin.py"), {"lint", "api"})

    def test_a_test_in_rust_is_in_exactly_one_group(self) -> None:
        steps = list(plan.rust_steps(Step("a", ""), {"b": ("store::tiered",), "c": ("store::", "kill")}))
        for test, group in {"store::tiered::kill": "a-b", "store::x": "a-c", "kill": "a-c", "new": "a-rest"}.items():
            self.assertEqual([step.name for step in steps if is_selected(test, shlex.split(step.command))], [group])

    def test_a_test_with_steps_of_its_own_runs_in_no_other(self) -> None:
        for test, suite in {plan.DAMAGE_TEST: "process", plan.IDLE_OPERATOR_TEST: "k8s"}.items():
            steps = [step for step in STEPS if test in step.command]
            own = [step for step in steps if f"--skip {test}" not in step.command]
            self.assertTrue(own and all(step.test_count for step in own), test)
            self.assertEqual([step.name for step in STEPS if step.name.startswith(suite) and step not in steps], [])

    def test_a_test_that_needs_old_images_runs_only_in_the_step_that_loads_them(self) -> None:
        tests = [
            f"{file.stem}::{function.partition('(')[0]}"
            for file in ROOT.glob("tests/k8s/tests/e2e/*.rs")
            for function in file.read_text().split("\nfn ")
            if "Release::find" in function
        ]
        self.assertTrue(tests)
        commands = [" ".join(shlex.split(step.command)) for step in STEPS if step.name.startswith("k8s")]
        for test in tests:
            selecting = [it for it in commands if is_selected(test, it.partition("tests/k8s/run")[2].split())]
            self.assertEqual(["tests/k8s/released" in it for it in selecting], [True], test)

    def test_a_group_of_pytest_leaves_out_the_earlier_ones(self) -> None:
        steps = plan.pytest_steps(Step("a", ""), {"b": ("x",), "c": ("y", "z")})
        options = [step.variables["PYTEST_ADDOPTS"] for step in steps]
        self.assertEqual(options, ["-k '(x)'", "-k '(y or z) and not x'", "-k 'not x and not y and not z'"])

    def test_every_mode_of_the_simulation_runs(self) -> None:
        help_line = next(line for line in (ROOT / "Makefile").read_text().splitlines() if line.startswith("sim:"))
        modes = {variable for variable, _ in plan.SIMULATIONS.values()}
        self.assertEqual(modes, {"", *re.findall(r"\w+=1", help_line)})

    def test_no_mode_of_the_simulation_is_inherited(self) -> None:
        names = [variable.removesuffix("=1") for variable, _ in plan.SIMULATIONS.values() if variable]
        self.assertEqual([name for name in names if not REMOVED_VARIABLES.fullmatch(name)], [])

    def test_every_long_case_of_the_damage_matrix_runs_once(self) -> None:
        steps = [step for step in STEPS if step.name.startswith("process-damage")]
        firsts = [int(word) for step in steps for word in shlex.split(step.command)[2:4]]
        seeds = [first + case for first in firsts for case in range(int(steps[0].variables["CHRONIK_CASES"]))]
        source = (ROOT / "tests/tests/process/damage_matrix/mod.rs").read_text()
        self.assertEqual(seeds, list(range(int(re.findall(r"len\(\) as u64, (\d+)\)", source)[0]))))

    def test_every_release_is_built_where_the_tests_look_for_it(self) -> None:
        commits = re.findall(r'=> "([0-9a-f]+)"', (ROOT / "tests/src/release.rs").read_text())
        steps = {step.name: step for step in STEPS}
        directory = steps["process-upgrades"].variables["CHRONIK_RELEASES"]
        self.assertEqual(shlex.split(steps["build-releases"].command)[1:], [directory, *commits])

    def test_every_fuzz_target_runs_once(self) -> None:
        words = [word for step in STEPS if step.name.startswith("fuzz") for word in shlex.split(step.command)[4:]]
        manifest = (ROOT / "broker/fuzz/Cargo.toml").read_text()
        self.assertCountEqual(words, re.findall(r"fuzz_targets/(\w+)\.rs", manifest))
