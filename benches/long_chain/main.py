"""Measures a node whose wallet has mined a long chain of empty blocks: `make bench-long-chain`.

The chain has regtest's rules and the halving interval of `dev`. Every balance is checked.
QUARRY_BITCOIND adds the memory of Bitcoin Core, at the first length.
"""

import argparse
import itertools
import json
import os
import shutil
import statistics
import tempfile
import time
from decimal import Decimal
from pathlib import Path

from blocks import COIN, GENESIS, Miner, write
from datadir import (
    HALVING_INTERVAL,
    OTHER_ADDRESS,
    OTHER_SCRIPT,
    Quarry,
    check_balance,
    report,
    timed,
)
from nodes import Node, running

RUNS = 5


def time_commands(quarry: Quarry, condition: str) -> None:
    # Only the oldest rewards can pay this amount, and the reorg keeps them.
    for words in [["get-balance"], ["send", "--to", OTHER_ADDRESS, "--amount", "120"]]:
        times = []
        for _ in range(RUNS):
            start = time.monotonic()
            quarry.run(*words)
            times.append(time.monotonic() - start)
        result = f"{statistics.median(times):.3f} s, at most {max(times):.3f} s"
        report(f"{words[0]} {condition}", result)


def measure_without_node(original: Quarry, balance: int) -> None:
    """Uses a copy, because `send` mines a block, and the node's first load is still to come."""
    with tempfile.TemporaryDirectory() as path:
        shutil.copytree(original.path, path, dirs_exist_ok=True)
        quarry = Quarry(original.command[0], Path(path))
        with timed("first load of the wallet without a node"):
            result = json.loads(quarry.run("--json", "get-balance"), parse_float=Decimal)
        if (found := result["balance"] * COIN) != balance:
            raise SystemExit(f"without a node, the wallet has {found} satoshis, not {balance}")
        time_commands(quarry, "without a node")


def measure(quarry: Quarry, length: int, depth: int) -> None:
    miner = quarry.create_wallet()
    quarry.import_blocks("import", miner.blocks(GENESIS, range(1, length + 1)))
    balance = sum(map(miner.subsidy, range(1, length + 1)))
    measure_without_node(quarry, balance)
    wallet = quarry.path / "wallet.json"
    hidden = wallet.rename(quarry.path / "hidden")
    with quarry.up() as node:
        read_headers(node, length)
        report("peak memory without a wallet", node.peak())
    hidden.rename(wallet)
    with quarry.up() as node:
        with timed("first load of the wallet"):
            check_balance(node, balance)
        report("peak memory of that load", node.peak())
    for files in ["long/db/*", "long/wallet-index/*/*", "wallet.json.history"]:
        report(f"disk space of {files}", quarry.disk(files))
    start = time.monotonic()
    with quarry.up() as node:
        check_balance(node, balance)
        report("from a restart until the wallet answers", f"{time.monotonic() - start:.2f} s")
        time_commands(quarry, "with a node")
        read_headers(node, length)
        report("peak memory with the wallet", node.peak())
        lost = sum(map(miner.subsidy, range(length - depth + 1, length + 1)))
        balance -= RUNS * 120 * COIN + lost
        with timed(f"reorg of {depth} blocks, until the wallet answers"):
            reorg(node, length, depth)
            check_balance(node, balance)
        with timed("rescan"):
            node.call("rescanblockchain")
            check_balance(node, balance)
        report("peak memory of the reorg and the rescan", node.peak())


def read_headers(node: Node, length: int) -> None:
    """Reads 20,000 headers from all over the chain, which fills the node's block cache."""
    for first in range(200):
        hashes = node.batch("getblockhash", [[at] for at in range(first, length, length // 100)])
        node.batch("getblockheader", [[one] for one in hashes])


def reorg(node: Node, length: int, depth: int) -> None:
    fork, rival = length - depth, Miner(OTHER_SCRIPT, HALVING_INTERVAL)
    branch = rival.blocks(node.call("getblockhash", fork), range(fork + 1, length + 2))
    while blocks := [[block.hex()] for block in itertools.islice(branch, 100)]:
        node.batch("submitblock", blocks)
    tips = [(tip["height"], tip["branchlen"]) for tip in node.call("getchaintips")]
    if tips != [(length + 1, 0), (length, depth)]:
        raise SystemExit(f"the reorg has left these tips: {tips}")


def measure_core(binary: str, path: Path, length: int) -> None:
    file, cookie = path / "regtest.dat", path / "regtest/.cookie"
    blocks = Miner(OTHER_SCRIPT, 150).blocks(GENESIS, range(1, length + 1))
    write(file, bytes.fromhex("fabfb5da"), blocks)
    command = [binary, "-regtest", f"-datadir={path}", "-listen=0", "-connect=0", "-dnsseed=0"]
    command += ["-checkblockindex=0", "-checkmempool=0"]
    with running([*command, f"-loadblock={file}"], "-rpcport=", cookie) as node:
        node.wait(lambda: node.call("getblockcount") == length)
    with running(command, "-rpcport=", cookie) as node:
        read_headers(node, length)
        report("peak memory of Bitcoin Core without a wallet", node.peak())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True)
    parser.add_argument("--reorg-depth", type=int, default=30_000)
    parser.add_argument("lengths", type=int, nargs="*", default=[300_000, 3_150_000])
    args = parser.parse_args()
    if min(args.lengths) < 2 * args.reorg_depth:
        parser.error(f"a chain needs at least {2 * args.reorg_depth} blocks")
    for length in args.lengths:
        print(f"{length} blocks")
        with tempfile.TemporaryDirectory() as path:
            measure(Quarry(args.quarry, Path(path)), length, args.reorg_depth)
            if length == args.lengths[0] and (bitcoind := os.environ.get("QUARRY_BITCOIND")):
                measure_core(bitcoind, Path(path), length)


if __name__ == "__main__":
    main()
