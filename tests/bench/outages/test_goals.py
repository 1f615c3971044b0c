"""The goals must find planted pauses and delays. Needs no cluster."""

import unittest
from collections.abc import Callable

from . import goals
from .goals import Observation
from .timeline import Event, Period, Timeline

HEALTHY, FAULTY = Period(0, 60), Period(60, 120)


def observe(arrival: Callable[[int, float], float | None], library: str = "Java") -> Observation:
    """Ten records a second for each of two partitions. `arrival` takes the partition and the time a record is due."""
    sent = [Event(tick / 10, "sent", it, f"{it}:{tick}") for tick in range(1200) for it in (0, 1)]
    acks = [it._replace(time=time, kind="ack") for it in sent if (time := arrival(it.partition, it.time)) is not None]
    timeline = Timeline(2, sent + acks)
    return Observation(library, "ack", timeline, timeline.times("sent"), HEALTHY, FAULTY)


def with_pauses(*pauses: tuple[int, float, float], library: str = "Java") -> Observation:
    """A pause is a partition, a start and an end."""

    def arrival(partition: int, due: float) -> float:
        return next((end for it, start, end in pauses if it == partition and start < due < end), due) + 0.01

    return observe(arrival, library)


class Pauses(unittest.TestCase):
    def test_a_steady_flow_meets_each_goal(self) -> None:
        self.assertEqual(goals.short_pause(with_pauses()), ("0.1 s", True))
        self.assertEqual(goals.few_pauses(with_pauses()), ("none", True))
        self.assertEqual(goals.healthy_latency(with_pauses()), ("10 → 10 ms", True))

    def test_a_pause_of_one_partition_counts_while_the_other_goes_on(self) -> None:
        self.assertEqual(goals.short_pause(with_pauses((1, 61, 69))), ("8.0 s", False))

    def test_a_library_may_add_its_own_backoff(self) -> None:
        self.assertEqual(goals.short_pause(with_pauses((1, 61, 69), library="franz-go")), ("8.0 s", True))

    def test_a_pause_counts_from_the_start_of_the_period(self) -> None:
        self.assertEqual(goals.writes_resume_at_once(with_pauses((0, 50, 62))), ("2.0 s", True))

    def test_a_pause_that_has_not_ended_misses_the_goal(self) -> None:
        self.assertEqual(goals.short_pause(with_pauses((0, 117, 130))), ("over 3 s", False))

    def test_pauses_that_overlap_count_once(self) -> None:
        pauses = [(0, 61, 64), (1, 62, 66), (0, 65, 67), (1, 80, 82)]
        self.assertEqual(goals.few_pauses(with_pauses(*pauses)), ("2 × 4.0 s", True))
        self.assertEqual(goals.few_pauses(with_pauses(*pauses, (0, 90, 92))), ("3 × 4.0 s", False))

    def test_one_long_pause_is_not_few_pauses(self) -> None:
        self.assertEqual(goals.few_pauses(with_pauses((0, 61, 111))), ("1 × 50.0 s", False))


class Latency(unittest.TestCase):
    def test_the_first_seconds_of_a_fault_may_be_slow(self) -> None:
        self.assertEqual(goals.healthy_latency(with_pauses((0, 60, 65))), ("10 → 10 ms", True))

    def test_one_slow_partition_misses_the_goal(self) -> None:
        seen = observe(lambda partition, due: due + (0.03 if partition and due > 60 else 0.01))
        self.assertEqual(goals.healthy_latency(seen), ("10 → 30 ms", False))

    def test_records_that_never_arrive_count(self) -> None:
        seen = observe(lambda _, due: due + 0.01 if due < 100 else None)
        self.assertEqual(goals.healthy_latency(seen), ("10 → 19500 ms", False))


class Figures(unittest.TestCase):
    def test_the_worst_client_counts(self) -> None:
        slow = observe(lambda _, due: due + 0.2)
        figures = goals.worst_figures([with_pauses(), with_pauses((0, 61, 64)), slow])
        self.assertAlmostEqual(figures["longest pause s"], 3)
        self.assertAlmostEqual(figures["p99 ms"], 200)
        self.assertEqual(figures["clients still paused"], 0)

    def test_a_pause_that_has_not_ended_is_reported_beside_a_longer_one(self) -> None:
        figures = goals.worst_figures([with_pauses((0, 61, 81)), with_pauses((0, 117, 130))])
        self.assertAlmostEqual(figures["longest pause s"], 20)
        self.assertEqual(figures["clients still paused"], 1)
