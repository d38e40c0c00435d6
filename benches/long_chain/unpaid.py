"""Measures what a block costs a node whose wallet has many dropped or waiting payments."""

import json
import shutil
import statistics
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack

from datadir import OTHER_ADDRESS, Quarry, pay, report
from nodes import Node

ROUNDS = 5
BLOCKS = 10
# The wallets sync at most every 100 ms, and each block is to have a sync of its own.
PAUSE = 0.15


def confirmed(quarry: Quarry, count: int) -> None:
    with quarry.up() as node:
        pay(node, count)


def missing_rewards(quarry: Quarry, count: int) -> None:
    """The wallet has moved to a node that lacks its chain."""
    confirmed(quarry, count)
    shutil.rmtree(quarry.path / "long")
    quarry.run("mine", "1", "--address", OTHER_ADDRESS)


def dropped(quarry: Quarry, count: int) -> None:
    missing_rewards(quarry, count)
    with quarry.up() as node:
        txids = [[it["txid"]] for it in node.call("listpayments", count)["payments"]]
        node.batch("abandontransaction", txids)


def lock_times(quarry: Quarry, count: int) -> None:
    with quarry.up() as node:
        node.call("generatetoaddress", count, node.call("getnewaddress"))
        options = {"locktime": 100 * count}
        node.batch("send", [[{OTHER_ADDRESS: "0.01"}, None, None, None, options]] * count)


def cost_of_blocks(node: Node) -> float:
    before = node.cpu()
    for _ in range(BLOCKS):
        node.call("generatetoaddress", 1, OTHER_ADDRESS)
        time.sleep(PAUSE)
    return (node.cpu() - before) / BLOCKS


def measure(fresh: Callable[[], Quarry], count: int) -> None:
    """The first node has the same payments, confirmed. The nodes take turns."""
    with ExitStack() as stack:
        nodes = {}
        for prepare in [confirmed, dropped, missing_rewards, lock_times]:
            quarry = fresh()
            quarry.import_blocks("import", quarry.create_wallet().chain(130, 0))
            prepare(quarry, count)
            nodes[prepare.__name__.replace("_", " ")] = quarry, stack.enter_context(quarry.up())
        for _, node in nodes.values():
            node.call("getbalance")
            node.wait_for_compactions()
        rounds = [[cost_of_blocks(node) for _, node in nodes.values()] for _ in range(ROUNDS)]
        costs = [statistics.median(times) for times in zip(*rounds, strict=True)]
        for (name, (quarry, _)), cost in zip(nodes.items(), costs, strict=True):
            history = json.loads(quarry.run("--json", "wallet", "history", f"--count={count}"))
            states = Counter(it["state"] for it in history["payments"])
            result = f"{cost * 1e3:.2f} ms; ratio {cost / costs[0]:.2f}; {dict(states)}"
            report(f"a block beside {count} payments: {name}", result)
