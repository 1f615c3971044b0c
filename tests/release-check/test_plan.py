"""Tests of the real steps: what they depend on, and that none of the tests is lost between them."""

import re
import shlex
import unittest
from pathlib import Path

import jobs
import kube_cluster
import plan
from plan import Group
from sources import git
from step import REMOVED_VARIABLES, Step

ROOT = Path(__file__).resolve().parents[2]
RELEASE = plan.all_steps(ROOT, Path("/cache"), is_nightly=False)
NIGHTLY = plan.all_steps(ROOT, Path("/cache"), is_nightly=True)
STEPS = RELEASE + NIGHTLY
BENCH_PROGRAMS = ("tests/bench/peer/cmd/", "tests/bench/outages/")


def dependents(path: str) -> set[str]:
    """The first words of the names of the steps that depend on a file."""
    return {step.name.split("-")[0] for step in STEPS if path in step.inputs}


def is_selected(test: str, arguments: list[str]) -> bool:
    """As Rust's test harness reads its arguments."""
    skipped = [value for flag, value in zip(arguments, arguments[1:], strict=False) if flag == "--skip"]
    filters = arguments[: len(arguments) - 2 * len(skipped)]
    return (not filters or any(it in test for it in filters)) and not any(it in test for it in skipped)


def filters_of(step: Step) -> list[str]:
    return shlex.split(re.split(r"tests/k8s/run|tests/run process --", step.command)[1])


def kubernetes_tests() -> dict[str, str]:
    """The name and the code of each test in the top modules."""
    return {
        f"{file.stem}::{name}": code
        for file in ROOT.glob("tests/k8s/tests/e2e/*.rs")
        for name, code in re.findall(r"(?ms)^#\[ignore.*?^fn (\w+)(.*?)^}", file.read_text())
    }


def named(steps: list[Step], prefix: str) -> list[Step]:
    return [step for step in steps if step.name.startswith(prefix)]


class SizeTest(unittest.TestCase):
    def test_the_release_check_takes_at_most_five_hours(self) -> None:
        installing_tools = 10
        self.assertLessEqual(sum(step.minutes for step in RELEASE) + installing_tools, 5 * 60)

    def test_each_step_has_an_estimate_and_twice_that_time(self) -> None:
        self.assertEqual([step.name for step in STEPS if not 0 < 2 * step.minutes < step.limit_minutes], [])

    def test_the_release_check_keeps_what_a_release_must_prove(self) -> None:
        steps = {step.name: step for step in RELEASE}
        self.assertLessEqual({"process-upgrades", "k8s-upgrade", "packages", "release"}, steps.keys())
        self.assertIn("MINUTES=60", steps["soak-1"].command)

    def test_the_nightly_check_has_each_step_at_least_as_large(self) -> None:
        nightly = {step.name: step.minutes for step in NIGHTLY}
        # The long tests on Kubernetes include the short ones.
        self.assertEqual([step.name for step in RELEASE if step.minutes > nightly.get(step.name, 0)], ["k8s-short"])

    def test_only_a_short_variant_may_skip_the_long_tests(self) -> None:
        for step in named(STEPS, "unit-") + named(STEPS, "process-"):
            self.assertNotEqual("CHRONIK_LONG" in step.variables, "needs CHRONIK_LONG" in step.expected_skips)
        self.assertEqual([step.name for step in NIGHTLY if "needs CHRONIK_LONG" in step.expected_skips], [])


class JobsTest(unittest.TestCase):
    def test_each_step_is_in_one_job_unless_kind_is_not_enough(self) -> None:
        for steps, left_out in [(RELEASE, []), (NIGHTLY, ["k8s-volume-growth", "k8s-outages"])]:
            in_jobs = [step.name for members in jobs.jobs_of(steps).values() for step in members if step.test_count]
            self.assertCountEqual(in_jobs + left_out, [step.name for step in steps if step.test_count])

    def test_each_job_has_its_builds_and_fits_the_limit_of_github(self) -> None:
        for steps in (RELEASE, NIGHTLY):
            for name, members in jobs.jobs_of(steps).items():
                self.assertLessEqual({it for step in members for it in step.builds}, {step.name for step in members})
                self.assertLessEqual(jobs.job_limit(members), jobs.MAX_JOB_MINUTES, name)

    def test_the_release_check_has_one_job_for_each_main_build(self) -> None:
        self.assertEqual(list(jobs.jobs_of(RELEASE)), ["lint", "advisories", "tests", "dist"])


class PlanTest(unittest.TestCase):
    def test_names_are_unique(self) -> None:
        for steps in (RELEASE, NIGHTLY):
            self.assertEqual(len({step.name for step in steps}), len(steps))

    def test_each_build_is_used_and_comes_before_its_steps(self) -> None:
        for steps in (RELEASE, NIGHTLY):
            names = [step.name for step in steps]
            self.assertEqual({it for step in steps for it in step.builds}, {it.name for it in named(steps, "build-")})
            for at, step in enumerate(steps):
                self.assertLessEqual(set(step.builds), set(names[:at]), step.name)

    def test_the_step_that_needs_an_empty_cluster_is_the_first_to_use_it(self) -> None:
        for steps in (RELEASE, NIGHTLY):
            needs = [step.cluster for step in steps if step.cluster]
            self.assertEqual([at for at, need in enumerate(needs) if need == kube_cluster.EMPTY], [0])

    def test_every_tracked_file_is_an_input_and_code_is_one_of_more_than_lint(self) -> None:
        for path in git(ROOT, "ls-files", "-z").split("\0")[:-1]:
            self.assertTrue(any(path in step.inputs for step in STEPS), path)
            if path.endswith((".rs", ".proto", ".java", ".go")) and not path.startswith(BENCH_PROGRAMS):
                self.assertTrue(any(path in step.inputs for step in STEPS if step.test_count), path)

    def test_a_change_to_the_broker_or_an_unknown_file_concerns_all_but_the_old_releases(self) -> None:
        for path in ["broker/src/wal/mod.rs", "operator/Cargo.toml", "Cargo.lock", "Makefile", "new/file"]:
            unconcerned = {step.name for step in STEPS if path not in step.inputs}
            self.assertEqual(unconcerned, {"build-releases", "build-old-images"}, path)

    def test_a_fix_to_a_test_in_rust_repeats_no_step_with_the_released_binaries(self) -> None:
        for path in [
            "broker/src/wal/tests/crash.rs",
            "broker/sim/src/lib.rs",
            "tests/support/src/skip.rs",
            "tests/src/node/mod.rs",
        ]:
            self.assertIn("unit", dependents(path), path)
            self.assertEqual(dependents(path) & {"soak", "packages", "release", "api", "console"}, set(), path)

    def test_what_counts_as_test_code_is_in_no_binary(self) -> None:
        sources = git(ROOT, "grep", "-lE", r"mod \w*tests;", "--", "broker/*.rs", "operator/*.rs").split()
        for path in filter(plan.binary_inputs("operator").__contains__, sources):
            text = (ROOT / path).read_text()
            self.assertNotRegex(text, r"(?m)(?<!#\[cfg\(test\)\]\n)^(pub\S* )?mod \w*tests;", path)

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

    def test_the_shared_python_package_concerns_the_suites_that_import_it(self) -> None:
        users = git(ROOT, "grep", "-lE", "^(from|import) chronik_tests", "--", "tests/*.py").split()
        suites = {path.split("/")[1].split("-")[0] for path in users} - {"bench"}
        self.assertEqual(dependents("tests/python/chronik_tests/node.py"), {"lint", "build", *suites})

    def test_the_soak_has_a_binary_that_can_load_libfaketime(self) -> None:
        for step in named(STEPS, "soak-"):
            self.assertRegex(step.command, r"CHRONIK_DYNAMIC_BIN=\S+/debug/chronik")
            self.assertIn("build-tests", step.builds)

    def test_a_script_concerns_the_steps_that_call_it(self) -> None:
        self.assertEqual(dependents("tests/run"), {"lint", "build", "unit", "process", "clients"})
        self.assertEqual(dependents(".ci/in-copy"), {"lint", "fuzz"})
        self.assertEqual(dependents("tests/api-fuzz/admin.py"), {"lint", "api"})

    def test_a_test_in_rust_is_in_exactly_one_group(self) -> None:
        groups = {"b": Group(("store::tiered",), 1), "c": Group(("store::", "kill"), 1), "rest": Group((), 1)}
        steps = list(plan.rust_steps(Step("a", ""), groups, is_nightly=True))
        for test, group in {"store::tiered::kill": "a-b", "store::x": "a-c", "kill": "a-c", "new": "a-rest"}.items():
            self.assertEqual([step.name for step in steps if is_selected(test, shlex.split(step.command))], [group])

    def test_the_last_group_takes_all_other_tests(self) -> None:
        for groups in (plan.UNIT_GROUPS, plan.PROCESS_GROUPS, plan.MIRROR_GROUPS, plan.KUBERNETES_GROUPS):
            self.assertEqual([name for name, group in groups.items() if not group.filters], list(groups)[-1:])

    def test_a_test_with_steps_of_its_own_runs_in_no_other(self) -> None:
        for test, suite in {plan.DAMAGE_TEST: "process", plan.IDLE_OPERATOR_TEST: "k8s"}.items():
            own = [step for step in NIGHTLY if test in step.command and f"--skip {test}" not in step.command]
            self.assertTrue(own and all(step.test_count for step in own), test)
            others = [step for step in named(NIGHTLY, suite) if step not in own]
            self.assertEqual([step.name for step in others if is_selected(test, filters_of(step))], [])

    def test_a_test_on_kubernetes_runs_in_one_nightly_step_that_has_what_it_needs(self) -> None:
        steps_for = {"Release::find": "k8s-upgrade", "Machines::add": "k8s-outages", '"2Gi"': "k8s-volume-growth"}
        tests = kubernetes_tests()
        self.assertTrue(all(any(text in code for code in tests.values()) for text in steps_for))
        for test, code in tests.items():
            selecting = [step.name for step in named(NIGHTLY, "k8s") if is_selected(test, filters_of(step))]
            self.assertEqual(len(selecting), 1, test)
            self.assertLessEqual({name for text, name in steps_for.items() if text in code}, set(selecting), test)

    def test_the_release_check_upgrades_the_operator_from_the_latest_release(self) -> None:
        [step] = named(RELEASE, "k8s-upgrade")
        [code] = [code for test, code in kubernetes_tests().items() if is_selected(test, filters_of(step))]
        self.assertIn(f'Release::find("{plan.RELEASES[-1]}")', code)

    def test_a_group_of_pytest_leaves_out_the_earlier_ones(self) -> None:
        groups = {"b": Group(("x",), 1), "c": Group(("y", "z"), 1), "rest": Group((), 1)}
        steps = plan.pytest_steps(Step("a", ""), groups, is_nightly=True)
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
        steps = named(NIGHTLY, "process-damage")
        firsts = [int(word) for step in steps for word in shlex.split(step.command)[2:4]]
        seeds = [first + case for first in firsts for case in range(int(steps[0].variables["CHRONIK_CASES"]))]
        source = (ROOT / "tests/tests/process/damage_matrix/mod.rs").read_text()
        self.assertEqual(seeds, list(range(int(re.findall(r"len\(\) as u64, (\d+)\)", source)[0]))))

    def test_every_release_is_built_where_the_tests_look_for_it(self) -> None:
        commits = re.findall(r'=> "([0-9a-f]+)"', (ROOT / "tests/src/release.rs").read_text())
        steps = {step.name: step for step in STEPS}
        directory = steps["process-upgrades"].variables["CHRONIK_RELEASES"]
        self.assertEqual(shlex.split(steps["build-releases"].command)[1:], [directory, *commits])
