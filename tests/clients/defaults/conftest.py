"""Starts each driver and cluster when it is first needed, and runs the cases of consumers in the background."""

import threading
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pytest
from chronik_tests.cluster import Cluster

from . import cases
from .cases import Case
from .clusters import Setup, Topic
from .drivers import Client, Driver
from .groups import Group, Mode

# A case mostly waits, but has up to 28 consumers.
CONCURRENT_CASES = 5

type Outcomes = dict[tuple[Mode, Client], Future[None]]


class Processes:
    def __init__(self, folder: Path) -> None:
        self.folder, self.threads = folder, ThreadPoolExecutor(CONCURRENT_CASES)
        self.drivers: dict[str, Driver] = {}
        self.clusters: dict[Setup, Cluster] = {}
        self.lock = threading.Lock()

    def driver(self, library: str) -> Driver:
        with self.lock:
            if library not in self.drivers:
                self.drivers[library] = Driver(library, self.folder)
            return self.drivers[library]

    def cluster(self, setup: Setup) -> Cluster:
        with self.lock:
            if setup not in self.clusters:
                self.clusters[setup] = setup.start(self.folder, len(self.clusters))
            return self.clusters[setup]

    def run(self, case: Case, selected: list[tuple[Mode, Client]]) -> Outcomes:
        topic = Topic(self.cluster(case.setup), case.name, case.partitions)
        groups = [Group(topic, self.driver(client.library), client, mode) for mode, client in selected]
        return dict(zip(selected, cases.run(case, topic, groups), strict=True))

    def stop(self) -> None:
        # After Ctrl-C, cases are still running. They fail without their drivers, but may start a node before that.
        self.threads.shutdown(wait=False, cancel_futures=True)
        with self.lock:
            for driver in self.drivers.values():
                driver.stop()
        self.threads.shutdown()
        for cluster in self.clusters.values():
            cluster.stop()


@pytest.fixture(scope="session")
def processes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Processes]:
    processes = Processes(tmp_path_factory.mktemp("defaults", numbered=False))
    yield processes
    processes.stop()


@pytest.fixture(scope="session", autouse=True)
def outcomes(request: pytest.FixtureRequest, processes: Processes) -> dict[Case, Future[Outcomes]]:
    """Each case runs once, with the groups of all its tests that are selected."""
    selected = defaultdict(list)
    for item in request.session.items:
        parameters = item.callspec.params if hasattr(item, "callspec") else {}
        if "case" in parameters:
            selected[parameters["case"]].append((parameters["mode"], parameters["client"]))
    return {case: processes.threads.submit(processes.run, case, groups) for case, groups in selected.items()}
