"""The steps of the release check, and of the nightly check, which has more steps and larger sizes.

docs/internals/releasing.md says why a step runs only at night.
"""

import platform
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import date
from pathlib import Path
from shlex import join, split

import kube_cluster
from jobs import time_limit
from sources import Inputs, git
from step import Step

HERE = "tests/release-check"
API_FUZZER = "tests/api-fuzz/*"
# The commit of each release, as in tests/src/release.rs.
RELEASES = ("e72c373", "b6c80e11", "f23af196", "70d79aa5", "5f773487")

# Only lint reads these, unless a step names one as an input or in its command.
PROSE_AND_SCRIPTS = (
    "docs/*",
    "*.md",
    ".ci/*",
    ".github/*",
    f"{HERE}/*",
    "tests/run",
    "tests/slow-tests.txt",
    "tests/ruff.toml",
    API_FUZZER,
)
# A step depends on these directories only if it names them, and on all others in any case.
DEPLOYMENT = ("charts", "crds", "deploy", "operator")
SUITES = (
    "bench",
    "clients",
    "console",
    "k8s",
    "mirror",
    "package",
    "python",
    "recipes",
    "release",
    "schema",
    "soak",
    "tests",
    "wire-diff",
)
SEPARATE = ("broker/fuzz", *DEPLOYMENT, *(f"tests/{suite}" for suite in SUITES))
# Rust code that is in no binary. A fix to it does not repeat the steps that only run binaries, such as the soak.
RUST_TEST_CODE = (
    "broker/sim/*.rs",
    "tests/src/*.rs",
    "tests/support/*.rs",
    *(f"{top}/{pattern}" for top in ("broker", "operator") for pattern in ("tests/*.rs", "*/tests/*.rs", "*tests.rs")),
)

# Prints the directory with the binaries that a release has for this machine.
DIST = "$(deploy/compile host dist)"
DIST_SCRIPTS = ("deploy/compile", "deploy/lib.sh", "deploy/static-resolver.c")
HOST, OTHER = ("arm64", "amd64") if platform.machine() == "aarch64" else ("amd64", "arm64")

RUST_TESTS = r"^test result: ok\. (\d+) passed"
PASSED = r"^(\d+) passed"  # The summaries of pytest and of tests/clients/lib.sh.
FUZZED_INPUTS = r"^stat::number_of_executed_units: *(\d+)"
SHORT = {"PROPTEST_RNG_SEED": "1"}  # As `make test` sets it.
LONG = SHORT | {"CHRONIK_LONG": "1"}


@dataclass(frozen=True)
class Group:
    """Tests by parts of their names. A test belongs to the first group that matches it; one without filters is last."""

    filters: tuple[str, ...]
    minutes: int
    short_minutes: int | None = None
    """If it is set, the release check runs the short variants of these tests, which take so long."""
    is_nightly_only: bool = False


UNIT_GROUPS = {
    "planted-bugs": Group(("planted_bugs", "_is_found"), 4, short_minutes=2),
    "seeds": Group(("seed", "several_data_directories", "each_trial_of_disks"), 11),
    "rest": Group((), 30, short_minutes=6),
}
PROCESS_GROUPS = {
    "upgrades": Group(("upgrade",), 3),
    "power-cuts": Group(("power_cuts",), 2),
    "bad-blocks": Group(("damage_matrix::",), 24, short_minutes=1),
    "store": Group(("object_storage::",), 13, short_minutes=5),
    "balancing": Group(("rebalance::", "drain::", "mirroring::"), 14, short_minutes=4),
    "rest": Group((), 13),
}
MIRROR_GROUPS = {
    "moves": Group(("test_moves",), 5),
    "rest": Group((), 17, is_nightly_only=True),
}
KUBERNETES_GROUPS = {
    "kills": Group(("steps::",), 17),
    "drains": Group(("machines::",), 8),  # These machines are simulated.
    "restarts": Group(("load::a_new_image", "load::a_dynamic", "load::an_image", "come_back"), 13),
    "scaling": Group(("load::", "balancing::"), 9),
    "access": Group(("access::", "security::", "console::"), 7),
    "data": Group(("backups::", "mirroring::", "volumes::", "suspend::"), 14),
    "lifecycle": Group(("install::", "deletion::", "mistakes::"), 13),
    "rest": Group((), 25),
}
# These tests have steps of their own.
DAMAGE_TEST = "damage_matrix::one_damaged_node"
IDLE_OPERATOR_TEST = "an_operator_with_twenty_settled_clusters_idles"
KUBERNETES_UPGRADE_TESTS = ("upgrade::", "from_the_previous_release")
LATEST_KUBERNETES_UPGRADE_TEST = f"from_the_previous_release_{RELEASES[-1]}"
VOLUME_GROWTH_TEST = "load::volumes_can_grow"
OUTAGE_TESTS = "outages::"

# The variable of each mode of `make sim`, and its first seed. Seed 8224 of the mirrors has found a fault before.
SIMULATIONS = {
    "replication": ("", 0),
    "coordinators": ("COORDINATORS=1", 0),
    "absences": ("ABSENCES=1", 0),
    "damage": ("DAMAGE=1", 0),
    "accidents": ("ACCIDENTS=1", 0),
    "store": ("STORE=1", 0),
    "mirrors": ("MIRRORS=1", 8000),
    "recreations": ("RECREATIONS=1", 0),
}
SEEDS_PER_MODE, SEEDS_PER_STEP = 1000, 500
DAMAGE_CASES_PER_STEP, NIGHTLY_DAMAGE_CASES = 100, 1000

ON_TESTS, ON_DIST = ("build-tests",), ("build-dist",)


def inputs(*directories: str, files: tuple[str, ...] = ()) -> Inputs:
    assert set(directories) <= set(SEPARATE), directories
    others = tuple(f"{directory}/*" for directory in SEPARATE if directory not in directories)
    # Each manifest can change the features of all crates. The scripts that start brokers are beside the benchmarks.
    shared = ("*Cargo.toml", "tests/bench/side", "tests/bench/*.sh", "tests/clients/*.sh")
    # Kafka's files. Only benchmarks run the programs in cmd, and lint runs their tests.
    peer = ("tests/bench/peer/[!c]*",)
    return Inputs(PROSE_AND_SCRIPTS + others, shared + peer + files)


def binary_inputs(*directories: str, files: tuple[str, ...] = ()) -> Inputs:
    """For a step that runs no test in Rust."""
    with_tests = inputs(*directories, files=files)
    return replace(with_tests, excluded=with_tests.excluded + RUST_TEST_CODE)


def python_inputs(*directories: str, files: tuple[str, ...] = ()) -> Inputs:
    """For a suite that starts nodes with the shared package."""
    return binary_inputs("tests/python", *directories, files=files)


def pages_in(root: Path, *directories: str) -> tuple[str, ...]:
    """The pages that tests compare with the code: those whose path ends a string in Rust."""
    sources = git(root, "ls-files", "-z", *(f"{directory}/*.rs" for directory in directories)).split("\0")[:-1]
    texts = ((root / source).read_text() for source in sources if (root / source).exists())
    return tuple(sorted({f"*{name}" for text in texts for name in re.findall(r'([\w-]+\.md)"', text)}))


def partition(
    template: Step, groups: dict[str, Group], left_out: tuple[str, ...], *, is_nightly: bool
) -> Iterator[tuple[Step, tuple[str, ...], tuple[str, ...]]]:
    """Each group's step, the filters that select its tests (none: all), and the filters that take some away again."""
    earlier = left_out
    for name, group in groups.items():
        step = replace(
            template, name=f"{template.name}-{name}", minutes=group.minutes, is_nightly_only=group.is_nightly_only
        )
        if group.short_minutes is not None and not is_nightly:
            variables = {key: value for key, value in step.variables.items() if key != "CHRONIK_LONG"}
            skips = (*step.expected_skips, "needs CHRONIK_LONG")
            step = replace(step, minutes=group.short_minutes, variables=variables, expected_skips=skips)
        yield step, group.filters, earlier
        earlier += group.filters


def rust_steps(template: Step, groups: dict[str, Group], *left_out: str, is_nightly: bool) -> Iterator[Step]:
    for step, selected, others in partition(template, groups, left_out, is_nightly=is_nightly):
        arguments = join([*selected, *(argument for other in others for argument in ("--skip", other))])
        yield replace(step, command=f"{step.command} {arguments}")


def pytest_steps(template: Step, groups: dict[str, Group], *, is_nightly: bool) -> Iterator[Step]:
    for step, selected, others in partition(template, groups, (), is_nightly=is_nightly):
        terms = [f"({' or '.join(selected)})"] if selected else []
        option = join(["-k", " and ".join(terms + [f"not {other}" for other in others])])
        yield replace(step, variables=step.variables | {"PYTEST_ADDOPTS": option})


def seed_steps(template: Step, seeds: range, first_variable: str, count_variable: str) -> Iterator[Step]:
    """A step for each stride of `seeds`. One run leaves a core idle, so a step runs its halves side by side."""
    half = seeds.step // 2
    variables = template.variables | {count_variable: str(half)}
    for first in seeds:
        halves = f"printf '{first_variable}=%s\\n' {first} {first + half}"
        command = f"{halves} | xargs -P 2 -I % env % {template.command}"
        yield replace(template, name=f"{template.name}-{first}", command=command, variables=variables)


def unit_steps(root: Path, cache: Path, *, is_nightly: bool) -> Iterator[Step]:
    pages = pages_in(root, "broker", "operator", "tests/src", "tests/k8s")
    unit = Step(
        "unit",
        "tests/run unit --",
        inputs(*DEPLOYMENT, "broker/fuzz", "tests/k8s", files=pages),
        RUST_TESTS,
        LONG,
        builds=ON_TESTS,
    )
    schedules = f"{unit.command} --ignored many_schedules"
    yield replace(unit, name="unit-schedules", command=schedules, minutes=3, is_nightly_only=True)
    if is_nightly:  # One long test needs a newer SeaweedFS.
        unit = replace(unit, tools=str(cache / "seaweedfs-4.53/bin"), preparation=".ci/install-tools seaweedfs")
    yield from rust_steps(unit, UNIT_GROUPS, is_nightly=is_nightly)


def process_steps(root: Path, cache: Path, *, is_nightly: bool) -> Iterator[Step]:
    """Most groups have tests that start earlier releases."""
    build = join([f"{HERE}/build-releases", str(cache / "releases"), *RELEASES])
    yield Step("build-releases", build, Inputs(excluded=("*",)), minutes=6 * len(RELEASES))
    process_inputs = inputs("tests/tests", files=pages_in(root, "tests/src", "tests/tests"))
    variables = LONG | {"CHRONIK_RELEASES": str(cache / "releases"), "CHRONIK_POWER_CUTS": "20"}
    builds = (*ON_TESTS, "build-releases")
    process = Step("process", "tests/run process --", process_inputs, RUST_TESTS, variables, builds=builds)
    yield from rust_steps(process, PROCESS_GROUPS, DAMAGE_TEST, is_nightly=is_nightly)

    command = f"{process.command} {DAMAGE_TEST}"
    damage = Step("process-damage", command, process_inputs, RUST_TESTS, LONG, minutes=9, builds=ON_TESTS)
    cases = range(0, NIGHTLY_DAMAGE_CASES if is_nightly else DAMAGE_CASES_PER_STEP, DAMAGE_CASES_PER_STEP)
    yield from seed_steps(damage, cases, "CHRONIK_FIRST_SEED", "CHRONIK_CASES")


def client_steps(*, is_nightly: bool) -> Iterator[Step]:
    """Other projects' programs, with the development build."""
    mirror = Step("mirror", "make mirror-test", python_inputs("tests/mirror", "tests/clients"), PASSED)
    recipe_pages = ("docs/use/ecosystem.md", "docs/kubernetes/applications.md")
    recipe_inputs = python_inputs("deploy", "tests/recipes", "tests/clients", files=recipe_pages)
    steps = [
        Step("clients", "tests/run clients", python_inputs("tests/clients"), PASSED, LONG, minutes=3),
        Step("console", "make console-test", python_inputs("tests/console"), PASSED, LONG, minutes=5),
        Step("wire-diff", "make wire-diff", binary_inputs("tests/wire-diff"), r"^(\d+) cases of \d+ APIs", minutes=2),
        Step("avro-diff", "make avro-diff", inputs("tests/schema"), RUST_TESTS, minutes=2),
        *pytest_steps(mirror, MIRROR_GROUPS, is_nightly=is_nightly),
        Step("recipes", "make recipes-test", recipe_inputs, PASSED, minutes=6, is_nightly_only=True),
        Step("keycloak", "make keycloak-test", inputs("tests/tests"), RUST_TESTS, minutes=3, is_nightly_only=True),
    ]
    return (replace(step, builds=ON_TESTS) for step in steps)


def artifact_steps(*, is_nightly: bool) -> Iterator[Step]:
    """What users get: the optimised binaries, and `cargo install` with its own profile."""
    yield Step("build-dist", "deploy/compile host dist", binary_inputs(*DEPLOYMENT), minutes=45)
    seeds = 10 if is_nightly else 2
    fuzz_files = (API_FUZZER, "docs/reference/configs.md", *DIST_SCRIPTS)
    fuzz = f"CHRONIK_BIN={DIST}/chronik tests/api-fuzz/run --seeds {seeds}"
    requests = r"^seed \d+: (\d+) requests"
    yield Step("api-fuzz", fuzz, python_inputs(files=fuzz_files), requests, minutes=seeds, builds=ON_DIST)
    packages = f"make package-test PROFILE=release BINARIES={DIST}"
    yield Step("packages", packages, binary_inputs("deploy", "tests/package"), PASSED, minutes=20, builds=ON_DIST)

    release_inputs = binary_inputs(*DEPLOYMENT, "tests/package", "tests/release", files=("CHANGELOG.md",))
    variables = {"PROFILE": "dist", "ARCHITECTURES": HOST}
    release = Step("release", "make release-test", release_inputs, PASSED, variables, minutes=3, builds=ON_DIST)
    yield replace(release, cluster=kube_cluster.EMPTY)  # So it is the first step that uses the cluster.
    yield replace(
        release,
        name="release-cross",
        variables=variables | {"ARCHITECTURES": f"{HOST} {OTHER}"},
        minutes=50,
        is_nightly_only=True,
        expected_skips=("KUBECONFIG is not set",),
        outside_need=("the internet for `rustup target add`", "Rust has no standard library"),
    )
    idle = f"cargo test --workspace --test reconcile -- --nocapture {IDLE_OPERATOR_TEST}"
    idle = f"CHRONIK_OPERATOR={DIST}/chronik-operator {idle}"
    builds = ON_DIST + ON_TESTS
    yield Step(
        "idle-operator", idle, inputs(*DEPLOYMENT), RUST_TESTS, minutes=3, builds=builds, cluster=kube_cluster.ANY
    )


def kubernetes_steps(root: Path, cache: Path, *, is_nightly: bool) -> Iterator[Step]:
    """`make e2e` and the upgrade from the latest release, with development builds. At night, `make e2e-long`."""
    # Only long tests follow a page of the manual.
    e2e_inputs = inputs(*DEPLOYMENT, "tests/k8s", files=pages_in(root, "tests/k8s/tests/e2e") if is_nightly else ())
    variables = {"CHRONIK_SEED": "1"}
    e2e = Step("k8s", "tests/k8s/run", e2e_inputs, RUST_TESTS, variables, builds=ON_TESTS, cluster=kube_cluster.ANY)
    old_target = cache / "old-images"
    with_old = variables | {"CHRONIK_E2E_RELEASED": str(old_target / "released")}
    # Its first argument is the command that loads the images into the cluster.
    released = join(["env", f"CARGO_TARGET_DIR={old_target}", "tests/k8s/released"])
    if is_nightly:
        # With CHRONIK_E2E_RELEASED, only the step that uses the old images builds and loads them.
        e2e = replace(e2e, variables=with_old | {"CHRONIK_E2E_LONG": "1"})
        yield replace(e2e, name="build-images", command=f"{e2e.command} --list", test_count=None, minutes=35, builds=())
        e2e = replace(e2e, builds=("build-images", *ON_TESTS))
        own = (IDLE_OPERATOR_TEST, *KUBERNETES_UPGRADE_TESTS, VOLUME_GROWTH_TEST, OUTAGE_TESTS)
        yield from rust_steps(e2e, KUBERNETES_GROUPS, *own, is_nightly=is_nightly)
        which, tests, build_minutes, minutes = "", join(KUBERNETES_UPGRADE_TESTS), 105, 13
    else:
        elsewhere = ("make e2e-long", "tests/k8s/released was not run", "CHRONIK_OPERATOR")
        yield replace(e2e, name="k8s-short", minutes=11, expected_skips=elsewhere)
        e2e = replace(e2e, variables=with_old)
        which, tests, build_minutes, minutes = f"dev {RELEASES[-1]}", LATEST_KUBERNETES_UPGRADE_TEST, 10, 4

    yield Step("build-old-images", f"{released} true {which}", Inputs(excluded=("*",)), minutes=build_minutes)
    upgrade = f'{released} "$CHRONIK_E2E_LOAD" {which} && {e2e.command} {tests}'
    yield replace(e2e, name="k8s-upgrade", command=upgrade, minutes=minutes, builds=(*e2e.builds, "build-old-images"))
    for name, test, need, minutes in [
        ("k8s-volume-growth", VOLUME_GROWTH_TEST, kube_cluster.GROWING_VOLUMES, 4),
        ("k8s-outages", OUTAGE_TESTS, kube_cluster.MACHINES, 24),
    ]:
        command = f"{e2e.command} {test}"
        yield replace(e2e, name=name, command=command, minutes=minutes, cluster=need, is_nightly_only=True)


def search_steps(cache: Path) -> Iterator[Step]:
    """The simulation and the fuzzers, which each need an optimised build of their own."""
    yield Step("build-sim", "make sim SEED=0 SEEDS=0", inputs(), minutes=40, is_nightly_only=True)
    template = Step("", "", inputs(), r"(\d+) seeds from \d+ in ", minutes=8, builds=("build-sim",))
    for mode, (variable, start) in SIMULATIONS.items():
        simulation = replace(template, name=f"sim-{mode}", command=f"make sim {variable}", is_nightly_only=True)
        yield from seed_steps(simulation, range(start, start + SEEDS_PER_MODE, SEEDS_PER_STEP), "SEED", "SEEDS")
    # In a copy, because the fuzzer's script adds its seeds to the corpus.
    fuzz = join([".ci/in-copy", str(cache / "fuzz"), "broker/fuzz/run", "60"])
    variables = {"CARGO_TARGET_DIR": str(cache / "fuzz/target")}
    yield Step("fuzz", fuzz, inputs("broker/fuzz"), FUZZED_INPUTS, variables, minutes=45, is_nightly_only=True)


def soak_steps() -> Iterator[Step]:
    soak_inputs = python_inputs("tests/soak", files=DIST_SCRIPTS)
    records = r"^acknowledged records: (\d+)"
    # The released binary is linked statically, so a node runs the development build while its clock is wrong.
    binaries = f'CHRONIK_BIN={DIST}/chronik CHRONIK_DYNAMIC_BIN="${{CARGO_TARGET_DIR:-target}}/debug/chronik"'
    soak = Step("soak", "", soak_inputs, records, minutes=66, builds=ON_DIST + ON_TESTS)
    for seed in (1, 2):
        command = f"make soak SEED={seed} MINUTES=60 {binaries}"
        yield replace(soak, name=f"soak-{seed}", command=command, is_nightly_only=seed > 1)


def completed(step: Step) -> Step:
    """With its time limit, and with the scripts in its command as inputs."""
    scripts = tuple(word for word in split(step.command) if word.startswith(("tests/", ".ci/")))
    with_scripts = replace(step.inputs, kept=step.inputs.kept + scripts)
    return replace(step, inputs=with_scripts, limit_minutes=time_limit(step.minutes))


def all_steps(root: Path, cache: Path, is_nightly: bool) -> list[Step]:
    """In the order in which they run. The soak is last, because most fixes for another step would make it stale."""
    steps = [
        Step("lint", "make lint", minutes=9),
        Step(
            "advisories",
            "make advisories",
            binary_inputs(),
            variables={"ADVISORIES_OF": date.today().isoformat()},  # The database changes, so a result lasts a day.
            minutes=1,
            outside_need=("the internet", "failed to fetch advisory database"),
        ),
        Step(
            "macos",
            "make check-macos",
            binary_inputs("operator"),
            minutes=8,
            is_nightly_only=True,
            tools=str(cache / "rust-macos/bin"),
            outside_need=("a Mac, or the internet for `rustup target add`", "target may not be installed"),
        ),
        Step("build-tests", "tests/run process unit -- --list", inputs(*SEPARATE), minutes=11),
        *unit_steps(root, cache, is_nightly=is_nightly),
        *process_steps(root, cache, is_nightly=is_nightly),
        *client_steps(is_nightly=is_nightly),
        *artifact_steps(is_nightly=is_nightly),
        *kubernetes_steps(root, cache, is_nightly=is_nightly),
        *search_steps(cache),
        *soak_steps(),
    ]
    return [completed(step) for step in steps if is_nightly or not step.is_nightly_only]
