"""Times operations, and prints their costs at two sizes."""

import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from nodes import cpu_of, cpu_of_children

RUNS = 5
# An operation that takes longer in all is not repeated.
SECONDS = 0.5
# Less growth, as a factor and in seconds, is noise or the work of caches.
MIN_FACTOR = 2.5
MIN_INCREASE = 0.001


class Cost(NamedTuple):
    cpu: float
    wall: float
    # The length of the answer.
    size: int


@dataclass
class Column:
    """The costs of one binary at one size."""

    costs: dict[str, Cost] = field(default_factory=dict)
    # The running processes whose CPU time counts. That of every command counts too.
    pids: list[int] = field(default_factory=list)

    def cpu(self) -> float:
        return cpu_of_children() + sum(map(cpu_of, self.pids))

    def measure(
        self, name: str, operation: Callable[[], object], runs: int = RUNS, growth: int = 0
    ) -> None:
        """Records the least times of some runs. `growth` replaces the length of the answer."""
        found: list[Cost] = []
        while len(found) < runs and sum(it.cpu for it in found) < SECONDS:
            cpu, start = self.cpu(), time.monotonic()
            answer = operation()
            wall = time.monotonic() - start
            found.append(Cost(self.cpu() - cpu, wall, growth or len(str(answer)) + 1))
        self.costs[name] = min(found)._replace(wall=min(it.wall for it in found))


def outgrows(small: Cost, large: Cost) -> bool:
    allowed = small.cpu * MIN_FACTOR * max(large.size / small.size, 1)
    return large.cpu > max(allowed, small.cpu + MIN_INCREASE)


def show(binaries: dict[str, list[Column]]) -> None:
    """Prints a Markdown table. Each binary has a small and a large column."""
    print("\nCPU time (wall time) in ms. A ! marks CPU time that grows faster than the answer.\n")
    titles = [f"{title}, {size}" for title in binaries for size in ["usual", "ten times"]]
    print("| Operation |", " | ".join(titles), "| Answer's growth |")
    print("|---" * (len(titles) + 2) + "|")
    for name in binaries["Now"][0].costs:
        cells = []
        for columns in binaries.values():
            small, large = (it.costs[name] for it in columns)
            cells += [f"{1000 * it.cpu:.2f} ({1000 * it.wall:.1f})" for it in [small, large]]
            cells[-1] += " !" * outgrows(small, large)
        print(f"| {name} |", " | ".join(cells), f"| {large.size / small.size:.1f} |")
