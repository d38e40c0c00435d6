"""Checks that orders which are retried with their IDs arrive exactly once.

Two workers pay each order at the same time. Their commands are killed at random moments, and so is
the node, which then stays down for a while.
"""

import argparse
import random
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

from ledger import NOBODY, Chain, Ledger
from nodes import TIMEOUT, Failure, Node, Wallet, pause, stop_on_signals, stopping
from payment import Payment

WORKERS = 4
KILLED_SHARE = 0.4


def pay(node: Node, order: int) -> tuple[set[str], Counter[str]]:
    """Repeats one command until it succeeds. Returns the txids that it printed, and what happened."""
    txids, seen, start = set(), Counter[str](), time.monotonic()
    while time.monotonic() - start < TIMEOUT:
        payment = Payment(node, NOBODY, order, flags=[f"--id=order {order}"])
        payment.begin()
        if random.random() < KILLED_SHARE:
            with suppress(subprocess.TimeoutExpired):
                payment.process.wait(random.uniform(0, random.choice([0.05, 0.5])))
            payment.process.kill()
        said, code = payment.abandon(), payment.process.returncode
        txids |= set(re.findall(r'"txid": ?"(\w+)"', said))
        if code == 0:
            kind = "repeats" if '"repeated"' in said else "first receipts"
            seen[f"{kind} " + ("with a node" if '"block": null' in said else "without a node")] += 1
            return txids, seen
        seen["killed commands" if code < 0 else "failed commands"] += 1
    stopping.set()
    raise Failure(f"order {order} never succeeded: {said}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True, help="the binary")
    parser.add_argument("--orders", type=int, default=1000)
    args = parser.parse_args()
    stop_on_signals()
    orders, ledger, seen = range(1, args.orders + 1), Ledger(), Counter[str]()
    with (
        tempfile.TemporaryDirectory(prefix="quarry-orders-") as path,
        closing(Node(args.quarry, Path(path) / "shop", Wallet("shop"))) as node,
        ThreadPoolExecutor(WORKERS) as pool,
    ):
        # Each payment without a node mines a block, which must not raise the difficulty much.
        spec = node.path / "network.toml"
        spec.write_text(spec.read_text().replace("half_life = 10", "half_life = 500"))
        ledger.owners[node.json("mine", "20")["address"]] = "shop"
        attempts = {order: [pool.submit(pay, node, order) for _ in range(2)] for order in orders}
        while not all(it.done() for pair in attempts.values() for it in pair):
            # The start fails while a command has the database.
            with suppress(Failure):
                node.start("--no-mine")
                pause(random.uniform(0, 0.5))
                node.rpc("generatetoaddress", 1, NOBODY)
                pause(random.uniform(0, 0.5))
                seen["killed nodes"] += 1
            node.stop(signal.SIGKILL)
            time.sleep(random.uniform(0, 3))
        printed = {order: [it.result() for it in pair] for order, pair in attempts.items()}
        node.run("mine", "2")
        node.start("--no-mine")
        ledger.read_blocks(node, node.tip())
        chain, pending = Chain(ledger, node.tip()), node.rpc("getrawmempool")
    failed = 0
    for order, results in printed.items():
        txids = {txid for named, _ in results for txid in named}
        seen += sum((counts for _, counts in results), Counter[str]())
        if chain.arrivals[NOBODY, order] != 1 or len(txids) != 1 or txids - chain.heights.keys():
            failed += 1
            print(f"Order {order} arrived {chain.arrivals[NOBODY, order]} times: {txids}")
    print(f"{len(orders) - failed} of {len(orders)} orders arrived exactly once")
    print(", ".join(f"{count} {name}" for name, count in sorted(seen.items())))
    sys.exit(1 if failed or pending else 0)


if __name__ == "__main__":
    main()
