"""Measures joining an old network, and restarting beside its forks: `make bench-long-life`.

Every height, balance and list of tips is checked. QUARRY_BEFORE adds an older binary.
"""

import argparse
import itertools
import os
import statistics
import tempfile
import time
from pathlib import Path

from blocks import GENESIS, Miner
from datadir import HALVING_INTERVAL, Quarry, check_balance, report, timed
from nodes import cpu_of_children

YEAR = 3_150_000
MONTH = 300_000
LOST_BRANCH = 120_000
RESTARTS = 9
FRESH_BLOCKS = 20_000
FRESH_ROUNDS = 5


def join(binary: str, path: Path, length: int, *, moves_wallet: bool) -> None:
    """A new node syncs from a miner who has 1 % stale blocks, with a new wallet or the miner's."""
    source, new = Quarry(binary, path / "source"), Quarry(binary, path / "new")
    miner, balance = source.create_wallet(), 0
    source.import_blocks(f"import of {length} blocks", miner.chain(length, length // 100))
    if not moves_wallet:
        (source.path / "wallet.json").unlink()
        new.create_wallet()
    with source.up() as peer:
        if moves_wallet:
            balance = sum(map(miner.subsidy, range(1, length + 1)))
            check_balance(peer, balance)
            peer.call("backupwallet", str(new.path / "wallet.json"))
        peer.wait_for_compactions()
        tip, start = peer.call("getbestblockhash"), time.monotonic()
        with new.up("--peer", source.address()) as node:
            node.wait(lambda: node.call("getbestblockhash") == tip, pause=0.2)
            check_balance(node, balance)
            report("joining, until the wallet answers", f"{time.monotonic() - start:.1f} s")
            report("peak memory", node.peak())
            report("written", f"{node.statistic('io', 'write_bytes') / 1e9:.3f} GB")
        report("log", f"{new.log.stat().st_size / 2**20:.3f} MiB")
    if moves_wallet:
        with timed("export"):
            source.run("export-blocks", str(path / "exported.dat"))


def sync_time(source: Quarry, new: Quarry, length: int) -> float:
    """Returns the CPU time of a new node's start, sync and stop."""
    with source.up() as peer:
        peer.wait(lambda: bool(source.address()))
        before = cpu_of_children()
        with new.up("--peer", source.address()) as node:
            node.wait(lambda: node.call("getblockcount") == length, pause=0.1)
        return cpu_of_children() - before


def fresh(binary: str, path: Path, length: int) -> None:
    """Syncs a chain that ends now, and one that is a week older, in turn."""
    sources = [Quarry(binary, path / name) for name in ["fresh", "old"]]
    for source, age in zip(sources, [0, 7 * 86_400], strict=True):
        miner = source.create_wallet()
        miner.first_time, miner.spacing = int(time.time()) - age - length, 1
        source.import_blocks(f"import of the {source.path.name} chain", miner.chain(length, 0))
    rounds = [
        [sync_time(it, Quarry(binary, path / f"{it.path.name}{number}"), length) for it in sources]
        for number in range(FRESH_ROUNDS)
    ]
    new, old = map(statistics.median, zip(*rounds, strict=True))
    report("CPU time of a sync, fresh and old", f"{new:.2f} s, {old:.2f} s, ratio {new / old:.3f}")


def restart(quarry: Quarry, balance: int) -> tuple[float, float]:
    """Returns the CPU time of a start, a call to the wallet and a stop, and the peak memory."""
    before = cpu_of_children()
    with quarry.up() as node:
        check_balance(node, balance)
        peak = node.statistic("status", "VmHWM") / 1024
    return cpu_of_children() - before, peak


def restarts(binary: str, path: Path, length: int, lost_length: int) -> None:
    """The wallet has mined every block, and has seen the lost branch while that was active."""
    cases = {
        "no fork": (0, 0),
        "a lost branch": (lost_length, 0),
        "stale blocks": (0, length // 10),
    }
    datadirs = [Quarry(binary, path / name) for name in cases]
    for quarry, (lost, stale) in zip(datadirs, cases.values(), strict=True):
        miner = quarry.create_wallet()
        balance = sum(map(miner.subsidy, range(1, length + 1)))
        if lost:
            alone, heights = (Miner(miner.script, HALVING_INTERVAL, tag=2), range(1, lost + 1))
            quarry.import_blocks(f"import of {lost} blocks", alone.blocks(GENESIS, heights))
            restart(quarry, sum(map(miner.subsidy, heights)))
        quarry.import_blocks(f"import with {quarry.path.name}", miner.chain(length, stale))
        with quarry.up() as node:
            check_balance(node, balance)
            with timed("getchaintips"):
                found = sum(tip["branchlen"] for tip in node.call("getchaintips"))
        if found != lost + stale:
            raise SystemExit(f"the side branches have {found} blocks, not {lost + stale}")
        # The next start flushes what the first load has left in the write-ahead log.
        with quarry.up() as node:
            check_balance(node, balance)
            node.wait_for_compactions()
    rounds = [[restart(quarry, balance) for quarry in datadirs] for _ in range(RESTARTS)]
    for name, runs in zip(cases, zip(*rounds, strict=True), strict=True):
        cpu, peak = map(statistics.median, zip(*runs, strict=True))
        report(f"restart with {name}", f"{cpu:.3f} s of CPU time, {peak:.1f} MiB")


def main() -> None:
    parts = ["join", "moved-wallet", "restart", "fresh"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True)
    parser.add_argument("--part", choices=parts, action="append")
    parser.add_argument("--shrink", type=int, default=1, help="divides every length")
    args = parser.parse_args()
    year, month, lost = (length // args.shrink for length in (YEAR, MONTH, LOST_BRANCH))
    binaries = filter(None, [args.quarry, os.environ.get("QUARRY_BEFORE")])
    for part, binary in itertools.product(args.part or parts, binaries):
        print(f"{part}: {binary}")
        with tempfile.TemporaryDirectory() as path:
            if part == "restart":
                restarts(binary, Path(path), month, lost)
            elif part == "fresh":
                fresh(binary, Path(path), FRESH_BLOCKS // args.shrink)
            else:
                is_moved = part == "moved-wallet"
                join(binary, Path(path), month if is_moved else year, moves_wallet=is_moved)


if __name__ == "__main__":
    main()
