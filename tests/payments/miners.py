"""Checks that all payments between four honest miners arrive, although forks are common.

The miners have plenty of old coins. Blocks take 1 s, and each link delays them by 400 ms.
"""

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path

from ledger import COIN, Chain, Ledger
from nodes import Node, Wallet, pause, stop_on_signals, wait_for
from payment import Payment

PAYMENTS_PER_SECOND = 4.5
OLD_REWARDS = 12
CONFIRMATIONS = 6


def connect(nodes: list[Node]) -> None:
    """Gives each miner its old coins, and then a quarter of the hash rate."""
    for index, node in enumerate(nodes):
        node.new_address()
        node.start("--hash-rate=0", "--link=*,latency=400ms")
        nodes[0].rpc("generatetoaddress", OLD_REWARDS, node.wallet.addresses[0])
        for peer in nodes[:index]:
            node.rpc("addnode", peer.multiaddr, "add")
    wait_for("a full mesh", lambda: all(it.rpc("getconnectioncount") == 3 for it in nodes))
    wait_for("the first sync", lambda: len({node.tip() for node in nodes}) == 1)
    # Those blocks are dated ahead of the clock. Blocks within that time would raise the difficulty.
    wait_for("the clock", lambda: time.time() >= nodes[0].header()["time"])
    hash_rate = nodes[0].block_work() // len(nodes)
    for node in nodes:
        node.rpc("sethashrate", hash_rate)


def pay(nodes: list[Node], ledger: Ledger, count: int) -> list[Payment]:
    """Each miner pays the next one in turn, so that none runs out of old coins."""
    payments, start = [], time.monotonic()
    for number in range(count):
        pause(max(0, start + number / PAYMENTS_PER_SECOND - time.monotonic()))
        payer, payee = nodes[number % len(nodes)], nodes[(number + 1) % len(nodes)]
        # The amount exceeds every earlier receipt, so a wallet that ranks by value picks a reward.
        payment = Payment(payer, payee.wallet.addresses[0], 30 * COIN + number)
        payment.begin()
        payment.finish()
        if payment.txid:
            ledger.add(payer.rpc("gettransaction", payment.txid, True, True)["decoded"])
        payments.append(payment)
    return payments


def final_chain(nodes: list[Node], ledger: Ledger, payments: list[Payment]) -> Chain:
    """Waits until blocks that all nodes share, well below their tips, have decided each payment."""
    chain = Chain(ledger, None)

    def is_decided() -> bool:
        nonlocal chain
        height = min(node.rpc("getblockcount") for node in nodes) - CONFIRMATIONS
        hashes = {node.rpc("getblockhash", height) for node in nodes}
        for node in nodes:
            for tip in node.rpc("getchaintips"):
                if tip["status"] in ("active", "valid-fork"):
                    ledger.read_blocks(node, tip["hash"])
        if len(hashes) > 1 or height <= last_height:
            return False
        chain = Chain(ledger, hashes.pop())
        txids = [payment.txid for payment in payments if payment.txid]
        return all(txid in chain.heights or chain.excludes(txid) for txid in txids)

    last_height = max(node.rpc("getblockcount") for node in nodes)
    wait_for("each payment to confirm or to be lost", is_decided)
    return chain


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True, help="the binary")
    parser.add_argument("--payments", type=int, default=1000)
    args = parser.parse_args()
    stop_on_signals()
    ledger = Ledger()
    with ExitStack() as stack:
        path = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="quarry-miners-")))
        nodes = [
            stack.enter_context(closing(Node(args.quarry, path / name, Wallet(name))))
            for name in ["alice", "bob", "carol", "dave"]
        ]
        connect(nodes)
        ledger.owners |= {node.wallet.addresses[0]: node.wallet.name for node in nodes}
        payments = pay(nodes, ledger, args.payments)
        chain = final_chain(nodes, ledger, payments)
    failed = [it for it in payments if not it.txid or chain.arrivals[it.address, it.amount] != 1]
    for payment in failed:
        print(f"Did not arrive exactly once: {payment}", file=sys.stderr)
    stale = sum(block.height <= chain.height for block in ledger.blocks.values()) - chain.height - 1
    print(
        f"{sum(bool(payment.txid) for payment in payments)} of {len(payments)} payments reported, "
        f"{len(payments) - len(failed)} arrived exactly once; "
        f"{chain.height - OLD_REWARDS * len(nodes)} blocks, {stale} stale blocks"
    )
    sys.exit(1 if failed else 0)


if __name__ == "__main__":
    main()
