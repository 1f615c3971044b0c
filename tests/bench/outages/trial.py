"""One fault on one node of a new cluster, from its start to the check that no record is lost."""

import contextlib
import signal
import sys
import time
from dataclasses import dataclass

from chronik_tests.network import drop, new_network
from harness import wait_until

from . import goals
from .brokers import BOOTSTRAP, Brokers, Side, running
from .clients import PARTITIONS, PROGRAMS, Application, recommended_settings
from .faults import FAULTS, TOPIC, Fault, Scene
from .goals import Observation, Verdict
from .name_server import NameServer
from .roles import Placement, Role, place
from .timeline import Period, Timeline

ACKS_1 = "acks-1"


@dataclass(frozen=True)
class Case:
    side: Side
    fault_name: str
    role: Role

    def __str__(self) -> str:
        return f"{self.side.name}, {self.role}: {self.fault_name}"


@dataclass(frozen=True)
class Outcome:
    # For each library, its producer and its consumer.
    applications: dict[str, tuple[Verdict, ...]]
    findings: list[Verdict]
    has_all_records: bool
    # For each library and for "all", the values by their metric.
    figures: dict[str, dict[str, float]]

    def is_met(self) -> bool:
        return all(it.is_met for verdicts in (*self.applications.values(), self.findings) for it in verdicts)


def exit_on_sigterm() -> None:
    """Without this, a case would leave its volumes behind."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("interrupted"))


def run_case(case: Case, keeps_logs: bool, max_seconds: float) -> Outcome:
    """Needs a process of its own, because that stays in the network of the case."""
    exit_on_sigterm()
    fault = next(it for it in FAULTS if it.name == case.fault_name).shortened(max_seconds)
    with new_network(keeps_folder=keeps_logs) as folder:
        name_server = NameServer()
        with running(case.side, folder, fault.has_volumes) as brokers:
            outcome = observe(fault, case.role, brokers, name_server)
    if keeps_logs:
        outcome.findings.append(Verdict(f"logs in {folder}", True))
    return outcome


def start_applications(
    stack: contextlib.ExitStack, fault: Fault, brokers: Brokers, placement: Placement
) -> dict[str, Application]:
    applications = {}

    def start(name: str, library: str, topic: str, settings: list[str]) -> None:
        group = brokers.group_name(name, placement.coordinators)
        applications[name] = Application(brokers.folder, name, library, [BOOTSTRAP, topic, group, *settings])
        stack.callback(applications[name].stop)

    brokers.create_topic(TOPIC, placement.replicas)
    for library in PROGRAMS:
        start(library, library, TOPIC, recommended_settings(library) if fault.has_recommended_settings else [])
    if fault.has_acks_1_producer:
        brokers.create_topic(ACKS_1, placement.replicas)
        start(ACKS_1, "librdkafka", ACKS_1, ["acks=1"])
    return applications


def is_steady(application: Application) -> bool:
    """Whether it has written and read all partitions without a pause for the last 3 s."""
    now, timeline = time.time(), application.timeline()
    return all(timeline.longest_pause(kind, Period(now - 3, now)).seconds < 0.5 for kind in ("ack", "read"))


def observe(fault: Fault, role: Role, brokers: Brokers, name_server: NameServer) -> Outcome:
    wait_until("a controller", lambda: brokers.controller() is not None)
    controller = brokers.controller()
    assert controller, "the controller has changed before the fault"
    placement = place(role, controller)
    with contextlib.ExitStack() as stack:
        applications = start_applications(stack, fault, brokers, placement)
        wait_until("a steady flow of records", lambda: all(map(is_steady, applications.values())), 1)
        healthy = Period(time.time(), time.time() + fault.healthy_seconds)
        time.sleep(fault.healthy_seconds)
        assert brokers.controller() == controller, "the controller has changed before the fault"
        leaders = [leader for leader, _ in brokers.partitions(TOPIC)]
        assert leaders == [it[0] for it in placement.replicas], "a leader has changed before the fault"
        scene = Scene(brokers, name_server, placement, fault.seconds)
        stack.callback(end_fault, fault, scene)
        fault.inject(scene)
        time.sleep(scene.seconds_left())
        faulty = Period(scene.start, time.time())
        timelines = {name: it.timeline() for name, it in applications.items()}

    if acks_1 := timelines.pop(ACKS_1, None):
        scene.findings.append(check_acks_1(brokers, acks_1, faulty))
    missing_records = check_records(brokers, list(timelines.values()))
    all_sent = {key: due for it in timelines.values() for key, due in it.times("sent").items()}
    observations = {
        library: [
            Observation(library, kind, timeline, sent, healthy, faulty)
            for kind, sent in (("ack", timeline.times("sent")), ("read", all_sent))
        ]
        for library, timeline in timelines.items()
    }
    verdicts = {library: tuple(map(fault.goal, seen)) for library, seen in observations.items()}
    observations["all"] = [it for seen in observations.values() for it in seen]
    figures = {clients: goals.worst_figures(seen) for clients, seen in observations.items()}
    return Outcome(verdicts, scene.findings + missing_records, not missing_records, figures)


def end_fault(fault: Fault, scene: Scene) -> None:
    drop()
    scene.name_server.delay_seconds = 0
    fault.repair(scene)


def stored_keys(brokers: Brokers, topic: str) -> set[str]:
    brokers.wait_until_in_sync(topic)
    return brokers.read_keys(topic, PARTITIONS)


def check_records(brokers: Brokers, timelines: list[Timeline]) -> list[Verdict]:
    """Each record that was acknowledged or read must be there, and no producer may have given up on one."""
    promised = {key for it in timelines for kind in ("ack", "read") for key in it.times(kind)}
    lost = len(promised - stored_keys(brokers, TOPIC))
    failed = sum(len(it.times("failed")) for it in timelines)
    return [Verdict(f"{count} records {what}", False) for count, what in ((lost, "LOST"), (failed, "failed")) if count]


def check_acks_1(brokers: Brokers, timeline: Timeline, faulty: Period) -> Verdict:
    """What a node acknowledges alone while it is cut off is lost, so it must stop soon."""
    stored = stored_keys(brokers, ACKS_1)
    lost = [when - faulty.start for key, when in timeline.times("ack").items() if key not in stored]
    if not lost:
        return Verdict("acks=1 lost nothing", True)
    return Verdict(f"acks=1 lost records for {max(lost):.0f} s", max(lost) <= goals.REACTION_SECONDS)
