"""Compares how long clients have waited with what the manual promises."""

from collections import defaultdict
from typing import NamedTuple

from ledger import events
from topics import LIBRARIES, ORDERS

# What a client adds with its default settings: franz-go asks for metadata at most every 5 s, and then connects.
CLIENT_SECONDS = 7


class Fault(NamedTuple):
    name: str
    began_ms: int
    # When the cluster was healthy again.
    ended_ms: int
    promised_seconds: float


def waits(path, answers):
    """The start and the end of each wait for one of these events, except while the client starts."""
    first_answer = None
    for time, event, fields in events(path):
        if event == "started":
            first_answer = None
        elif event in answers:
            first_answer = first_answer or time
            if (began := time - int(fields[-1])) >= first_answer:
                yield began, time


def deliveries(ledgers, since_ms):
    """From the acknowledgement of each record that no transaction holds back, until the cluster's follower has it."""
    writers = ledgers.glob("write.*-idempotent.log")
    acknowledged = {fields[0]: time for path in writers for time, event, fields in events(path) if event == "ack"}
    for time, event, fields in events(ledgers / "follow.main.log"):
        if event == "read" and fields[0] == ORDERS and acknowledged.get(fields[3], -1) >= since_ms:
            yield acknowledged[fields[3]], time


def clients(ledgers, first_fault_ms):
    """The name of each client, its waits, and the seconds that it may add itself."""
    for library in LIBRARIES:
        yield library, waits(ledgers / f"write.{library}-idempotent.log", ("ack",)), CLIENT_SECONDS
        # It looks for new leaders and for a new coordinator, one after the other.
        transactions = waits(ledgers / f"write.{library}-transactions.log", ("committed", "aborted"))
        yield f"{library} transactions", transactions, 2 * CLIENT_SECONDS
    # Before the faults it may still be starting.
    yield "consumer", deliveries(ledgers, first_fault_ms), CLIENT_SECONDS


def check_waits(ledgers, faults):
    """Prints the longest wait for each kind of fault, and returns the problems."""
    longest, problems = defaultdict(dict), {}
    for client, its_waits, own_seconds in clients(ledgers, faults[0].began_ms):
        for began, ended in its_waits:
            if (seconds := (ended - began) / 1000) < 0.1:
                continue
            during = [it for it in faults if it.began_ms <= ended and began <= it.ended_ms]
            worst = max(during, key=lambda it: it.promised_seconds, default=Fault("no fault", 0, 0, 0))
            longest[worst.name][client] = max(seconds, longest[worst.name].get(client, 0))
            if seconds > worst.promised_seconds + own_seconds:
                text = f"long wait: {client} has waited {seconds:.1f} s from {began} on, with {worst.name}"
                problems.setdefault((client, worst), text)
    for name, seconds in sorted(longest.items()):
        print(f"longest wait with {name}: {', '.join(f'{client} {it:.1f} s' for client, it in seconds.items())}")
    return list(problems.values())
