"""Random values. Most are plausible, so that a request with one bad field gets past the checks of the others."""

import math
import random
from collections.abc import Sequence

LIMITS = sorted({sign * 2**bits + by for bits in (0, 15, 16, 31, 32, 63, 64) for by in (-1, 0) for sign in (-1, 1)})
FLOATS = [0.0, 0.5, 1.0, 1e6, -1.0, 5e-324, 1.7e308, math.inf, math.nan]
TEXTS = [
    *["", " ", ".", "..", "/", "*", "%", "%ff", ":", ",", "-", "(", "[", "\\", '"', "\0", "\r\n", "\x1b[2J", "\ufeff"],
    *["__meta", "__commit", "(a{99}){99}{99}", "[" * 20_000],
    # Code that shortens a text at a fixed byte splits a character in one of these.
    *(prefix + "€" * length for prefix in ("", "a", "aa") for length in (1, 12, 100, 30_000)),
    *("a" * length for length in (249, 250, 256, 800, 801, 32_768, 65_536)),
]


class Values(random.Random):
    def chance(self, probability: float) -> bool:
        return self.random() < probability

    def integer(self, minimum: int = LIMITS[0], maximum: int = LIMITS[-1]) -> int:
        if self.chance(0.75):
            return self.choice([0, 1, 1, 2, 2, 3, 3, 5])
        return self.choice([minimum, maximum, self.choice([it for it in LIMITS if minimum <= it <= maximum])])

    def text(self, plausible: Sequence[str]) -> str:
        if self.chance(0.88):
            return self.choice(plausible)
        return self.choice(["", self.choice(plausible)]) + self.choice(TEXTS)

    def damaged(self, data: bytes) -> bytes:
        """The data with one range replaced, removed, repeated, or cut off with all that follows."""
        start = self.randrange(len(data) + 1)
        end = start + self.randint(1, 8)
        middle = self.choice([self.randbytes(end - start), b"\xff" * (end - start), b"", data[start:end] * 100])
        return data[:start] if self.chance(0.2) else data[:start] + middle + data[end:]
