"""The faults, each with its goal."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field, replace

from chronik_tests.command import volume
from chronik_tests.network import CLIENTS, drop, packets

from . import goals
from .brokers import Brokers
from .goals import Goal, Verdict
from .name_server import NameServer
from .roles import Placement, Role

TOPIC = "outage"


@dataclass
class Scene:
    """What a fault can act on."""

    brokers: Brokers
    name_server: NameServer
    placement: Placement
    seconds: float
    # Pauses count from here. A fault may move it.
    start: float = field(default_factory=time.time)
    findings: list[Verdict] = field(default_factory=list)

    def seconds_left(self) -> float:
        return max(0, self.start + self.seconds - time.time())

    def cut(self, hosts: list[int], condition: str = "") -> None:
        """Drops packets between the faulty node and these hosts, in both directions."""
        node = [self.placement.faulty]
        drop(packets(node, hosts, condition), packets(hosts, node, condition))

    def wait_for(self, condition: Callable[[], bool]) -> bool:
        while self.seconds_left():
            if condition():
                return True
            time.sleep(0.1)
        return False


@dataclass(frozen=True)
class Fault:
    name: str
    # What it leaves in place lasts until the end of the scene.
    inject: Callable[[Scene], None]
    goal: Goal
    seconds: float = 60
    healthy_seconds: float = 3
    roles: tuple[Role, ...] = tuple(Role)
    has_volumes: bool = False
    has_recommended_settings: bool = False
    has_acks_1_producer: bool = False
    # Undoes what else it has left in place than dropped packets and slow DNS.
    repair: Callable[[Scene], None] = lambda _: None

    def shortened(self, seconds: float) -> Fault:
        return replace(self, seconds=min(self.seconds, seconds), healthy_seconds=min(self.healthy_seconds, seconds))


def slow_syncs(milliseconds: int) -> Fault:
    def inject(scene: Scene) -> None:
        volume("slow", scene.brokers.volume(scene.placement.faulty), milliseconds)

    def repair(scene: Scene) -> None:
        volume("resume", scene.brokers.volume(scene.placement.faulty))

    seconds = 60 + goals.REACTION_SECONDS
    name = f"disk slower by {milliseconds} ms"
    return Fault(name, inject, goals.healthy_latency, seconds, healthy_seconds=60, has_volumes=True, repair=repair)


def broken_link(is_to_controller: bool, is_one_way: bool) -> Fault:
    def inject(scene: Scene) -> None:
        peer = [scene.placement.others[0 if is_to_controller else 1]]
        if is_one_way:
            drop(packets([scene.placement.faulty], peer))
        else:
            scene.cut(peer)

    name = f"link to {'the controller' if is_to_controller else 'another node'} broken{' one way' * is_one_way}"
    return Fault(name, inject, goals.short_pause, roles=(Role.LEADER, Role.FOLLOWER) if is_to_controller else (*Role,))


def kill(scene: Scene) -> None:
    scene.brokers.cluster.control("kill", scene.placement.faulty)


def start(scene: Scene) -> None:
    scene.brokers.cluster.control("start", scene.placement.faulty)


def block_replication(scene: Scene) -> None:
    scene.cut(scene.placement.others, f"tcp dport {{ {', '.join(map(str, scene.brokers.replication_ports()))} }}")


def drop_large_packets(scene: Scene) -> None:
    scene.cut(scene.placement.others, "ip length > 1400")


def lose_packets(scene: Scene) -> None:
    scene.cut(scene.placement.others, "numgen random mod 100 < 20")


def cut_off_from_nodes(scene: Scene) -> None:
    scene.cut(scene.placement.others)


def vanish(scene: Scene) -> None:
    scene.cut([*scene.placement.others, CLIENTS])


def flap(scene: Scene) -> None:
    while scene.seconds_left():
        vanish(scene)
        time.sleep(min(3, scene.seconds_left()))
        drop()
        time.sleep(min(3, scene.seconds_left()))


def interrupt_with_slow_dns(scene: Scene) -> None:
    scene.name_server.delay_seconds = 5
    cut_off_from_nodes(scene)
    time.sleep(4)
    drop()
    scene.start = time.time()


def restart_with_slow_dns(scene: Scene) -> None:
    brokers = scene.brokers
    scene.name_server.delay_seconds = 5
    kill(scene)
    if not scene.wait_for(lambda: brokers.isr_sizes(TOPIC) == {2}):
        raise TimeoutError("the killed node has stayed in an ISR")
    started = time.time()
    start(scene)
    has_rejoined = scene.wait_for(lambda: brokers.isr_sizes(TOPIC) == {3})
    text = f"{'in sync' if has_rejoined else 'not in sync'} {time.time() - started:.0f} s after its start"
    scene.findings.append(Verdict(text, has_rejoined))


FAULTS = [
    Fault("killed", kill, goals.bounded_pause, seconds=30, repair=start),
    *map(slow_syncs, (50, 200, 3000)),
    *(broken_link(is_to_controller, is_one_way) for is_to_controller in (True, False) for is_one_way in (False, True)),
    Fault("replication port blocked", block_replication, goals.short_pause),
    Fault("large packets dropped", drop_large_packets, goals.short_pause),
    Fault("cut off from the nodes", cut_off_from_nodes, goals.short_pause, has_acks_1_producer=True),
    Fault("away for 3 s of every 6", flap, goals.few_pauses, seconds=300),
    Fault("20 % of packets lost", lose_packets, goals.few_pauses, seconds=300),
    Fault("slow DNS, cut off for 4 s", interrupt_with_slow_dns, goals.writes_resume_at_once, seconds=30),
    Fault("slow DNS, restarted", restart_with_slow_dns, goals.short_pause),
    Fault("vanished, default settings", vanish, goals.no_goal, seconds=90),
    Fault("vanished, recommended settings", vanish, goals.bounded_pause, seconds=40, has_recommended_settings=True),
]
