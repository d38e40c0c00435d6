"""Checks that each payment arrives exactly once, and that nodes go on, in seeded random walks.

The walks pay and read balances only through the command line. A seed fixes the random choices, but
not the keys or the timing, so a failure may need several runs to recur.
"""

import argparse
import shutil
import sys
import tempfile
import traceback
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import ids
from lan import Lan
from liveness import LastPhase
from network import Network
from nodes import Failure, stop_on_signals, stopping
from steps import Walk

# A step of `ids` restarts nodes, so it takes much longer than a payment.
PAYMENTS_PER_ID_STEP = 100
OUTCOMES = [
    "reported",
    "arrived",
    "lost by conflict",
    "lost without safer coins",
    "refused",
    "interrupted",
    "reorgs to a lower height",
    "checks of a reported loss",
    "priced with deep coins",
    "priced without",
    "retries of a confirmed order",
    "retries of a removed order",
    "retries by an outdated copy",
    "starts of followers",
    "states of followers",
]


def run(binary: str, seed: int, payments: int, *, on_lan: bool) -> Walk:
    """Runs one walk. The first failure stops all walks, and keeps its data directories."""
    path = Path(tempfile.mkdtemp(prefix=f"quarry-payments-{seed}-"))
    walk, report = Walk(Network(binary, path, Lan() if on_lan else None), seed), None
    try:
        if payments:
            ids.run(walk, seed, payments // PAYMENTS_PER_ID_STEP)
        walk.run(payments)
        LastPhase(walk, seed).run()
        print(f"seed {seed}: {walk.outcomes['reported']} payments", flush=True)
    except Exception as error:  # noqa: BLE001
        if not stopping.is_set():
            stopping.set()
            cause = error if isinstance(error, Failure) else traceback.format_exc()
            report = "\n".join([*walk.log, f"seed {seed} failed: {cause}", f"Data: {path}"])
    finally:
        walk.network.close()
    if report:
        print(report, file=sys.stderr)
    else:
        shutil.rmtree(path)
    return walk


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True, help="the binary")
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="the number of walks")
    parser.add_argument(
        "--payments",
        type=int,
        default=30,
        help="the least number per walk; 0 leaves only the last phase",
    )
    parser.add_argument("--jobs", type=int, default=1, help="the number of walks at once")
    parser.add_argument("--lan", action="store_true", help="use mDNS, beside bystanders")
    args = parser.parse_args()
    stop_on_signals()
    seeds = range(args.first, args.first + args.seeds)
    with ThreadPoolExecutor(args.jobs) as pool:
        walks = list(
            pool.map(lambda seed: run(args.quarry, seed, args.payments, on_lan=args.lan), seeds)
        )
    outcomes = sum((walk.outcomes for walk in walks), Counter[str]())
    steps = sum((walk.steps for walk in walks), Counter[str]())
    print("Payments:", ", ".join(f"{outcomes[name]} {name}" for name in OUTCOMES))
    print("Place:", "a bridge, beside bystanders" if args.lan else "loopback")
    print("Steps:", ", ".join(f"{count} {name}" for name, count in sorted(steps.items())))
    sys.exit(1 if stopping.is_set() else 0)


if __name__ == "__main__":
    main()
