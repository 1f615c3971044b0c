"""Ends the processes of a test, also if it fails."""

import pytest

from applications import Application


@pytest.fixture
def started():
    """Takes a cluster or a proxy, and stops it after the test."""
    running = []
    yield lambda it: running.append(it) or it
    for it in running:
        it.stop()


@pytest.fixture
def run():
    """Starts an application."""
    running = []
    yield lambda *command: running.append(Application(*command)) or running[-1]
    for application in running:
        application.process.kill()
        application.process.wait()
