"""Times `listpaymentchanges` in wallets of two sizes: `make bench-follow`."""

import argparse
import itertools
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from blocks import COIN, sha256d
from datadir import Quarry, report
from nodes import Node
from shapes import KEY, SCRIPT, Chain, submit, unsigned

BLOCK_PAYMENTS = 1000
ROUNDS = 30
POLLS = 500
# The server's limit, without the client that is timed.
OTHER_CLIENTS = 95


class Wallet:
    """A node whose wallet watches `SCRIPT`, and has made `count` payments to it."""

    def __init__(self, node: Node, count: int, *, is_pending: bool) -> None:
        self.node, self.chain, self.cursor = node, Chain(), ""
        node.call("createwallet", "shop", True)
        node.call("importaddress", node.call("decodescript", SCRIPT.hex())["address"])
        self.coins = self.split(count + 2 * ROUNDS)
        for start in range(0, count, BLOCK_PAYMENTS):
            payments = self.payments(min(BLOCK_PAYMENTS, count - start))
            if is_pending:
                node.batch("sendrawtransaction", [[it.hex()] for it in payments])
            else:
                submit(node, self.chain.extend(payments))
        node.call("getbalance")
        start_time, listed = time.monotonic(), 0
        while changes := self.poll(0):
            listed += changes
        self.first_listing = f"{time.monotonic() - start_time:.2f} s for {listed} payments"
        node.wait_for_compactions()

    def sign(self, transactions: list[bytes]) -> list[bytes]:
        calls = [[transaction.hex(), [KEY]] for transaction in transactions]
        return [bytes.fromhex(it["hex"]) for it in self.node.batch("signrawtransactionwithkey", calls)]

    def split(self, count: int) -> Iterator[tuple[bytes, int]]:
        rewards = range(1, count // BLOCK_PAYMENTS + 2)
        self.node.batch("submitblock", [[self.chain.extend()] for _ in range(len(rewards) + 100)])
        txids = [sha256d(self.chain.miner.coinbase(reward)) for reward in rewards]
        splits = self.sign([unsigned(txid, 0, COIN // 1000, BLOCK_PAYMENTS) for txid in txids])
        for split in splits:
            submit(self.node, self.chain.extend([split]))
        return itertools.product(map(sha256d, splits), range(BLOCK_PAYMENTS))

    def payments(self, count: int) -> list[bytes]:
        coins = itertools.islice(self.coins, count)
        return self.sign([unsigned(txid, vout, COIN // 1000) for txid, vout in coins])

    def poll(self, seconds: int) -> int:
        result = self.node.call("listpaymentchanges", self.cursor, 1, seconds)
        self.cursor = result["cursor"]
        return len(result["payments"])

    def idle_poll(self) -> float:
        """The node's CPU time for a call that finds nothing."""
        before = self.node.cpu()
        self.node.batch("listpaymentchanges", [[self.cursor, 1, 0]] * POLLS)
        return (self.node.cpu() - before) / POLLS

    def delay(self, others: int = 0) -> float:
        """The time from sending a block with one new payment until every waiting client has it."""
        block, cursor = self.chain.extend(self.payments(1)), self.cursor

        def arrival(_: int) -> float:
            [_payment] = self.node.call("listpaymentchanges", cursor, 1, 60)["payments"]
            return time.monotonic()

        with ThreadPoolExecutor(others + 1) as pool:
            arrivals = pool.map(arrival, range(others + 1))
            self.node.wait(lambda: len(self.node.call("getrpcinfo")["active_commands"]) > others + 1)
            time.sleep(0.02)
            start = time.monotonic()
            submit(self.node, block)
            delay = max(arrivals) - start
        self.poll(0)
        return delay


def compare(what: str, wallets: list[Wallet], measure: Callable[[Wallet], float]) -> None:
    rounds = [[measure(wallet) for wallet in wallets] for _ in range(ROUNDS)]
    columns = zip(*rounds, strict=True)
    times = (f"{1000 * statistics.median(it):.3f} ({1000 * max(it):.3f})" for it in columns)
    report(what, " | ".join(times))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True)
    parser.add_argument("--payments", type=int, default=100_000, help="of the large wallets")
    args = parser.parse_args()
    sizes = [(100, False), (args.payments, False), (args.payments, True)]
    with tempfile.TemporaryDirectory() as path, ExitStack() as stack:
        wallets = []
        for number, (count, is_pending) in enumerate(sizes):
            node = stack.enter_context(Quarry(args.quarry, Path(path, str(number))).up())
            wallets.append(Wallet(node, count, is_pending=is_pending))
        print(f"With 100 confirmed | {args.payments} confirmed | {args.payments} pending payments")
        report("the first listing", " | ".join(wallet.first_listing for wallet in wallets))
        print("Median (maximum) in ms:")
        compare("CPU time of a call without a change", wallets, Wallet.idle_poll)
        compare("from a block to a waiting client", wallets, Wallet.delay)
        what = f"from a block to the last of {OTHER_CLIENTS + 1} clients"
        compare(what, wallets, lambda wallet: wallet.delay(OTHER_CLIENTS))


if __name__ == "__main__":
    main()
