"""Lists the queries whose CPU time grows faster than their answers: `make bench-growth`.

The second chain has ten times the rewards, payments and stale blocks of the first.
"""

import argparse
import json
import tempfile
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path

import queries
from datadir import Quarry, pay, report
from nodes import Node, cpu_of_children

RUNS = 5
# A query that takes longer in all is not repeated.
SECONDS = 1.0
# Less growth, as a factor and in seconds, is noise or the work of caches.
MIN_FACTOR = 2.5
MIN_INCREASE = 0.001


def measure(node: Node | None, query: Callable[[], object]) -> tuple[float, int]:
    """Returns the least CPU time of the node and the command, and the size of the answer."""
    times: list[float] = []
    while len(times) < RUNS and sum(times) < SECONDS:
        before = cpu_of_children() + (node.cpu() if node else 0)
        answer = query()
        times.append(cpu_of_children() + (node.cpu() if node else 0) - before)
    return min(times), len(str(answer)) + 1


def get(server: str, path: str) -> bytes:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{server}{path}", timeout=600) as response:
        return bytes(response.read())


def measure_all(quarry: Quarry, length: int) -> dict[str, tuple[float, int]]:
    miner, results = quarry.create_wallet(), {}
    quarry.import_blocks(f"import of {length} blocks", miner.chain(length, length // 100))

    def run_commands(node: Node | None, lines: str, condition: str) -> None:
        for line in map(str.strip, lines.split(",")):
            words = line.format(**values, file=quarry.path / "exported.dat").split()
            results[f"{line} {condition}"] = measure(node, partial(quarry.run, *words))

    with quarry.up() as node:
        pay(node, length // 50)
        values = queries.examples(node)
        server = json.loads((quarry.path / "long/node.json").read_text())["explorer"]
        # The first request builds the explorer's index.
        node.wait(lambda: bool(get(server, f"/api/tx/{values['txid']}")))
        node.wait_for_compactions()
        for name, params in queries.calls(node, values).items():
            results[name] = measure(node, partial(node.call, name.split()[0], *params))
        for route in queries.ROUTES:
            results[route] = measure(node, partial(get, server, route.format(**values)))
        run_commands(node, queries.WITH_NODE, "with a node")
    run_commands(None, queries.WITHOUT_NODE, "without a node")
    return results


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True)
    parser.add_argument("--blocks", type=int, default=10_000, help="of the first chain")
    parser.add_argument("--all", action="store_true", help="lists every query")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as path:
        small, large = (
            measure_all(Quarry(args.quarry, Path(path, str(length))), length)
            for length in [args.blocks, 10 * args.blocks]
        )
    print(f"Measured {len(small)} queries.")
    for name, (first, size) in small.items():
        second, growth = large[name][0], large[name][1] / size
        if args.all or second > max(first * MIN_FACTOR * max(growth, 1), first + MIN_INCREASE):
            times = f"{1000 * first:.2f} ms, then {1000 * second:.2f} ms"
            report(name, f"{times} for {growth:.1f} times the answer")


if __name__ == "__main__":
    main()
