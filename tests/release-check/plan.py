"""The steps of the release check. Those that share a build follow each other."""

import platform
import re
from collections.abc import Iterator
from dataclasses import replace
from datetime import date
from pathlib import Path
from shlex import join, split

from sources import Inputs, git
from step import Step

HERE = "tests/release-check"
API_FUZZER = "tests/api-fuzz/*"
# The commit of each release, as in tests/src/release.rs.
RELEASES = ("e72c373", "b6c80e11", "f23af196", "70d79aa5")

# Only lint reads these, unless a step names one as an input or in its command.
PROSE_AND_SCRIPTS = ("docs/*", "*.md", ".ci/*", ".github/*", f"{HERE}/*", "tests/run", "tests/ruff.toml", API_FUZZER)
# A step depends on these directories only if it names them, and on all others in any case.
DEPLOYMENT = ("charts", "crds", "deploy", "operator")
SUITES = (
    "bench",
    "clients",
    "console",
    "k8s",
    "mirror",
    "package",
    "recipes",
    "release",
    "schema",
    "soak",
    "tests",
    "wire-diff",
)
SEPARATE = ("broker/fuzz", *DEPLOYMENT, *(f"tests/{suite}" for suite in SUITES))

# Prints the directory with the binaries that a release has for this machine.
DIST = "$(deploy/compile host dist)"
DIST_SCRIPTS = ("deploy/compile", "deploy/lib.sh", "deploy/static-resolver.c")
HOST, OTHER = ("arm64", "amd64") if platform.machine() == "aarch64" else ("amd64", "arm64")

RUST_TESTS = r"^test result: ok\. (\d+) passed"
PASSED = r"^(\d+) passed"  # The summaries of pytest and of tests/clients/lib.sh.
FUZZED_INPUTS = r"^stat::number_of_executed_units: *(\d+)"
LONG = {"CHRONIK_LONG": "1", "PROPTEST_RNG_SEED": "1"}  # As `make test-long` sets them.

# Groups of tests by parts of their names. A test belongs to the first group that matches it, or else to "rest".
Groups = dict[str, tuple[str, ...]]
UNIT_GROUPS: Groups = {
    "planted-bugs": ("planted_bugs", "_is_found"),
    "seeds": ("seed", "several_data_directories", "each_trial_of_disks"),
}
PROCESS_GROUPS: Groups = {
    "upgrades": ("upgrade",),
    "power-cuts": ("power_cuts",),
    "bad-blocks": ("damage_matrix::",),
    "tiered": ("object_storage::tiered::",),
    "store": ("object_storage::",),
    "balancing": ("rebalance::", "drain::", "mirroring::"),
}
KUBERNETES_GROUPS: Groups = {
    "kills": ("steps::",),
    "machines": ("machines::",),
    "outages": ("outages::",),
    "restarts": ("load::a_new_image", "load::a_dynamic", "load::an_image", "come_back"),
    "scaling": ("load::", "balancing::"),
    "access": ("access::", "security::", "console::"),
    "data": ("backups::", "mirroring::", "volumes::", "suspend::"),
    "lifecycle": ("install::", "deletion::", "mistakes::"),
}
# These tests have steps of their own.
KUBERNETES_UPGRADE_TESTS = ("upgrade::", "from_the_previous_release")
DAMAGE_TEST = "damage_matrix::one_damaged_node"
IDLE_OPERATOR_TEST = "an_operator_with_twenty_settled_clusters_idles"
CONSOLE_GROUPS: Groups = {"pages": ("test_pages",)}
MIRROR_GROUPS: Groups = {"kafka-4": ("4.4.0",), "kafka-3": ("3.9.1",), "moves": ("test_moves",)}

# The variable of each mode of `make sim`, and its first seed. Seed 8224 of the mirrors has found a fault before.
SIMULATIONS = {
    "replication": ("", 0),
    "coordinators": ("COORDINATORS=1", 0),
    "absences": ("ABSENCES=1", 0),
    "damage": ("DAMAGE=1", 0),
    "accidents": ("ACCIDENTS=1", 0),
    "store": ("STORE=1", 0),
    "mirrors": ("MIRRORS=1", 8000),
}
SEEDS_PER_MODE, SEEDS_PER_STEP = 1000, 500
DAMAGE_CASES, DAMAGE_CASES_PER_STEP = 1000, 200
FUZZ_SECONDS, FUZZ_TARGETS_PER_STEP = 60, 7
# For steps with optimised builds. One such build can take 45 minutes on two cores, and the old images need two.
BUILD_MINUTES = 150


def inputs(*directories: str, files: tuple[str, ...] = ()) -> Inputs:
    assert set(directories) <= set(SEPARATE), directories
    others = tuple(f"{directory}/*" for directory in SEPARATE if directory not in directories)
    # Each manifest can change the features of all crates. The scripts that start brokers are beside the benchmarks.
    shared = ("*Cargo.toml", "tests/bench/side", "tests/bench/*.sh", "tests/clients/*.sh")
    # Kafka's files. Only benchmarks run the programs in cmd, and lint runs their tests.
    peer = ("tests/bench/peer/[!c]*",)
    return Inputs(PROSE_AND_SCRIPTS + others, shared + peer + files)


def pages_in(root: Path, *directories: str) -> tuple[str, ...]:
    """The pages that tests compare with the code: those whose path ends a string in Rust."""
    sources = git(root, "ls-files", "-z", *(f"{directory}/*.rs" for directory in directories)).split("\0")[:-1]
    texts = ((root / source).read_text() for source in sources if (root / source).exists())
    return tuple(sorted({f"*{name}" for text in texts for name in re.findall(r'([\w-]+\.md)"', text)}))


def partition(groups: Groups, left_out: tuple[str, ...] = ()) -> Iterator[tuple[str, tuple[str, ...], tuple[str, ...]]]:
    """Each group's name, the filters that select its tests (none: all), and the filters that take some away again."""
    earlier = left_out
    for name, filters in (groups | {"rest": ()}).items():
        yield name, filters, earlier
        earlier += filters


def rust_steps(template: Step, groups: Groups, *left_out: str) -> Iterator[Step]:
    for name, selected, others in partition(groups, left_out):
        arguments = join([*selected, *(argument for other in others for argument in ("--skip", other))])
        yield replace(template, name=f"{template.name}-{name}", command=f"{template.command} {arguments}")


def pytest_steps(template: Step, groups: Groups) -> Iterator[Step]:
    for name, selected, others in partition(groups):
        terms = [f"({' or '.join(selected)})"] if selected else []
        option = join(["-k", " and ".join(terms + [f"not {other}" for other in others])])
        variables = template.variables | {"PYTEST_ADDOPTS": option}
        yield replace(template, name=f"{template.name}-{name}", variables=variables)


def seed_steps(template: Step, seeds: range, first_variable: str, count_variable: str) -> Iterator[Step]:
    """A step for each stride of `seeds`. One run leaves a core idle, so a step runs its halves side by side."""
    half = seeds.step // 2
    variables = template.variables | {count_variable: str(half)}
    for first in seeds:
        halves = f"printf '{first_variable}=%s\\n' {first} {first + half}"
        command = f"{halves} | xargs -P 2 -I % env % {template.command}"
        yield replace(template, name=f"{template.name}-{first}", command=command, variables=variables)


def test_steps(root: Path, cache: Path) -> Iterator[Step]:
    """What `make test-long` runs, which includes the short tests."""
    unit_inputs = inputs(
        *DEPLOYMENT, "broker/fuzz", "tests/k8s", files=pages_in(root, "broker", "operator", "tests/src", "tests/k8s")
    )
    unit = Step("unit", "tests/run unit --", unit_inputs, RUST_TESTS, LONG, expected_skip="that KUBECONFIG names")
    yield Step("build-tests", "tests/run process unit -- --list", inputs(*SEPARATE))
    with_store = replace(unit, tools=str(cache / "seaweedfs-4.53/bin"), preparation=".ci/install-tools seaweedfs")
    yield from rust_steps(with_store, UNIT_GROUPS)
    yield replace(unit, name="unit-schedules", command=f"{unit.command} --ignored many_schedules")

    build_releases = join([f"{HERE}/build-releases", str(cache / "releases"), *RELEASES])
    yield Step("build-releases", build_releases, Inputs(excluded=("*",)))
    variables = LONG | {"CHRONIK_RELEASES": str(cache / "releases"), "CHRONIK_POWER_CUTS": "20"}
    process_inputs = inputs("tests/tests", files=pages_in(root, "tests/src", "tests/tests"))
    process = Step("process", f"{build_releases} && tests/run process --", process_inputs, RUST_TESTS, variables)
    yield from rust_steps(process, PROCESS_GROUPS, DAMAGE_TEST)
    damage = replace(process, name="process-damage", command=f"tests/run process -- {DAMAGE_TEST}")
    yield from seed_steps(damage, range(0, DAMAGE_CASES, DAMAGE_CASES_PER_STEP), "CHRONIK_FIRST_SEED", "CHRONIK_CASES")

    yield Step("clients", "tests/run clients", inputs("tests/clients"), PASSED, LONG)
    yield from pytest_steps(Step("console", "make console-test", inputs("tests/console"), PASSED, LONG), CONSOLE_GROUPS)


def simulation_steps() -> Iterator[Step]:
    yield Step("build-sim", "make sim SEED=0 SEEDS=0", inputs(), limit_minutes=BUILD_MINUTES)
    for mode, (variable, start) in SIMULATIONS.items():
        simulation = Step(f"sim-{mode}", f"make sim {variable}", inputs(), r"(\d+) seeds from \d+ in ")
        yield from seed_steps(simulation, range(start, start + SEEDS_PER_MODE, SEEDS_PER_STEP), "SEED", "SEEDS")


def fuzz_steps(root: Path, cache: Path) -> Iterator[Step]:
    """In a copy, because the fuzzer's script adds its seeds to the corpus."""
    targets = sorted(file.stem for file in root.glob("broker/fuzz/fuzz_targets/*.rs"))
    run = [".ci/in-copy", str(cache / "fuzz"), "broker/fuzz/run", str(FUZZ_SECONDS)]
    variables = {"CARGO_TARGET_DIR": str(cache / "fuzz/target")}
    for number, start in enumerate(range(0, len(targets), FUZZ_TARGETS_PER_STEP), 1):
        command = join(run + targets[start : start + FUZZ_TARGETS_PER_STEP])
        yield Step(f"fuzz-{number}", command, inputs("broker/fuzz"), FUZZED_INPUTS, variables)


def kubernetes_steps(cache: Path, lab: str) -> Iterator[Step]:
    """What `make e2e-long` runs."""
    variables = {"CHRONIK_E2E_LONG": "1", "CHRONIK_SEED": "1", "CHRONIK_LAB": lab}
    # Without this variable, each step would build and load the images of earlier releases. Only one step uses them.
    old_target = cache / "old-images"
    variables["CHRONIK_E2E_RELEASED"] = str(old_target / "released")
    e2e = Step("k8s", f"{HERE}/in-cluster tests/k8s/run", inputs(*DEPLOYMENT, "tests/k8s"), RUST_TESTS, variables)
    build = replace(e2e, name="build-images", command=f"{e2e.command} --list", test_count=None)
    yield replace(build, limit_minutes=BUILD_MINUTES)
    yield from rust_steps(e2e, KUBERNETES_GROUPS, IDLE_OPERATOR_TEST, *KUBERNETES_UPGRADE_TESTS)

    # Its argument is the command that loads the images into the cluster.
    prepare = join(["env", f"CARGO_TARGET_DIR={old_target}", "tests/k8s/released"])
    build_old = Step("build-old-images", f"{prepare} true", Inputs(excluded=("*",)))
    yield replace(build_old, limit_minutes=BUILD_MINUTES)
    tests = join([*KUBERNETES_UPGRADE_TESTS, "--skip", IDLE_OPERATOR_TEST])
    upgrade = f'{prepare} "$CHRONIK_LAB/load-image" && tests/k8s/run {tests}'
    yield replace(e2e, name="k8s-upgrade", command=join([f"{HERE}/in-cluster", "bash", "-c", upgrade]))


def soak_steps() -> Iterator[Step]:
    files = ("tests/mirror/proxy.py", *DIST_SCRIPTS)
    for seed in (1, 2):
        command = f"make soak SEED={seed} MINUTES=60 CHRONIK_BIN={DIST}/chronik"
        records = r"^acknowledged records: (\d+)"
        yield Step(f"soak-{seed}", command, inputs("tests/soak", files=files), records, limit_minutes=80)


def release_steps(lab: str) -> Iterator[Step]:
    """What users get: the optimised binaries, and `cargo install` with its own profile."""
    yield Step("build-dist", "deploy/compile host dist", inputs(*DEPLOYMENT), limit_minutes=BUILD_MINUTES)
    fuzz_inputs = inputs(files=(API_FUZZER, "tests/bench/harness.py", "docs/reference/configs.md", *DIST_SCRIPTS))
    yield Step("api-fuzz", f"CHRONIK_BIN={DIST}/chronik tests/api-fuzz/run", fuzz_inputs, r"^seed \d+: (\d+) requests")
    yield from soak_steps()
    idle = f"{HERE}/in-cluster cargo test --workspace --test reconcile -- --nocapture {IDLE_OPERATOR_TEST}"
    idle = f"CHRONIK_OPERATOR={DIST}/chronik-operator {idle}"
    yield Step("idle-operator", idle, inputs(*DEPLOYMENT), RUST_TESTS, {"CHRONIK_LAB": lab})
    packages = f"make package-test PROFILE=release BINARIES={DIST}"
    yield Step("packages", packages, inputs("deploy", "tests/package"), PASSED)
    release_inputs = inputs(*DEPLOYMENT, "tests/package", "tests/release", files=("CHANGELOG.md",))
    variables = {"PROFILE": "dist", "ARCHITECTURES": HOST, "CHRONIK_LAB": lab}
    yield Step("release", f"{HERE}/in-cluster make release-test", release_inputs, PASSED, variables)
    yield Step(
        "release-cross",
        "make release-test",
        release_inputs,
        PASSED,
        {"PROFILE": "dist", "ARCHITECTURES": f"{HOST} {OTHER}"},
        expected_skip="KUBECONFIG is not set",
        outside_need=("the internet for `rustup target add`", "Rust has no standard library"),
        limit_minutes=BUILD_MINUTES,
    )


def with_its_scripts(step: Step) -> Step:
    scripts = tuple(word for word in split(step.command) if word.startswith(("tests/", ".ci/")))
    return replace(step, inputs=replace(step.inputs, kept=step.inputs.kept + scripts))


def all_steps(root: Path, cache: Path, lab: str) -> list[Step]:
    """`lab` is the directory CHRONIK_LAB, or empty."""
    mirror_inputs = inputs("tests/mirror", "tests/clients")
    recipe_pages = ("docs/use/ecosystem.md", "docs/kubernetes/applications.md")
    recipe_inputs = inputs("deploy", "tests/recipes", "tests/mirror", "tests/clients", files=recipe_pages)
    steps = [
        Step("lint", "make lint"),
        *test_steps(root, cache),
        Step("wire-diff", "make wire-diff", inputs("tests/wire-diff"), r"^(\d+) cases of \d+ APIs"),
        Step("avro-diff", "make avro-diff", inputs("tests/schema"), RUST_TESTS),
        *pytest_steps(Step("mirror", "make mirror-test", mirror_inputs, PASSED), MIRROR_GROUPS),
        Step("recipes", "make recipes-test", recipe_inputs, PASSED),
        Step("keycloak", "make keycloak-test", inputs("tests/tests"), RUST_TESTS),
        *kubernetes_steps(cache, lab),
        *simulation_steps(),
        *fuzz_steps(root, cache),
        *release_steps(lab),
        Step(
            "macos",
            "make check-macos",
            inputs("operator"),
            tools=str(cache / "rust-macos/bin"),
            outside_need=("a Mac, or the internet for `rustup target add`", "target may not be installed"),
        ),
        Step(
            "advisories",
            "make advisories",
            inputs(),
            variables={"ADVISORIES_OF": date.today().isoformat()},  # The database changes, so a result lasts a day.
            outside_need=("the internet", "failed to fetch advisory database"),
            limit_minutes=10,
        ),
    ]
    return [with_its_scripts(step) for step in steps]
