"""How samples become tables, and how tables get into pages."""

import unittest

from . import REPOSITORY, FiguresError
from .measurement import Measurement, Result, Series
from .render import (
    Lowest,
    Pause,
    Ratio,
    Report,
    Table,
    check_markers,
    number,
    of_kafka,
    render_cell,
    render_page,
    with_spread,
)
from .tables import PAGES

FLOOD = Measurement("flood", "bench/flood --fast")
RATE = Series(FLOOD, "flood", "rate")
TABLES = {"rates": Table(["load", "rate"], {"flood": [RATE]}, names_machine=True)}


def report(**sides: list[float]) -> Report:
    samples: list[dict[str, str | float]] = [
        {"case": "flood", "metric": "rate", "side": side, "value": value} for side in sides for value in sides[side]
    ]
    return Report("0123abcd", "dist", "2 cores", {FLOOD: Result("2026-01-02", samples)})


class RenderTest(unittest.TestCase):
    def test_a_number_has_three_significant_digits(self) -> None:
        values = [430_449, 999.7, 52.34, 9.996, 0.1654, 0.0123, 0]
        self.assertEqual([number(it) for it in values], ["430,000", "1,000", "52.3", "10.0", "0.165", "0.012", "0"])

    def test_a_spread_is_half_the_range_unless_that_is_wide(self) -> None:
        self.assertEqual(with_spread([110, 90, 100]), "100 ±10%")
        self.assertEqual(with_spread([26, 57, 609]), "57.0 (26.0 to 609)")
        self.assertEqual(with_spread([0, 0, 1]), "0 (0 to 1.00)")
        self.assertEqual(with_spread([0, 0]), "0")
        self.assertEqual(with_spread([5]), "5.00")

    def test_a_ratio_pairs_the_runs_of_a_round(self) -> None:
        ratio = Ratio(RATE, of_kafka(RATE))
        self.assertEqual(render_cell(ratio, report(chronik=[11, 220, 3000], kafka=[10, 200, 3000])), "1.10 ±5%")
        for kafka in ([1.0], [1.0, 0.0]):
            with self.assertRaisesRegex(FiguresError, "can't be divided"):
                render_cell(ratio, report(chronik=[1, 2], kafka=kafka))

    def test_the_lowest_series_is_named(self) -> None:
        cell = Lowest({"ours": RATE, "theirs": of_kafka(RATE)})
        self.assertEqual(render_cell(cell, report(chronik=[1, 9, 9], kafka=[5, 5, 5])), "5.00 ±0% (theirs)")

    def test_a_pause_that_has_not_ended_in_a_round_is_a_lower_bound(self) -> None:
        cell = Pause(RATE, of_kafka(RATE))
        self.assertEqual(render_cell(cell, report(chronik=[50, 50, 60], kafka=[0, 0, 0])), "50.0 ±10%")
        self.assertEqual(render_cell(cell, report(chronik=[50, 50, 60], kafka=[0, 0, 2])), "at least 50.0 ±10%")

    def test_only_the_text_between_the_markers_is_replaced(self) -> None:
        text = "Before.\n<!-- figures: rates -->\nold\n<!-- /figures -->\nAfter.\n"
        page = render_page("page.md", text, TABLES, report(chronik=[90, 110]))
        self.assertEqual(
            page,
            "Before.\n<!-- figures: rates -->\n\n| load | rate |\n| --- | --- |\n| flood | 100 ±10% |\n\n"
            "Commit 0123abcd, profile `dist`, 2026-01-02, 2 rounds of `bench/flood`. Machine: 2 cores.\n\n"
            "<!-- /figures -->\nAfter.\n",
        )
        self.assertEqual(render_page("page.md", page, TABLES, report(chronik=[90, 110])), page)

    def test_markers_that_do_not_match_the_tables_are_refused(self) -> None:
        begin, end = "<!-- figures: rates -->\n", "<!-- /figures -->\n"
        for text in ["", begin, f"{begin}prose\n{begin}{end}", (begin + end) * 2, f"<!-- figures: other -->\n{end}"]:
            with self.subTest(text), self.assertRaisesRegex(FiguresError, "page.md must have .* rates"):
                check_markers("page.md", text, TABLES)

    def test_the_pages_of_the_repository_match_their_tables(self) -> None:
        for page, tables in PAGES.items():
            check_markers(page, (REPOSITORY / page).read_text(encoding="utf-8"), tables)
            for name, table in tables.items():
                self.assertEqual({len(cells) + 1 for cells in table.rows.values()}, {len(table.head)}, name)
                for series in table.series():
                    self.assertTrue((REPOSITORY / series.measurement.script).is_file(), series)
