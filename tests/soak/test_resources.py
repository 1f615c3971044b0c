"""The check of resources finds a figure that keeps growing, and a node that keeps too much memory."""

import contextlib
import io
import unittest

from resources import MEMORY, Resources


def problems(name, values, minutes=60):
    resources = Resources(None, None, None, None)
    resources.samples[name] = list(values)
    with contextlib.redirect_stdout(io.StringIO()):
        return resources.check(minutes)


class ResourcesTest(unittest.TestCase):
    def test_growth_in_the_first_quarter_is_accepted(self):
        self.assertEqual(problems(MEMORY, (min(4 * at, 100) for at in range(100))), [])

    def test_steady_growth_is_found(self):
        self.assertEqual(problems("its open files", range(100, 300)), ["does not level off: its open files"])

    def test_memory_that_levels_off_too_high_is_found(self):
        self.assertEqual(problems(MEMORY, [221] * 20, minutes=16), ["a node keeps 221 of its 384 MiB"])
