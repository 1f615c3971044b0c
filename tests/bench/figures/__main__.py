"""Measures what is missing for one binary, and writes each page whose measurements are complete."""

import fcntl
import hashlib
import os
import re
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Mapping
from pathlib import Path

from . import REPOSITORY, FiguresError
from .measurement import MAX_STEAL, Job, Measurement, Series, write_atomically
from .render import Report, Table, check_markers, render_page
from .subject import Binary, build, check_clean, check_writeback, describe_machine, dist_path, named_binary
from .tables import PAGES

Pages = Mapping[str, Mapping[str, Table]]


def allowed_steal(variables: Mapping[str, str]) -> float:
    """The share of steal time up to which a measurement counts."""
    if not (percent := variables.get("MAX_STEAL")):
        return MAX_STEAL
    if not re.fullmatch(r"[0-9]{1,2}", percent):
        raise FiguresError(f"MAX_STEAL={percent} is not a whole number of percent below 100")
    return int(percent) / 100


class Run:
    """One call of `make figures`. tests/bench/README.md lists its variables."""

    def __init__(self, root: Path, pages: Pages, variables: Mapping[str, str]) -> None:
        self.root, self.pages, self.variables = root, pages, variables
        self.trial = Path(variables["TRIAL"]).resolve() if variables.get("TRIAL") else None
        if self.trial and self.trial == root.resolve():
            raise FiguresError("TRIAL must be another directory than the repository, whose pages it would overwrite")
        cache = Path(variables.get("XDG_CACHE_HOME") or Path.home() / ".cache").resolve() / "chronik/figures"
        self.store = self.trial / "results" if self.trial else cache
        self.machine = describe_machine()
        self.max_steal = allowed_steal(variables)
        self.needed: dict[Measurement, list[Series]] = {}
        for tables in pages.values():
            for series in (series for table in tables.values() for series in table.series()):
                self.needed.setdefault(series.measurement, []).append(series)

    def jobs(self, binary: Path) -> list[Job]:
        store = self.store / hashlib.sha256(binary.read_bytes()).hexdigest()[:16]
        return [Job(self.root, store, self.machine, needed, bool(self.trial)) for needed in self.needed.values()]

    def selected(self) -> list[str]:
        """The names of the measurements that match ONLY."""
        only, names = self.variables.get("ONLY", ""), [measurement.name for measurement in self.needed]
        try:
            selected = [name for name in names if re.search(only, name)]
        except re.error as error:
            raise FiguresError(f"ONLY={only} is not a regular expression: {error}") from error
        if not selected:
            raise FiguresError(f"ONLY={only} matches none of: {', '.join(names)}")
        return selected

    def print_status(self) -> None:
        named = named_binary(self.root, self.variables)
        path = named.path if named else dist_path(self.root, self.variables)
        if not path.exists():
            raise FiguresError(f"{path} has not been built, so nothing is measured")
        print(path if named else f"{path}, as it was last built")
        for job in self.jobs(path):
            result = job.stored()
            print(f"{job.measurement.name:24}{f'measured on {result.date}' if result else 'missing'}")

    def measure_and_write(self) -> None:
        selected, named = self.selected(), named_binary(self.root, self.variables)
        if not (self.trial and named):
            check_clean(self.root, self.pages)
        if not self.trial:
            check_writeback()
        for page, tables in self.pages.items():
            check_markers(page, (self.root / page).read_text(encoding="utf-8"), tables)
        self.store.mkdir(parents=True, exist_ok=True)
        with (self.store / "lock").open("w") as lock, tempfile.TemporaryDirectory() as folder:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError as error:
                raise FiguresError(f"another run is using {self.store}") from error
            binary = named or build(self.root, self.variables, self.pages)
            # A build during the run must not replace what is measured.
            copy = Path(shutil.copy(binary.path, Path(folder) / "chronik"))
            jobs = self.jobs(copy)
            failed = [job for job in jobs if job.measurement.name in selected and not self.measure(job, copy)]
            unwritten = [page for page in self.pages if not self.write(page, binary, jobs)]
        if failed:
            raise FiguresError(f"failed: {', '.join(job.measurement.name for job in failed)}")
        if unwritten:
            raise FiguresError(f"not written: {', '.join(unwritten)}. Run it without ONLY to measure the rest")

    def measure(self, job: Job, binary: Path) -> bool:
        """Returns whether the result is there. A failure doesn't keep the other measurements from running."""
        print(f"{job.measurement.name:24}", end="", flush=True)
        if result := job.stored():
            print(f"measured on {result.date}")
            return True
        start = time.monotonic()
        try:
            job.measure(binary, self.variables, self.max_steal)
        except FiguresError as error:
            print(f"FAILED: {error}")
            return False
        print(f"took {time.monotonic() - start:.0f} s")
        return True

    def write(self, page: str, binary: Binary, jobs: list[Job]) -> bool:
        """Returns whether all measurements of the page are there, without which it stays as it is."""
        tables = self.pages[page]
        shown = {series.measurement for table in tables.values() for series in table.series()}
        results = {job.measurement: result for job in jobs if (result := job.stored())}
        if missing := sorted(measurement.name for measurement in shown - set(results)):
            print(f"{page} lacks: {', '.join(missing)}")
            return False
        report = Report(binary.commit, binary.profile, self.machine, results)
        target = (self.trial or self.root) / page
        write_atomically(target, render_page(page, (self.root / page).read_text(encoding="utf-8"), tables, report))
        print(f"wrote {target}")
        return True


def main() -> None:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit("\nfigures: interrupted; the next run resumes"))
    try:
        run = Run(REPOSITORY, PAGES, os.environ)
        if os.environ.get("STATUS"):
            run.print_status()
        else:
            run.measure_and_write()
    except FiguresError as error:
        sys.exit(f"figures: {error}")


if __name__ == "__main__":
    main()
