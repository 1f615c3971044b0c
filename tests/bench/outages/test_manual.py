"""The page that people read after a machine has died gives the client settings that the benchmark measures."""

import re
import unittest

from .clients import MANUAL, recommended_settings


class ManualTest(unittest.TestCase):
    def test_the_page_about_failures_names_the_measured_timeouts(self) -> None:
        page = MANUAL.with_name("failures.md").read_text()
        for library, name in [("librdkafka", "socket.timeout.ms"), ("Java", "request.timeout.ms")]:
            named = re.findall(rf"`({re.escape(name)}=\d+)`", page)
            self.assertEqual(named, [it for it in recommended_settings(library) if it.startswith(f"{name}=")])
            self.assertTrue(named, name)
