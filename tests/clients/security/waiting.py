"""Waits for conditions."""

import time

# Only a failing test waits this long.
DEADLINE_SECONDS = 60


def wait_until(what, condition):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + DEADLINE_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, f"waited {DEADLINE_SECONDS} s until {what}"
        time.sleep(0.05)
    return result
