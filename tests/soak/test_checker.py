"""The checker passes a correct run, and finds each fault that is planted in it."""

import re
import tempfile
import unittest
from pathlib import Path

from checker import MOST_ACCEPTED_TWICE, Checker
from ledger import checksum
from topics import COMPACTION_LAG_MS, CONSUMER_GROUPS, COPIES, RETENTION_MS

# The id, topic, offset, key, value, transaction and intent of each record. The outcome of t3 is not noted.
RECORDS = [
    ("w-0", "orders", 0, "a", "x", "-", "-"),
    ("w-1", "orders", 1, "a", "y", "-", "-"),
    ("w-2", "orders", 2, "a", "z", "-", "-"),
    ("t-0", "payments", 0, "a", "x", "t1", "commit"),
    ("t-1", "payments", 2, "a", "y", "t2", "abort"),
    ("t-2", "payments", 4, "a", "z", "t3", "commit"),
    ("t-3", "events", 0, "a", "z", "t3", "commit"),
    ("w-3", "state", 0, "a", "x", "-", "-"),
    ("w-4", "state", 1, "b", "x", "-", "-"),
    ("w-5", "state", 2, "a", "y", "-", "-"),
    ("w-6", "state", 3, "b", "-", "-", "-"),
]


def read_lines(*topics):
    return "".join(
        f"5 read {name} 0 {offset} {record} {checksum(key, value)}\n"
        for record, topic, offset, key, value, _, intent in RECORDS
        for name in ([topic, *COPIES] if topic == "orders" else [topic])
        if intent != "abort" and (name in topics or not topics)
    )


def correct_run():
    sent = [f"1 send {r[0]} {r[1]} 0 {r[3]} {checksum(r[3], r[4])} {r[5]} {r[6]}\n" for r in RECORDS]
    acks = [f"2 ack {record} {offset} 1\n" for record, _, offset, *_ in RECORDS]
    member = "4 assigned orders 0\n" + read_lines("orders", "payments", "events") + "6 saved orders 0 2\n"
    return {
        "write.a.sent": "".join(sent),
        "write.a.log": "".join(acks) + "3 committed t1 1\n3 aborted t2 1\n",
        "follow.a.log": read_lines(),
        "final.a.log": read_lines() + "9 finished\n",
        "reread.orders.0.log": read_lines("orders") + "9 finished\n",
        "share.a.log": read_lines("orders") + "6 accepted w-0\n",
        **{f"{group}.a.log": member for group in CONSUMER_GROUPS},
    }


def read_again(record):
    return "7 assigned orders 0\n" + re.search(f".* {record} .*\n", read_lines("orders"))[0]


class CheckerTest(unittest.TestCase):
    def expect(self, kinds, *changes):
        """A change has the patterns of a ledger's name and of its text, and what replaces that."""
        ledgers = correct_run()
        for names, pattern, replacement in changes:
            before = dict(ledgers)
            for name in filter(re.compile(names).match, ledgers):
                ledgers[name] = re.sub(pattern, replacement, ledgers[name])
            self.assertNotEqual(ledgers, before)
        with tempfile.TemporaryDirectory() as folder:
            for name, text in ledgers.items():
                Path(folder, name).write_text(text)
            self.assertEqual({it.split(":")[0] for it in Checker(folder).run()}, set(kinds))

    def test_a_correct_run_passes(self):
        self.expect([])

    def test_a_record_that_is_acknowledged_without_an_offset_must_be_read(self):
        self.expect([], ("write.a.log", "(ack w-1|ack t-1) .", r"\1 -1"))
        unknown_offset = ("write.a.log", "ack w-1 1", "ack w-1 -1")
        self.expect(["lost record"], unknown_offset, ("final", ".* orders 0 1 .*\n", ""))
        self.expect(["lost record"], unknown_offset, (".*log", ".* read .* w-1 .*\n", ""))

    def test_losses_are_found(self):
        for ledger in ("follow", "final", "reread"):
            self.expect(["lost record"], (ledger, ".* orders 0 1 .*\n", ""))
        self.expect(["lost record"], ("final", ".* orders 0 2 .*\n", ""))
        self.expect([], ("reread", ".* orders 0 2 .*\n", ""))
        self.expect(["unfinished read"], ("final", "9 finished\n", ""))
        for group in (*CONSUMER_GROUPS, "share"):
            self.expect(["skipped record"], (group, ".* orders 0 1 .*\n", ""))

    def test_a_transaction_is_whole_or_missing(self):
        self.expect(["lost record", "skipped record"], (".", ".* read .* t-0 .*\n", ""))
        self.expect(["lost record", "skipped record"], (".", ".* read .* t-3 .*\n", ""))
        self.expect([], (".", ".* read .* t-[23] .*\n", ""))
        aborted = f"5 read payments 0 2 t-1 {checksum('a', 'y')}\n"
        self.expect(["aborted record"], ("follow", "(?=5 read payments 0 4)", aborted))

    def test_only_expired_records_may_be_gone(self):
        removal = ("final", ".* orders 0 0 .*\n", "")
        older = ("write", "1 send w-0", "0 send w-0")
        self.expect([], removal, older, ("final", "9 finished", f"{RETENTION_MS} finished"))
        self.expect(["lost record"], removal, older, ("final", "9 finished", f"{RETENTION_MS - 1} finished"))
        self.expect(["nothing to compare"], ("final", "9 finished", f"{RETENTION_MS + 1} finished"))

    def test_compaction_keeps_the_newest_value_and_brings_none_back(self):
        later = ("final", "(?m)^[59] ", f"{1 + COMPACTION_LAG_MS} ")
        self.expect([], later, ("final", ".* w-[346] .*\n", ""))
        self.expect(["lost record"], later, ("final", ".* w-5 .*\n", ""))
        self.expect(["lost record"], later, ("final", ".* w-6 .*\n", ""))

    def test_compaction_removes_no_young_record(self):
        for ledger in ("follow", "final"):
            self.expect(["lost record"], (ledger, ".* w-3 .*\n", ""))

    def test_changes_are_found(self):
        self.expect(["wrong record"], ("final", r"(orders 0 1 w-1) \d+", r"\1 7"))
        self.expect(
            ["changed record", "lost record"],
            ("final", "payments 0 0 t-0", "payments 0 4 t-0"),
            ("final", ".* t-2 .*\n", ""),
        )

    def test_duplicates_and_a_wrong_order_are_found(self):
        again = f"5 read events 0 1 t-3 {checksum('a', 'z')}\n"
        self.expect(["repeated record"], (".", "(5 read events.*\n)", r"\g<1>" + again))
        self.expect(["reordered record"], (".", "t-0", "t-9"))
        self.expect(["repeated read"], ("follow", "(.* events .*\n)", r"\1\1"))
        self.expect(["wrong copy"], (".", f".* {COPIES[0]} 0 1 .*\n", ""))

    def test_a_group_repeats_only_what_it_has_not_committed(self):
        self.expect([], ("classic", r"\Z", read_again("w-2")))
        self.expect(["repeated read"], ("classic", r"\Z", read_again("w-1")))
        self.expect(["repeated read"], ("share", r"\Z", "7 accepted w-0\n"))
        self.expect(["repeated read"], ("share", r"\Z", read_again("w-0").replace("5 read", "9000 read")))

    def test_a_share_group_accepts_again_only_what_it_had_fetched_before(self):
        again = read_again("w-0").replace("5 read", "8 read") + "9 accepted w-0\n"
        in_advance = ("share", "(?=6 accepted)", "5 fetched w-0\n")
        self.expect([], in_advance, ("share", r"\Z", again))
        self.expect(["repeated read"], ("share", r"\Z", again))
        self.expect(["repeated read"], in_advance, ("share", r"\Z", "7 fetched w-0\n" + again))
        self.expect(["repeated read"], in_advance, ("share", r"\Z", again * (MOST_ACCEPTED_TWICE + 1)))
