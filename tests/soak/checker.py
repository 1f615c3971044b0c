"""Compares what was sent and acknowledged with what was read. It knows only the ledgers, and nothing of the broker.

The name of a ledger tells what its client promises:

    write.*             a writer
    follow.*            has read all topics from the beginning to the end, without a restart
    GROUP.*             a member of this group
    reread.TOPIC.*      has read what this topic had at one time
    final.*             has read what all topics had after the last write
"""

import bisect
import math
import sys
from collections import Counter, defaultdict
from pathlib import Path
from typing import NamedTuple

from ledger import TOMBSTONE, checksum, events
from topics import (
    COMPACTED,
    COMPACTION_LAG_MS,
    CONSUMER_GROUPS,
    COPIES,
    ORDERS,
    READ_BY_GROUPS,
    RETENTION_MS,
    SHARE_GROUP,
)

SHOWN_OF_A_KIND = 5
# A client notes a record a little after it has received it.
NOTING_MS = 2000
# After a change of leader, a share group may get a record again before it accepts the first delivery. That is rare.
MOST_ACCEPTED_TWICE = 100


class Sent(NamedTuple):
    time: int
    topic: str
    partition: int
    key: str
    crc: int
    transaction: str
    intent: str

    def is_tombstone(self):
        return self.crc == checksum(self.key, TOMBSTONE)


def reads(path):
    """The time, the partition as a pair, the offset and the id of each record that a client has read."""
    for time, event, fields in events(path):
        if event == "read":
            yield time, (fields[0], int(fields[1])), int(fields[2]), fields[3]


def acceptances(path):
    """The time and the id of each record that a member has accepted, and the time at which it had received it."""
    fetched, received = {}, {}
    for time, event, fields in events(path):
        if event == "fetched":
            fetched[fields[0]] = time
        elif event == "read":
            received[fields[3]] = fetched.get(fields[3], time)
        elif event == "accepted":
            yield time, fields[0], received.pop(fields[0], math.inf)


class Checker:
    def __init__(self, folder):
        self.folder, self.problems, self.counts = Path(folder), [], Counter()
        self.kinds, self.sent = Counter(), {}
        # For each partition, the id at each offset that anybody has seen. Later only those that are committed.
        self.logs = defaultdict(dict)
        self.committed, self.superseded = set(), set()
        # Records that were acknowledged without an offset.
        self.unplaced = set()
        # The time of the last event of each ledger.
        self.ended = defaultdict(int)

    def report(self, kind, text):
        self.kinds[kind] += 1
        if self.kinds[kind] <= SHOWN_OF_A_KIND:
            self.problems.append(f"{kind}: {text}")

    def ledgers(self, prefix):
        return sorted(self.folder.glob(f"{prefix}.*log"))

    def run(self):
        """Returns the problems."""
        self.load_sent()
        for path in sorted(self.folder.glob("*.log")):
            self.load_observations(path)
        self.keep_committed()
        self.check_unplaced()
        self.check_order()
        self.check_copies()
        for path in self.ledgers("follow"):
            self.check_reader(path, lambda *_: False)
        for path in self.ledgers("reread") + self.ledgers("final"):
            self.check_snapshot(path)
        for group in CONSUMER_GROUPS:
            self.check_group(group)
        self.check_share_group()
        more = [f"{kind}: {count} in all" for kind, count in self.kinds.items() if count > SHOWN_OF_A_KIND]
        return self.problems + more

    def load_sent(self):
        for path in self.folder.glob("*.sent"):
            for time, _, (record, topic, partition, key, crc, transaction, intent) in events(path):
                topic, key, intent = map(sys.intern, (topic, key, intent))
                self.sent[record] = Sent(time, topic, int(partition), key, int(crc), transaction, intent)

    def load_observations(self, path):
        for time, event, fields in events(path):
            self.ended[path] = max(time, self.ended[path])
            if event == "ack":
                self.counts["acknowledged records"] += 1
                sent = self.sent[fields[0]]
                if fields[1] == "-1":
                    self.unplaced.add(fields[0])
                else:
                    self.place(path, (sent.topic, sent.partition), int(fields[1]), fields[0])
            elif event in ("committed", "aborted"):
                self.counts[f"{event} transactions"] += 1
                if event == "committed":
                    self.committed.add(fields[0])
            elif event == "read":
                self.counts["reads"] += 1
                self.load_read(path, (fields[0], int(fields[1])), int(fields[2]), fields[3], int(fields[4]))

    def load_read(self, path, partition, offset, record, crc):
        sent, origin = self.sent.get(record), ORDERS if partition[0] in COPIES else partition[0]
        if not sent or (sent.topic, sent.partition, sent.crc) != (origin, partition[1], crc):
            self.report("wrong record", f"{path.name} has read {record} with CRC {crc} at {partition} {offset}")
        elif sent.intent == "abort":
            self.report("aborted record", f"{path.name} has read {record} at {partition} {offset}")
        else:
            # A transaction whose writer was killed may have committed. If so, all its records are due.
            self.committed.add(sent.transaction)
            self.place(path, partition, offset, record)

    def place(self, path, partition, offset, record):
        if (other := self.logs[partition].setdefault(offset, record)) != record:
            self.report("changed record", f"{partition} {offset} is {other}, but {record} for {path.name}")

    def keep_committed(self):
        self.committed.add("-")
        for partition, log in self.logs.items():
            pairs = sorted(it for it in log.items() if self.sent[it[1]].transaction in self.committed)
            self.logs[partition] = dict(pairs)
            if partition[0] == COMPACTED:
                newest = {self.sent[record].key: record for _, record in pairs}
                self.superseded |= {record for _, record in pairs} - set(newest.values())

    def check_unplaced(self):
        """If one reader has found such a record, the other checks expect it at that offset."""
        for record in sorted(self.unplaced):
            sent = self.sent[record]
            if sent.transaction in self.committed and record not in self.logs[sent.topic, sent.partition].values():
                self.report("lost record", f"{record} was acknowledged without an offset, and was never read")

    def check_order(self):
        for partition, log in self.logs.items():
            last, seen = {}, set()
            for offset, record in log.items():
                writer, _, number = record.rpartition("-")
                if record in seen:
                    self.report("repeated record", f"{record} is again at {partition} {offset}")
                elif int(number) < last.get(writer, -1):
                    self.report("reordered record", f"{record} at {partition} {offset} follows {last[writer]}")
                last[writer] = int(number)
                seen.add(record)

    def check_copies(self):
        for (topic, index), log in list(self.logs.items()):
            for copy in COPIES if topic == ORDERS else ():
                copied, originals = list(self.logs.get((copy, index), {}).values()), list(log.values())
                if copied != originals:
                    same = next(
                        (at for at, it in enumerate(zip(copied, originals, strict=False)) if it[0] != it[1]), None
                    )
                    where = "the end" if same is None else f"{copied[same]} instead of {originals[same]}"
                    self.report("wrong copy", f"{copy}:{index} has {len(copied)} of {len(originals)}; at {where}")

    def check_reader(self, path, may_lack, topic=None):
        """`may_lack` gets a `Sent`, and whether the reader has read a later record of that partition."""
        seen, last, newest = defaultdict(dict), {}, {}
        for time, partition, offset, record in reads(path):
            if offset <= last.get(partition, -1):
                self.report("repeated read", f"{path.name} has read {partition} {offset} after {last[partition]}")
            last[partition] = offset
            seen[partition][offset] = time
            if partition[0] == COMPACTED and record in self.sent:
                newest[partition, self.sent[record].key] = offset
        for partition, log in self.logs.items():
            offsets = sorted(seen[partition])
            for offset, record in log.items() if topic in (None, partition[0]) else ():
                if offset in seen[partition] or may_lack(self.sent[record], offset < last.get(partition, -1)):
                    continue
                following = bisect.bisect(offsets, offset)
                passed = seen[partition][offsets[following]] if following < len(offsets) else self.ended[path]
                is_young = passed < self.sent[record].time + COMPACTION_LAG_MS
                if is_young or not self.may_be_compacted(partition, offset, record, newest):
                    self.report("lost record", f"{path.name} lacks {record} at {partition} {offset}")
                else:
                    self.counts["records that compaction has kept from a reader"] += 1

    def may_be_compacted(self, partition, offset, record, newest_read):
        """A tombstone may be gone, unless the reader is left with an earlier value of its key."""
        if record in self.superseded:
            return True
        sent = self.sent[record]
        if not sent.is_tombstone():
            return False
        earlier = self.logs[partition].get(newest_read.get((partition, sent.key)))
        return earlier is None or self.sent[earlier].is_tombstone()

    def check_snapshot(self, path):
        finished = [time for time, event, _ in events(path) if event == "finished"]
        if not finished:
            return self.report("unfinished read", path.name)
        is_final = path.name.startswith("final")

        def has_expired(sent):
            return sent.topic != COMPACTED and sent.time + RETENTION_MS <= finished[0]

        def may_lack(sent, has_passed):
            return has_expired(sent) or not (is_final or has_passed)

        for partition, log in self.logs.items() if is_final else ():
            if log and has_expired(self.sent[next(reversed(log.values()))]):
                self.report("nothing to compare", f"all records of {partition} had expired when {path.name} ended")
        self.check_reader(path, may_lack, None if is_final else path.name.split(".")[1])

    def check_group(self, group):
        """Records may be read again after an assignment, but not those whose offsets were committed before it."""
        members, saved, seen = self.ledgers(group), defaultdict(list), defaultdict(set)
        for path in members:
            for time, event, fields in events(path):
                if event == "saved":
                    self.counts["committed offsets"] += 1
                    saved[fields[0], int(fields[1])].append((time, int(fields[2])))
        for commits in saved.values():
            commits.sort()
        for path in members:
            position = {}
            for time, event, fields in events(path):
                if event == "assigned":
                    partition = fields[0], int(fields[1])
                    before = bisect.bisect_left(saved[partition], (time,))
                    position[partition] = saved[partition][before - 1][1] if before else 0
                elif event == "read":
                    partition, offset = (fields[0], int(fields[1])), int(fields[2])
                    if offset < position.get(partition, 0):
                        self.report("repeated read", f"{path.name} has read {partition} {offset} again, at {time}")
                    position[partition] = offset + 1
                    seen[partition].add(offset)
        self.check_all_seen(group, READ_BY_GROUPS, seen)

    def check_share_group(self):
        members, accepted, seen = self.ledgers(SHARE_GROUP), {}, defaultdict(set)
        for time, record, received in sorted(it for path in members for it in acceptances(path)):
            if record in accepted:
                self.counts["accepted twice"] += 1
                if received > accepted[record] or self.counts["accepted twice"] > MOST_ACCEPTED_TWICE:
                    self.report("repeated read", f"the share group has accepted {record} twice")
            accepted.setdefault(record, time)
        for path in members:
            for time, partition, offset, record in reads(path):
                if time > accepted.get(record, time) + NOTING_MS:
                    self.report("repeated read", f"{path.name} has read {record} at {time}, after it was accepted")
                seen[partition].add(offset)
        self.counts["accepted by the share group"] = len(accepted)
        self.check_all_seen(SHARE_GROUP, (ORDERS,), seen)

    def check_all_seen(self, group, topics, seen):
        for partition, log in self.logs.items():
            for offset in sorted(log.keys() - seen[partition]) if partition[0] in topics else ():
                self.report("skipped record", f"the group {group} has not read {partition} {offset}")


if __name__ == "__main__":
    checker = Checker(sys.argv[1])
    problems = checker.run()
    print(dict(checker.counts), *problems, sep="\n")
    sys.exit(bool(problems))
