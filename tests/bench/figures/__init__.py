"""`make figures`: measures one binary, and writes the tables of the manual. See tests/bench/README.md."""

from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[3]


class FiguresError(Exception):
    """A refusal or a failure, with a message for the user."""
