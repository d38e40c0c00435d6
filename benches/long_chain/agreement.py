"""Checks that two binaries list the same balances, coins and transactions.

The older one makes a data directory with deep reorgs and spent rewards. Each then opens a copy,
and follows further reorgs, with the wallet loaded and unloaded.
"""

import argparse
import shutil
import tempfile
from pathlib import Path

from blocks import Miner
from datadir import HALVING_INTERVAL, OTHER_ADDRESS, Quarry, report
from nodes import Node

LENGTH = 12_000
QUERIES: list[tuple[str, list[object]]] = [
    ("getbalances", []),
    ("getwalletbalance", []),
    ("listunspent", [0]),
    ("listtransactions", ["*", 1_000_000]),
    ("listreceivedbyaddress", [0]),
    ("listreceivedbylabel", [200]),
    ("getreceivedbylabel", [""]),
    ("listaddressgroupings", []),
]


def make(quarry: Quarry) -> list[str]:
    """Returns the first block of each branch that has replaced another."""
    miner, forks = quarry.create_wallet(), []
    quarry.import_blocks("import", miner.chain(LENGTH, LENGTH // 100))
    for tag, depth in enumerate([5_000, 3_000, 0], 2):
        with quarry.up() as node:
            own, height = node.call("getnewaddress"), node.call("getblockcount")
            for age in range(200, LENGTH - 200, 400):
                coins = node.call("listunspent", age, age + 20)
                inputs = [{"txid": it["txid"], "vout": it["vout"]} for it in coins]
                node.call("send", {OTHER_ADDRESS: 70, own: 3}, None, None, 2, {"inputs": inputs})
                node.call("generatetoaddress", 1, own)
            if not depth:
                break
            parent = node.call("getblockhash", height - depth)
        rival = Miner(miner.script, HALVING_INTERVAL, tag=tag)
        blocks = rival.blocks(parent, range(height - depth + 1, height + 150))
        quarry.import_blocks(f"reorg of {depth} blocks", blocks)
        with quarry.up() as node:
            forks.append(node.call("getblockhash", height - depth + 1))
    return forks


def answers(node: Node) -> dict[str, object]:
    found = {method: node.call(method, *params) for method, params in QUERIES}
    # Lost transactions of one second have no defined order, and neither have groups.
    unordered = ["listtransactions", "listaddressgroupings"]
    found |= {method: sorted(map(str, found[method])) for method in unordered}
    return found | {"totals": node.call("listpayments", 0)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("older")
    parser.add_argument("newer")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as path:
        older = Quarry(args.older, Path(path, "older"))
        first, second = make(older)
        newer = Quarry(args.newer, shutil.copytree(older.path, Path(path, "newer")))
        steps = [
            [("loadwallet", "")],
            [("invalidateblock", second)],
            [("unloadwallet", ""), ("invalidateblock", first), ("loadwallet", "")],
            [("reconsiderblock", first)],
        ]
        for step in steps:
            with older.up() as one, newer.up() as other:
                for node in one, other:
                    node.wait_for_compactions()
                    for method, argument in step:
                        node.call(method, argument)
                    node.wait_for_compactions()
                expected, found = answers(one), answers(other)
            if different := [name for name in expected if expected[name] != found[name]]:
                raise SystemExit(f"after {step}, these differ: {different}")
            report(" ".join(method for method, _ in step), f"equal; {found['totals']}")


if __name__ == "__main__":
    main()
