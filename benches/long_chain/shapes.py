"""Relays blocks and payments among ordinary peers, behind a hub and on one LAN.

`make bench-shapes` runs this in a network namespace of its own. QUARRY_BITCOIND adds Bitcoin Core.
Behind the hub, a firewall rejects connections to every other node. On the LAN, each node is given
three peers, and only Quarry finds more. All nodes share the machine's cores.
"""

import argparse
import os
import random
import statistics
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path

from blocks import GENESIS, Miner, sha256d, u32, with_length
from nodes import Node, running
from shared_link import run

# Private key 1, which owns every coin.
KEY = "cMahea7zqjxrtgAbB7LSGbcQUr1uX1ojuat9jZodMN87JcbXMTcA"
ADDRESS = "mrCDrCybB6J1vRfbwM5hemdJz73FwDBC8r"
SCRIPT = bytes.fromhex("76a914751e76e8199196d454941c45d1b3a323f1433bd688ac")
HUB_PORT = 7000
# Each has 191 bytes once it is signed.
BLOCK_TRANSACTIONS = 1000
LARGE_BLOCKS = 3
COIN_VALUE = 100_000
FEE = 1000
# Time for address exchange, and for the gossipsub meshes to form.
SETTLE_SECONDS = 15
# A payment is lost if it takes longer. Mempools converge within a minute for each of two hops.
LOST_SECONDS = 120
BLOCK_TIMEOUT_MS = 60_000
QUARRY_FLAGS = "--chain regtest --log-level error up --no-mine --explorer-listen 127.0.0.1:0"
CORE_FLAGS = (
    "-regtest -listen -checkblockindex=0 -checkmempool=0 -dnsseed=0 -natpmp=0 -listenonion=0"
)


def start(
    program: str, is_core: bool, datadir: Path, index: int, peers: range
) -> AbstractContextManager[Node]:
    datadir.mkdir(mode=0o700)
    own, *others = (f"127.0.0.1:{HUB_PORT + node}" for node in (index, *peers))
    if is_core:
        flags = [f"-datadir={datadir}", *CORE_FLAGS.split(), f"-bind={own}"]
        flags += [f"-connect={other}" for other in others]
    else:
        flags = [f"--datadir={datadir}", *QUARRY_FLAGS.split(), f"--listen={own}"]
        flags += [f"--peer={other}" for other in others]
    port_flag = "-rpcport=" if is_core else "--rpc-listen=127.0.0.1:"
    return running([program, *flags], port_flag, datadir / "regtest/.cookie")


def unsigned(txid: bytes, vout: int, value: int, outputs: int = 1) -> str:
    """A transaction that spends one coin to `outputs` coins of `value` each."""
    count = bytes([outputs]) if outputs < 253 else b"\xfd" + outputs.to_bytes(2, "little")
    output = value.to_bytes(8, "little") + with_length(SCRIPT)
    only_input = txid + u32(vout) + with_length(b"") + u32(0xFFFFFFFF)
    return (u32(2) + b"\x01" + only_input + count + output * outputs + u32(0)).hex()


def arrival(node: Node, height: int) -> float:
    if node.call("waitforblockheight", height, BLOCK_TIMEOUT_MS)["height"] < height:
        raise SystemExit(f"block {height} has not reached {node.process.args!r}")
    return time.monotonic()


class Network:
    def __init__(self, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.random = random.Random(0)
        # Bitcoin Core relays transactions only while its tip is recent.
        self.miner = Miner(SCRIPT, 150, first_time=int(time.time()) - 1000, spacing=1)

    def sign(self, transactions: list[str]) -> list[list[str]]:
        """Returns the parameters of `sendrawtransaction` for each transaction."""
        calls = [[transaction, [KEY]] for transaction in transactions]
        return [[one["hex"]] for one in self.nodes[0].batch("signrawtransactionwithkey", calls)]

    def wait_for_height(self, height: int) -> None:
        for node in self.nodes:
            arrival(node, height)

    def bytes_sent(self) -> float:
        totals = [int(node.call("getnettotals")["totalbytessent"]) for node in self.nodes]
        return statistics.mean(totals)

    def fund(self, count: int) -> list[tuple[bytes, int]]:
        """Confirms at least `count` coins of COIN_VALUE, and returns their outpoints."""
        first = self.nodes[0]
        rewards = range(1, count // BLOCK_TRANSACTIONS + 2)
        height = len(rewards) + 100
        blocks = self.miner.blocks(GENESIS, range(1, height + 1))
        first.batch("submitblock", [[block.hex()] for block in blocks])
        txids = [sha256d(self.miner.coinbase(reward)) for reward in rewards]
        signed = self.sign([unsigned(txid, 0, COIN_VALUE, BLOCK_TRANSACTIONS) for txid in txids])
        first.call("generateblock", ADDRESS, [raw for [raw] in signed])
        self.wait_for_height(height + 1)
        # Later blocks must be dated after this one.
        self.miner.first_time = int(time.time()) - height
        txids = [sha256d(bytes.fromhex(raw)) for [raw] in signed]
        return [(txid, vout) for txid in txids for vout in range(BLOCK_TRANSACTIONS)]

    def empty_block_delays(self) -> list[float]:
        """Submits a block to a random node, and returns the seconds until each other node has it."""
        origin, *others = self.random.sample(self.nodes, len(self.nodes))
        height = origin.call("getblockcount") + 1
        [block] = self.miner.blocks(origin.call("getbestblockhash"), range(height, height + 1))
        with ThreadPoolExecutor(len(others)) as pool:
            arrivals = [pool.submit(arrival, node, height) for node in others]
            # The requests must be open by then. A random pause avoids a fixed phase of heartbeats.
            time.sleep(self.random.uniform(0.5, 1.2))
            submitted = time.monotonic()
            if reason := origin.call("submitblock", block.hex()):
                raise SystemExit(f"block {height} was rejected: {reason}")
            return [future.result() - submitted for future in arrivals]

    def missing_transactions(self, expected: int) -> int:
        """Sums what the mempools lack, once they are complete or LOST_SECONDS have passed."""
        deadline = time.monotonic() + LOST_SECONDS
        while True:
            missing = sum(expected - len(node.call("getrawmempool")) for node in self.nodes)
            if not missing or time.monotonic() > deadline:
                return missing
            time.sleep(1)

    def large_block_bytes(self, transactions: list[list[str]]) -> float:
        """Mines transactions that every mempool has, and returns the bytes sent per node."""
        for node in self.nodes:
            node.batch("sendrawtransaction", transactions)
        # The relay of the transactions is not part of the block's traffic.
        time.sleep(5)
        origin, before = self.random.choice(self.nodes), self.bytes_sent()
        origin.call("generateblock", ADDRESS, [raw for [raw] in transactions])
        self.wait_for_height(origin.call("getblockcount"))
        # Copies that are still on their way count too.
        time.sleep(1)
        return self.bytes_sent() - before

    def measure(self, rounds: int) -> str:
        coins = self.fund(rounds + LARGE_BLOCKS * BLOCK_TRANSACTIONS)
        spends = self.sign([unsigned(txid, vout, COIN_VALUE - FEE) for txid, vout in coins])
        time.sleep(SETTLE_SECONDS)
        peers = statistics.mean(node.call("getconnectioncount") for node in self.nodes)
        delays = []
        for _ in range(rounds):
            self.random.choice(self.nodes).call("sendrawtransaction", *spends.pop())
            delays += self.empty_block_delays()
        lost = self.missing_transactions(rounds)
        sizes = [
            self.large_block_bytes([spends.pop() for _ in range(BLOCK_TRANSACTIONS)])
            for _ in range(LARGE_BLOCKS)
        ]
        mean, high = statistics.mean(delays), statistics.quantiles(delays, n=100)[94]
        return (
            f"  peers per node: {peers:.1f}\n"
            f"  empty block: mean {mean * 1000:.0f} ms, 95th percentile {high * 1000:.0f} ms\n"
            f"  lost deliveries of payments: {lost} of {len(delays)}\n"
            f"  sent per node for a 190 kB block: {statistics.median(sizes) / 1000:.1f} kB"
        )


def measure(program: str, is_core: bool, shape: str, size: int, rounds: int) -> str:
    with ExitStack() as stack:
        if shape == "hub":
            leaves = f"tcp dport {HUB_PORT + 1}-{HUB_PORT + size} tcp flags syn / syn,ack"
            chain = f"type filter hook input priority 0; {leaves} reject with tcp reset;"
            run("nft", f"table ip hub {{ chain input {{ {chain} }}; }}")
            stack.callback(run, "nft", "delete table ip hub")
        root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        nodes = []
        for index in range(size):
            peers = range(index)[:1] if shape == "hub" else range(index)[-3:]
            node = start(program, is_core, root / str(index), index, peers)
            nodes.append(stack.enter_context(node))
        return Network(nodes).measure(rounds)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True)
    parser.add_argument("--shape", action="append", choices=["hub", "lan"])
    parser.add_argument("--nodes", type=int, default=24)
    parser.add_argument("--rounds", type=int, default=20, help="each has a payment and a block")
    args = parser.parse_args()
    if run("ip", "-o", "addr"):
        parser.error("this adds firewall rules, so run it under `unshare -rn`")
    run("ip", "link", "set", "lo", "up")
    programs = [("Quarry", args.quarry, False)]
    if bitcoind := os.environ.get("QUARRY_BITCOIND"):
        programs.append(("Bitcoin Core", bitcoind, True))
    for shape in args.shape or ["hub", "lan"]:
        for name, program, is_core in programs:
            result = measure(program, is_core, shape, args.nodes, args.rounds)
            print(f"{shape}, {args.nodes} nodes of {name}\n{result}", flush=True)


if __name__ == "__main__":
    main()
