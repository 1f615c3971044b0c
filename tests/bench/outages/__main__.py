"""Runs the cases, and prints a row for each. The exit code is 1 if Chronik misses a goal, or a case can't be run."""

import argparse
import math
import os
import re
import shutil
import sys
from concurrent.futures import ProcessPoolExecutor

from harness import BINARY, KAFKA, print_table, record, run

from . import clients
from .brokers import CHRONIK_SIDE, KAFKA_SIDE
from .faults import FAULTS
from .goals import REACTION_SECONDS, Verdict
from .roles import Role
from .trial import Case, Outcome, exit_on_sigterm, run_case


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/bench/outages/run", description=__doc__)
    parser.add_argument("only", nargs="?", default="", help="a regular expression for the names of the cases to run")
    parser.add_argument("--list", action="store_true", help="only print the names")
    parser.add_argument("--rounds", type=int, default=1, help="how often each case runs (default: 1)")
    parser.add_argument("--jobs", type=int, default=1, help="cases at the same time; latencies need 1 (the default)")
    parser.add_argument("--keep", action="store_true", help="keep the logs of the nodes and the clients")
    parser.add_argument("--max-seconds", type=float, default=math.inf, help="shorten each fault, for a trial")
    parser.add_argument(
        "--no-goals", action="store_true", help="succeed despite missed goals, unless records are missing"
    )
    arguments = parser.parse_args()
    if not arguments.max_seconds > REACTION_SECONDS + 1:
        parser.error(f"--max-seconds must be more than {REACTION_SECONDS + 1}")
    if min(arguments.rounds, arguments.jobs) < 1:
        parser.error("--rounds and --jobs must be at least 1")
    try:
        arguments.only = re.compile(arguments.only)
    except re.error as error:
        parser.error(f"'{arguments.only}' is not a regular expression: {error}")
    return arguments


def all_cases() -> list[Case]:
    cases = []
    for fault in FAULTS:
        cases += [Case(CHRONIK_SIDE, fault.name, role) for role in fault.roles]
        cases.append(Case(KAFKA_SIDE, fault.name, Role.LEADER))
    return cases


def prepare(cases: list[Case]) -> None:
    """Fetches and builds all that the cases need, because their networks have no way out."""
    if os.geteuid() != 0:
        sys.exit("network namespaces need root")
    if missing := [it for it in ("ip", "nft", "go", "java", "mvn") if not shutil.which(it)]:
        sys.exit(f"not installed: {', '.join(missing)}")
    if any(it.side == CHRONIK_SIDE for it in cases) and not os.access(BINARY, os.X_OK):
        sys.exit(f"{BINARY} is missing: build it, or set CHRONIK_BIN")
    if any(it.side == KAFKA_SIDE for it in cases):
        run(KAFKA, "libraries", "broker")
    clients.build()


def show(verdict: Verdict) -> str:
    return verdict.figure if verdict.is_met else f"**{verdict.figure}**"


def cells(outcome: Outcome) -> list[str]:
    applications = [" / ".join(map(show, verdicts)) for verdicts in outcome.applications.values()]
    return [*applications, "; ".join(map(show, outcome.findings))]


def record_figures(case: Case, outcome: Outcome) -> None:
    for libraries, figures in outcome.figures.items():
        for metric, value in figures.items():
            record(f"{case.role}: {case.fault_name}, {libraries}", metric, value, side=case.side.name.lower())


def main() -> None:
    arguments = parse_arguments()
    cases = [it for it in all_cases() if arguments.only.search(str(it))]
    if not cases:
        sys.exit(f"no case matches '{arguments.only.pattern}'; --list shows their names")
    if arguments.list:
        print(*cases, sep="\n")
        return
    prepare(cases)
    cases = [it for it in cases for _ in range(arguments.rounds)]
    print("Each cell has the producer, and then the consumer. What misses its goal is bold.\n")
    print_table(["case", *clients.PROGRAMS, "also"], [])
    ours: list[Outcome] = []
    broken = 0
    exit_on_sigterm()
    pool = ProcessPoolExecutor(arguments.jobs, max_tasks_per_child=1)
    try:
        for case, future in [(it, pool.submit(run_case, it, arguments.keep, arguments.max_seconds)) for it in cases]:
            if error := future.exception():
                broken += 1
                print(f"{case} could not be run: {error}", file=sys.stderr)
            else:
                if case.side == CHRONIK_SIDE:
                    ours.append(future.result())
                record_figures(case, future.result())
                print("|", " | ".join([str(case), *cells(future.result())]), "|", flush=True)
    finally:
        pool.shutdown(cancel_futures=True)
    missed = sum(not it.is_met() for it in ours)
    print(f"\nOf {len(cases)} runs, Chronik missed a goal in {missed}, and {broken} could not be run.")
    has_passed = all(it.has_all_records for it in ours) if arguments.no_goals else not missed
    sys.exit(0 if has_passed and not broken else 1)


if __name__ == "__main__":
    main()
