"""Compares how long clients have waited with what the manual promises."""

from collections import defaultdict
from typing import NamedTuple

from ledger import events

# What a client adds with its default settings: franz-go asks for metadata at most every 5 s, and then connects.
CLIENT_SECONDS = 7


class Fault(NamedTuple):
    name: str
    began_ms: int
    # When the cluster was healthy again.
    ended_ms: int
    promised_seconds: float


def waits(path):
    """The start and the end of each wait for an acknowledgement, except while the client starts."""
    first_answer = None
    for time, event, fields in events(path):
        if event == "started":
            first_answer = None
        elif event == "ack":
            first_answer = first_answer or time
            if (began := time - int(fields[-1])) >= first_answer:
                yield began, time


def check_waits(ledgers, faults):
    """Prints the longest wait for each kind of fault, and returns the problems."""
    longest, problems = defaultdict(dict), {}
    for path in sorted(ledgers.glob("write.*-idempotent.log")):
        library = path.name.removeprefix("write.").removesuffix("-idempotent.log")
        for began, ended in waits(path):
            if (seconds := (ended - began) / 1000) < 0.1:
                continue
            during = [it for it in faults if it.began_ms <= ended and began <= it.ended_ms]
            worst = max(during, key=lambda it: it.promised_seconds, default=Fault("no fault", 0, 0, 0))
            longest[worst.name][library] = max(seconds, longest[worst.name].get(library, 0))
            if seconds > worst.promised_seconds + CLIENT_SECONDS:
                text = f"long wait: {library} has waited {seconds:.1f} s from {began} on, with {worst.name}"
                problems.setdefault((library, worst), text)
    for name, seconds in sorted(longest.items()):
        print(f"longest wait with {name}: {', '.join(f'{library} {it:.1f} s' for library, it in seconds.items())}")
    return list(problems.values())
