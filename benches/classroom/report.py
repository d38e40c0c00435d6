"""Formats samples and counts."""

import math
import statistics
from collections import Counter
from collections.abc import Iterable

from student import Payment


def spread(seconds: Iterable[float]) -> str:
    samples = sorted(1000 * sample for sample in seconds)
    if not samples:
        return "no samples"
    p99 = samples[math.ceil(0.99 * len(samples)) - 1]
    median = statistics.median(samples)
    return f"median {median:.0f} ms, p99 {p99:.0f} ms, max {samples[-1]:.0f} ms (n={len(samples)})"


def delays(payments: list[Payment]) -> str:
    known = [delay for payment in payments if (delay := payment.delay()) is not None]
    return f"{spread(known)}; {len(payments) - len(known)} never appeared"


def tally(counters: Iterable[Counter[str]]) -> str:
    total = sum(counters, Counter[str]())
    return ", ".join(f"{kind}: {count:,}" for kind, count in total.most_common()) or "none"
