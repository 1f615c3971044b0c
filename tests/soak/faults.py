"""The faults. There is one at a time, except that the store fails whenever it likes.

Each returns the seconds for which the manual lets a write wait because of it.
"""

import contextlib
import json
import os
import shutil
import signal
import time

import machine
from nodes import wait_until

# docs/operate/failures.md: a disk counts as stalled after 5 s, and writes resume 1 to 4 s later.
STALL_SECONDS = 9
# For the recovery of the logs and an election, after all nodes were started at once.
START_SECONDS = 10


class Faults:
    def __init__(self, cluster, mirror, clients, rng, note):
        self.cluster, self.mirror, self.clients, self.rng, self.note = cluster, mirror, clients, rng, note
        # Its process runs to the end, so that a leak shows.
        self.survivor = rng.choice(cluster.nodes)
        self.mortal = [node for node in cluster.nodes if node is not self.survivor]
        self.deck, self.moves = [], 0

    def next(self):
        """Each kind comes once before any comes again."""
        if not self.deck:
            self.deck = [self.kill, self.restart, self.freeze, self.power_failure, self.hang, self.hang]
            self.deck += [self.damage_running, self.damage_stopped, self.move, self.kill_client, self.kill_mirror]
            self.rng.shuffle(self.deck)
        return self.deck.pop()

    def choose(self, among):
        chosen = self.rng.choice(among)
        self.note(chosen.name)
        return chosen

    def last(self, shortest, longest):
        time.sleep(seconds := self.rng.uniform(shortest, longest))
        return seconds

    def kill(self):
        node = self.choose(self.mortal)
        node.kill()
        self.last(0, 20)
        node.start()
        return 0

    def restart(self):
        node = self.choose(self.mortal)
        node.stop()
        self.last(0, 10)
        node.start()
        return 0

    def freeze(self):
        """A client that has sent a request to the node does not learn of the new leader before it answers."""
        node = self.choose(self.cluster.nodes)
        node.signal(signal.SIGSTOP)
        seconds = self.last(1, 6)
        node.signal(signal.SIGCONT)
        return seconds

    def cut_power(self, nodes):
        disks = [disk for node in nodes for disk in node.disks]
        for disk in disks:
            machine.volume("hang", disk)
        for node in nodes:
            node.signal(signal.SIGKILL)
        for disk in disks:
            machine.volume("power-off", disk)
        for node in nodes:
            node.wait()
        for disk in disks:
            machine.volume("power-on", disk)
        for node in nodes:
            node.start()

    def power_failure(self):
        self.cut_power([self.choose(self.mortal)])
        return STALL_SECONDS

    def power_failure_of_all(self):
        began = time.monotonic()
        self.cut_power(self.cluster.nodes)
        return time.monotonic() - began + START_SECONDS

    def hang(self):
        disk = self.rng.choice(self.choose(self.cluster.nodes).disks)
        self.note(disk.name)
        machine.volume("hang", disk)
        self.last(2, 25)
        machine.volume("resume", disk)
        return STALL_SECONDS

    def files(self, node, pattern):
        found = []
        for path in sorted(path for folder in node.data_dirs for path in folder.glob(pattern)):
            with contextlib.suppress(FileNotFoundError):  # Retention has deleted it.
                found += [path] * (path.is_file() and path.stat().st_size > 0)
        return found

    def overwrite(self, path):
        with contextlib.suppress(FileNotFoundError), open(path, "r+b", buffering=0) as file:
            size = os.fstat(file.fileno()).st_size
            position = self.rng.randrange(max(size, 1))
            if self.rng.random() < 0.7:
                flipped = bytes(byte ^ 1 << self.rng.randrange(8) for byte in os.pread(file.fileno(), 1, position))
                os.pwrite(file.fileno(), flipped, position)
                self.note(f"{path} has a flipped bit at {position}")
            else:
                position -= position % 4096
                os.pwrite(file.fileno(), bytes(min(4096, size - position)), position)
                self.note(f"{path} has zeros at {position}")

    def damage_running(self):
        node = self.choose(self.cluster.nodes)
        for path in self.rng.sample(self.files(node, "wal/*/*/*.log"), 3):
            self.overwrite(path)
        # Consumers, uploads and the node's own scrub get their chance to find it.
        self.last(0, 15)
        self.scrub(node)
        return 0

    def damage_stopped(self):
        node = self.choose(self.mortal)
        node.signal(self.rng.choice([signal.SIGKILL, signal.SIGTERM]))
        node.wait()
        path = self.rng.choice(self.files(node, self.rng.choice(["wal/*/*/*.log", "wal/*/*/*", "wal/__*/*", "*"])))
        harm = self.rng.choice(["overwrite", "overwrite", "cut", "delete", "delete with its directory"])
        self.note(f"{harm} {path}")
        if harm == "overwrite":
            self.overwrite(path)
        elif harm == "cut":
            os.truncate(path, self.rng.randrange(path.stat().st_size))
        elif harm == "delete" or not path.parent.name.isdigit():
            path.unlink()
        else:
            shutil.rmtree(path.parent)
        node.start()
        wait_until("the node is back", self.cluster.is_healthy)
        self.scrub(node)
        return 0

    def scrub(self, node):
        """Afterwards no damage is hidden, so the next one can't hit the last copy of a record."""
        wait_until("a scrub passes", lambda: self.cluster.administer(f"cluster scrub {node.number}", check=False))

    def move(self):
        node = self.choose(self.cluster.nodes)
        source, target = self.rng.sample(node.data_dirs, 2)
        listed = json.loads(self.cluster.run(f"broker log-dirs {node.number} --replicas --output json"))
        replicas = [it for folder in listed if folder["path"] == str(source) for it in folder["replicas"]]
        for it in self.rng.sample(replicas, min(len(replicas), 3)):
            self.note(partition := f"{it['topic']}:{it['partition']}")
            # A rebalance may have moved it away, or its topic may be gone.
            moved = self.cluster.run(f"broker move-replica {node.number} {partition} {target}", check=False)
            self.moves += moved is not None
        return 0

    def kill_client(self):
        client = self.choose(self.clients)
        client.restart()
        return 0

    def kill_mirror(self):
        node = self.mirror.nodes[0]
        node.kill()
        self.last(0, 10)
        node.start()
        return 0
