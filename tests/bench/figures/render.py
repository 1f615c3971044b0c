"""Turns samples into Markdown tables, and puts those between the markers of a page."""

import math
import re
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from . import FiguresError
from .measurement import MAX_STEAL, Measurement, Result, Series

BLOCK = re.compile(r"^(<!-- figures: (\S+) -->\n)(?:(?!<!-- figures).)*?^(<!-- /figures -->)$", re.M | re.S)


@dataclass
class Report:
    """The results for one binary."""

    commit: str
    profile: str
    machine: str
    results: Mapping[Measurement, Result]

    def values(self, series: Series) -> list[float]:
        return self.results[series.measurement].values(series)


@dataclass
class Ratio:
    """Divides within each round, whose two runs had the most similar conditions."""

    dividend: Series
    divisor: Series


@dataclass
class Lowest:
    """The series with the lowest median, and its name."""

    candidates: Mapping[str, Series]


@dataclass
class Pause:
    """Its length is only a lower bound if a round has ended while clients were still paused."""

    length: Series
    still_paused: Series


Cell = str | Series | Ratio | Lowest | Pause


def of_kafka(series: Series) -> Series:
    return replace(series, side="kafka")


def series_of(cell: Cell) -> list[Series]:
    match cell:
        case Series():
            return [cell]
        case Ratio():
            return [cell.dividend, cell.divisor]
        case Lowest():
            return list(cell.candidates.values())
        case Pause():
            return [cell.length, cell.still_paused]
        case str():
            return []


def number(value: float) -> str:
    """With three significant digits, but at most three decimals."""
    rounded = float(f"{value:.3g}")
    return f"{rounded:,.{min(3, max(0, 2 - math.floor(math.log10(rounded))))}f}" if rounded else "0"


def with_spread(values: Sequence[float]) -> str:
    """The median and half the range. A wide range is rarely symmetric, so its ends are given instead."""
    median, low, high = statistics.median(values), min(values), max(values)
    if len(values) == 1 or high == 0:
        return number(median)
    if high - low > median:
        return f"{number(median)} ({number(low)} to {number(high)})"
    return f"{number(median)} ±{(high - low) / 2 / median:.0%}"


def render_cell(cell: Cell, report: Report) -> str:
    match cell:
        case Series():
            return with_spread(report.values(cell))
        case Ratio():
            dividends, divisors = report.values(cell.dividend), report.values(cell.divisor)
            if len(dividends) != len(divisors) or 0 in divisors:
                raise FiguresError(f"{cell.dividend.case}: the rounds {dividends} can't be divided by {divisors}")
            return with_spread([ours / theirs for ours, theirs in zip(dividends, divisors, strict=True)])
        case Lowest():
            name = min(cell.candidates, key=lambda name: statistics.median(report.values(cell.candidates[name])))
            return f"{render_cell(cell.candidates[name], report)} ({name})"
        case Pause():
            return "at least " * any(report.values(cell.still_paused)) + render_cell(cell.length, report)
        case str():
            return cell


@dataclass
class Table:
    head: Sequence[str]
    # By the text of their first column.
    rows: Mapping[str, Sequence[Cell]]
    # The first table of a page says where its figures were measured.
    names_machine: bool = False

    def series(self) -> list[Series]:
        return [series for cells in self.rows.values() for cell in cells for series in series_of(cell)]

    def render(self, report: Report) -> str:
        rows = [[label, *(render_cell(cell, report) for cell in cells)] for label, cells in self.rows.items()]
        lines = [f"| {' | '.join(cells)} |" for cells in [self.head, ["---"] * len(self.head), *rows]]
        return "\n" + "\n".join(lines) + f"\n\n{self.caption(report)}\n\n"

    def caption(self, report: Report) -> str:
        series = self.series()
        dates = extent([report.results[it.measurement].date for it in series])
        counts = [len(report.values(it)) for it in series]
        rounds = "1 round" if max(counts) == 1 else f"{extent(counts)} rounds"
        scripts = {it.measurement.script for it in series}
        script = scripts.pop() if len(scripts) == 1 else "make figures"
        machine = f" Machine: {report.machine}." if self.names_machine else ""
        steal = max(report.results[it.measurement].steal for it in series)
        stolen = f" Steal time was up to {steal * 100:.1f} %." if steal > MAX_STEAL else ""
        return f"Commit {report.commit}, profile `{report.profile}`, {dates}, {rounds} of `{script}`.{machine}{stolen}"


def extent(values: Sequence[int] | Sequence[str]) -> str:
    return str(values[0]) if len(set(values)) == 1 else f"{min(values)} to {max(values)}"


def check_markers(page: str, text: str, tables: Mapping[str, Table]) -> None:
    found = [block[2] for block in BLOCK.finditer(text)]
    if sorted(found) != sorted(tables) or text.count("<!-- figures") != len(found):
        raise FiguresError(
            f"{page} must have the lines <!-- figures: NAME --> and <!-- /figures --> once for each of: "
            f"{', '.join(tables)}. It has them for: {', '.join(found) or 'none'}"
        )


def render_page(page: str, text: str, tables: Mapping[str, Table], report: Report) -> str:
    check_markers(page, text, tables)
    return BLOCK.sub(lambda block: block[1] + tables[block[2]].render(report) + block[3], text)
