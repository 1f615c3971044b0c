"""Pauses and latencies, from the times at which an application has sent and received records."""

import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple


class Event(NamedTuple):
    time: float
    kind: str
    partition: int
    key: str


class Period(NamedTuple):
    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start


@dataclass(frozen=True)
class Timeline:
    partition_count: int
    events: list[Event]

    def times(self, kind: str) -> dict[str, float]:
        """For each key, the time of its first event of this kind."""
        return {it.key: it.time for it in sorted(self.events, reverse=True) if it.kind == kind}

    def gaps(self, kind: str, period: Period) -> list[Period]:
        """The parts of the period in which a partition has no event of this kind."""
        gaps = []
        for partition in range(self.partition_count):
            times = (it.time for it in self.events if (it.kind, it.partition) == (kind, partition))
            inside = sorted(it for it in times if period.start < it < period.end)
            gaps += [Period(*it) for it in pairwise([period.start, *inside, period.end])]
        return gaps

    def longest_pause(self, kind: str, period: Period) -> Period:
        return max(self.gaps(kind, period), key=lambda it: it.seconds)

    def count_pauses(self, kind: str, period: Period, least_seconds: float) -> int:
        """Pauses of several partitions that overlap count as one."""
        count, end = 0, -math.inf
        for pause in sorted(it for it in self.gaps(kind, period) if it.seconds >= least_seconds):
            count += pause.start >= end
            end = max(end, pause.end)
        return count

    def p99(self, kind: str, sent: Mapping[str, float], period: Period) -> float:
        """Of the records that were due in the period. One that is outstanding at its end has waited until then."""
        arrived = self.times(kind)
        due = ((key, time) for key, time in sent.items() if period.start <= time < period.end)
        return percentile((min(arrived.get(key, math.inf), period.end) - time for key, time in due), 99)


def percentile(values: Iterable[float], percent: int) -> float:
    ordered = sorted(values)
    return ordered[math.ceil(len(ordered) * percent / 100) - 1]
