"""Measures the CPU time of a miner's wallet and of a start: `make bench-costs`.

QUARRY_BEFORE adds an older binary, which takes turns with the new one.
"""

import argparse
import json
import os
import statistics
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from decimal import Decimal
from functools import partial
from pathlib import Path

import unpaid
from blocks import COIN, Miner
from datadir import OTHER_ADDRESS, Quarry, check_balance, pay, report
from nodes import Node, cpu_of, cpu_of_children

REWARDS = 300_000
PAYMENTS = 5_000
UNPAID = 1_500
RUNS = 21
LONG_RUNS = 3


def show(what: str, values: list[float], unit: str = "") -> list[float]:
    ratio = f"; ratio {values[0] / values[1]:.3f}" if values[1:] else ""
    report(what, ", before ".join(f"{value:.4g}{unit}" for value in values) + ratio)
    return values


def in_turns(what: str, runs: int, works: list[Callable[[], float]]) -> list[float]:
    rounds = [[work() for work in works] for _ in range(runs)]
    return show(what, [statistics.median(times) for times in zip(*rounds, strict=True)], " s")


def divide(dividends: list[float], divisors: list[float]) -> list[float]:
    return [dividend / divisor for dividend, divisor in zip(dividends, divisors, strict=False)]


def cost(quarry: Quarry, node: Node | None, *words: str) -> float:
    """The CPU time of a command, and that of its node meanwhile."""
    before = cpu_of_children() + (node.cpu() if node else 0)
    quarry.run(*words)
    return cpu_of_children() + (node.cpu() if node else 0) - before


def scratch(quarry: Quarry, stack: ExitStack) -> Quarry:
    return Quarry(quarry.command[0], Path(stack.enter_context(tempfile.TemporaryDirectory())))


def mined(miner: Miner, length: int) -> int:
    return sum(map(miner.subsidy, range(1, length + 1)))


def first_load(quarry: Quarry, length: int) -> tuple[float, float, int]:
    """Returns the CPU time, the peak memory in MiB, and the balance."""
    miner = quarry.create_wallet()
    quarry.import_blocks(f"import of {length} blocks", miner.chain(length, 0))
    # The import leaves compactions behind.
    hidden = (quarry.path / "wallet.json").rename(quarry.path / "hidden")
    with quarry.up() as node:
        node.wait_for_compactions()
    hidden.rename(quarry.path / "wallet.json")
    command = [*quarry.command, "--log-level=error", "--json", "get-balance"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        usage = os.wait4(process.pid, 0)[2]
        balance = json.loads(process.communicate()[0], parse_float=Decimal)["balance"] * COIN
    if balance != mined(miner, length):
        raise SystemExit(f"the wallet has {balance} satoshis, not {mined(miner, length)}")
    report("index, history", f"{quarry.disk('long/wallet-index/*/*')}, {quarry.disk('*.history')}")
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024, balance


def join(source: Quarry, peer: Node, balance: int) -> float:
    """The CPU time of a new node, which gets the peer's wallet unless `balance` is 0."""
    with ExitStack() as stack:
        new, tip = scratch(source, stack), peer.call("getbestblockhash")
        if balance:
            peer.call("backupwallet", str(new.path / "wallet.json"))
        else:
            new.create_wallet()
        with new.up("--peer", source.address()) as node:
            node.wait(lambda: node.call("getbestblockhash") == tip, pause=0.2)
            check_balance(node, balance)
            return node.cpu()


def import_again(source: Quarry) -> float:
    with ExitStack() as stack:
        return cost(scratch(source, stack), None, "import-blocks", str(source.path / "blocks.dat"))


def start(quarries: list[Quarry], stack: ExitStack) -> Iterator[tuple[Quarry, Node]]:
    for quarry in quarries:
        node = stack.enter_context(quarry.up())
        node.call("getbalance")
        node.wait_for_compactions()
        yield quarry, node


def rewards(quarries: list[Quarry], length: int, parts: list[str]) -> None:
    loads = [first_load(quarry, length) for quarry in quarries]
    times = show("first load", [load[0] for load in loads], " s")
    show("its peak memory", [load[1] for load in loads], " MiB")
    if "year" in parts:
        with ExitStack() as stack:
            time, peak, _ = first_load(scratch(quarries[0], stack), 10 * length)
        report(
            "at ten times the size", f"{time:.1f} s, {time / times[0]:.2f} times; {peak:.1f} MiB"
        )
    export = ["export-blocks", "--force", str(quarries[0].path / "exported.dat")]
    in_turns("export-blocks", LONG_RUNS, [partial(cost, it, None, *export) for it in quarries])
    with ExitStack() as stack:
        nodes = list(start(quarries, stack))
        history, balance = (
            in_turns(line, 5, [partial(cost, *it, *line.split()) for it in nodes])
            for line in ["wallet history", "get-balance"]
        )
        show("wallet history against get-balance", divide(history, balance))
        if "join" in parts:
            in_turns("import-blocks", LONG_RUNS, [partial(import_again, it) for it in quarries])
            plain = in_turns("join", LONG_RUNS, [partial(join, *it, 0) for it in nodes])
            moved = show("join with the wallet", [join(*it, loads[0][2]) for it in nodes], " s")
            show("against a join without it", divide(moved, plain))


def payments(quarries: list[Quarry], count: int) -> None:
    for quarry in quarries:
        quarry.import_blocks("import", quarry.create_wallet().chain(130, 0))
    with ExitStack() as stack:
        nodes = list(start(quarries, stack))
        for _, node in nodes:
            pay(node, count)
        words = ["send", "--to", OTHER_ADDRESS, "--amount", "0.01"]
        in_turns(f"send after {count} payments", RUNS, [partial(cost, *it, *words) for it in nodes])


def start_lab(quarry: Quarry) -> float:
    """The CPU time of the command, the lab and its nodes, until the command returns."""
    with tempfile.TemporaryDirectory() as path:
        command = [quarry.command[0], "--datadir", path, "network"]
        flags = ["--detach", "--nodes=8", "--dashboard-listen=127.0.0.1:0"]
        before = cpu_of_children()
        subprocess.run([*command, *flags], check=True, capture_output=True)
        try:
            own = cpu_of_children() - before
            pids = subprocess.check_output(["pgrep", "-f", path]).split()
            return own + sum(cpu_of(int(pid)) for pid in pids)
        finally:
            subprocess.run([*command, "down"], check=True, capture_output=True)


def starts(quarries: list[Quarry]) -> None:
    for quarry in quarries:
        quarry.import_blocks("import", quarry.create_wallet().chain(10, 0))
    what = "get-balance without a node"
    in_turns(what, RUNS, [partial(cost, it, None, "get-balance") for it in quarries])
    in_turns("start of a lab of 8 nodes", RUNS, [partial(start_lab, it) for it in quarries])


def main() -> None:
    everything = ["starts", "payments", "unpaid", "rewards", "join", "year"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True)
    parser.add_argument("--part", choices=everything, action="append")
    parser.add_argument("--shrink", type=int, default=1, help="divides every size")
    args = parser.parse_args()
    parts = args.part or everything
    binaries = [it for it in [args.quarry, os.environ.get("QUARRY_BEFORE")] if it]
    with tempfile.TemporaryDirectory() as path:

        def new(binary: str) -> Quarry:
            return Quarry(binary, Path(tempfile.mkdtemp(dir=path)))

        def fresh() -> list[Quarry]:
            return [new(binary) for binary in binaries]

        if "starts" in parts:
            starts(fresh())
        if "payments" in parts:
            payments(fresh(), PAYMENTS // args.shrink)
        if "unpaid" in parts:
            for binary in binaries:
                unpaid.measure(partial(new, binary), UNPAID // args.shrink)
        if {"rewards", "join", "year"} & set(parts):
            rewards(fresh(), REWARDS // args.shrink, parts)


if __name__ == "__main__":
    main()
