"""What applications may notice of a fault. A goal turns what one has seen into a figure, and judges that."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from .timeline import Period, Timeline

# How long the cluster may take to work around a fault.
REACTION_SECONDS = 5
# The longest wait of each library before a retry. franz-go asks for metadata at most every 5 s.
BACKOFF_SECONDS = {"Java": 1, "librdkafka": 1, "franz-go": 5}
# A shorter gap counts as latency.
LEAST_PAUSE_SECONDS = 1


@dataclass(frozen=True)
class Observation:
    """What the producer (`kind` is "ack") or the consumer ("read") of an application has seen."""

    library: str
    kind: str
    timeline: Timeline
    # When each record that it waits for was due.
    sent: Mapping[str, float]
    healthy: Period
    faulty: Period

    @property
    def pause(self) -> Period:
        """The longest one during the fault."""
        return self.timeline.longest_pause(self.kind, self.faulty)

    @property
    def is_still_paused(self) -> bool:
        """Whether that pause has lasted until the end of the case."""
        return self.pause.end == self.faulty.end and self.pause.seconds >= LEAST_PAUSE_SECONDS

    @property
    def settled_p99(self) -> float:
        """During the fault, after the time in which the cluster may work around it."""
        return self.timeline.p99(self.kind, self.sent, Period(self.faulty.start + REACTION_SECONDS, self.faulty.end))


def worst_figures(observations: Sequence[Observation]) -> dict[str, float]:
    """The samples for the manual, by their metric."""
    return {
        "longest pause s": max(it.pause.seconds for it in observations),
        "clients still paused": sum(it.is_still_paused for it in observations),
        "p99 ms": 1000 * max(it.settled_p99 for it in observations),
    }


class Verdict(NamedTuple):
    figure: str
    is_met: bool


Goal = Callable[[Observation], Verdict]


def pause_within(seen: Observation, seconds: float) -> Verdict:
    pause = seen.pause
    if seen.is_still_paused:
        return Verdict(f"over {pause.seconds:.0f} s", False)
    return Verdict(f"{pause.seconds:.1f} s", pause.seconds <= seconds)


def short_pause(seen: Observation) -> Verdict:
    return pause_within(seen, REACTION_SECONDS + BACKOFF_SECONDS[seen.library])


def bounded_pause(seen: Observation) -> Verdict:
    return pause_within(seen, 15)


def writes_resume_at_once(seen: Observation) -> Verdict:
    return pause_within(seen, 3) if seen.kind == "ack" else short_pause(seen)


def no_goal(seen: Observation) -> Verdict:
    """For pauses that the client's timeouts decide."""
    return short_pause(seen)._replace(is_met=True)


def few_pauses(seen: Observation) -> Verdict:
    """One endless pause must not pass, so the longest is limited too."""
    count = seen.timeline.count_pauses(seen.kind, seen.faulty, LEAST_PAUSE_SECONDS)
    longest = bounded_pause(seen)
    return Verdict(f"{count} × {longest.figure}" if count else "none", count <= 2 and longest.is_met)


def healthy_latency(seen: Observation) -> Verdict:
    before, after = seen.timeline.p99(seen.kind, seen.sent, seen.healthy), seen.settled_p99
    return Verdict(f"{before * 1000:.0f} → {after * 1000:.0f} ms", after <= 2 * before)
