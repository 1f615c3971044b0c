"""Delays all packets to and from one host. It runs in a process of its own, because many kernels lack netem."""

import contextlib
import fcntl
import multiprocessing
import os
import select
import struct
import subprocess
import time
from collections import deque
from collections.abc import Callable, Iterator

TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x4004_54CA, 0x0002, 0x1000
# Large packets, so that Python can forward some hundred MB/s.
MTU = 9000
# In each direction. More are dropped, as by a router.
MAX_PACKETS = 20_000


def open_tap(name: str, bridge: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH", name.encode(), IFF_TAP | IFF_NO_PI))
    command = f"ip link set {name} mtu {MTU} txqueuelen {MAX_PACKETS} master {bridge} up"
    subprocess.run(command.split(), check=True)
    return tap


def forward(near: int, far: int, round_trip_seconds: Callable[[], float]) -> None:
    # By the device at which they leave: when each packet is due.
    queues: dict[int, deque[tuple[float, bytes]]] = {near: deque(), far: deque()}
    while True:
        next_due = min((queue[0][0] for queue in queues.values() if queue), default=None)
        timeout = None if next_due is None else max(0, next_due - time.monotonic())
        readable, _, _ = select.select([near, far], [], [], timeout)
        for source in readable:
            queue, due = queues[far if source == near else near], time.monotonic() + round_trip_seconds() / 2
            with contextlib.suppress(BlockingIOError):
                for _ in range(100):
                    packet = os.read(source, 2 * MTU)
                    if len(queue) < MAX_PACKETS:
                        queue.append((due, packet))
        now = time.monotonic()
        for destination, queue in queues.items():
            while queue and queue[0][0] <= now:
                os.write(destination, queue.popleft()[1])


@contextlib.contextmanager
def delay_line(node: int) -> Iterator[Callable[[float], None]]:
    """Moves a node behind the line, before it starts. Yields a function that sets the round trip, in seconds."""
    for command in (f"ip link add far up mtu {MTU} type bridge", f"ip link set port{node} master far"):
        subprocess.run(command.split(), check=True)
    context = multiprocessing.get_context("fork")
    round_trip = context.RawValue("d", 0)
    taps = open_tap("line-near", "switch"), open_tap("line-far", "far")
    process = context.Process(target=forward, args=(*taps, lambda: round_trip.value), daemon=True)
    process.start()
    try:
        yield lambda seconds: setattr(round_trip, "value", seconds)
    finally:
        process.kill()
