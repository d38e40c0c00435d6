"""Times the relay of blocks and payments over delayed links, in networks of three shapes.

In `hub`, all nodes join node 0. In `random`, each joins three others. `bridge` has two rings, and
one link between them that opens after the rings have formed.

`make bench-shapes` runs this in a network namespace of its own. QUARRY_BITCOIND adds Bitcoin Core.
Each link is a relay process that only delays: it has no bandwidth limit, no TCP slow start and no
packet loss, so large messages are faster than on a real link. A firewall rejects all other
connections between nodes. All nodes and relays share the machine's cores.

A delay runs from the RPC call at the origin until another node has connected the block or accepted
the payment. Its floor is the delay of the shortest path, averaged over the same pairs of nodes.
"""

import argparse
import itertools
import os
import random
import statistics
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack
from pathlib import Path

from blocks import BITS, GENESIS, TARGET, Miner, sha256d, u32, with_length
from delay import SOURCE, Link, delayed_link
from nodes import Node, running
from shared_link import run

# Private key 1, which owns every coin.
KEY = "cMahea7zqjxrtgAbB7LSGbcQUr1uX1ojuat9jZodMN87JcbXMTcA"
SCRIPT = bytes.fromhex("76a914751e76e8199196d454941c45d1b3a323f1433bd688ac")
SHAPES = ["hub", "random", "bridge"]
FIRST_PORT = 7000
# Each has 191 bytes once it is signed.
BLOCK_TRANSACTIONS = 1000
# Those that only the miner is given, spread over the last second before its block.
LATE_TRANSACTIONS = 50
COIN_VALUE = 100_000
FEE = 1000
# Time for the handshakes, and for the gossipsub meshes to form.
SETTLE_SECONDS = 4
# A payment is timed for this long. A slower delivery makes the mean a lower bound.
PAYMENT_SECONDS = 2
# A payment is lost if it takes longer. Quarry's mempool sync repairs one hop within a minute.
LOST_SECONDS = 60
BLOCK_TIMEOUT_MS = 60_000
QUARRY_FLAGS = "--chain regtest --log-level error up --no-mine --explorer-listen 127.0.0.1:0"
CORE_FLAGS = (
    "-regtest -listen -connect=0 -checkblockindex=0 -checkmempool=0 -dnsseed=0 -natpmp=0"
    " -listenonion=0"
)

# The node that dials, and the node that it dials.
Pair = tuple[int, int]


def layout(shape: str, size: int) -> list[list[Pair]]:
    """Returns the links of a shape, in groups that open one after another."""
    if shape == "hub":
        return [[(leaf, 0) for leaf in range(1, size)]]
    if shape == "bridge":
        rings = range(size // 2), range(size // 2, size)
        pairs = [pair for ring in rings for pair in itertools.pairwise([*ring, ring[0]])]
        return [pairs, [(0, size // 2)]]
    pairs, seeded = [], random.Random(0)
    for node in range(size):
        free = [other for other in range(size) if other != node and (other, node) not in pairs]
        pairs += [(node, other) for other in seeded.sample(free, min(3, len(free)))]
    return [pairs]


def mean_hops(pairs: list[Pair], size: int, origin: int) -> float:
    """The mean length of the shortest paths from `origin` to the other nodes."""
    reached, total = {origin}, 0
    for _ in range(size):
        total += size - len(reached)
        reached |= {node for pair in pairs if reached.intersection(pair) for node in pair}
    return total / (size - 1)


def start(program: str, is_core: bool, datadir: Path, index: int) -> AbstractContextManager[Node]:
    datadir.mkdir(mode=0o700)
    address = f"127.0.0.1:{FIRST_PORT + index}"
    if is_core:
        flags = [f"-datadir={datadir}", *CORE_FLAGS.split(), f"-bind={address}"]
    else:
        flags = [f"--datadir={datadir}", *QUARRY_FLAGS.split(), f"--listen={address}"]
    port_flag = "-rpcport=" if is_core else "--rpc-listen=127.0.0.1:"
    return running([program, *flags], port_flag, datadir / "regtest/.cookie")


def compact_size(count: int) -> bytes:
    return bytes([count]) if count < 253 else b"\xfd" + count.to_bytes(2, "little")


def unsigned(txid: bytes, vout: int, value: int, outputs: int = 1) -> bytes:
    """A transaction that spends one coin to `outputs` coins of `value` each."""
    output = value.to_bytes(8, "little") + with_length(SCRIPT)
    only_input = txid + u32(vout) + with_length(b"") + u32(0xFFFFFFFF)
    return u32(2) + b"\x01" + only_input + compact_size(outputs) + output * outputs + u32(0)


def merkle_root(transactions: list[bytes]) -> bytes:
    level = [sha256d(transaction) for transaction in transactions]
    while len(level) > 1:
        level += level[-1:] * (len(level) % 2)
        level = [sha256d(left + right) for left, right in zip(level[::2], level[1::2], strict=True)]
    return level[0]


def arrival(node: Node, height: int) -> float:
    if node.call("waitforblockheight", height, BLOCK_TIMEOUT_MS)["height"] < height:
        raise SystemExit(f"block {height} has not reached {node.process.args!r}")
    return time.monotonic()


def submit(node: Node, block: str) -> None:
    if reason := node.call("submitblock", block):
        raise SystemExit(f"{node.process.args!r} has rejected a block: {reason}")


class Chain:
    """Builds the blocks, so that no node's block creation is timed."""

    def __init__(self) -> None:
        self.miner = Miner(SCRIPT, 150)
        self.tip = bytes.fromhex(GENESIS)[::-1]
        self.height = 0
        # Nodes relay only while their tip is recent. Funding takes about 100 blocks.
        self.first_time = int(time.time()) - 120

    def extend(self, transactions: Sequence[bytes] = ()) -> str:
        self.height += 1
        body = [self.miner.coinbase(self.height), *transactions]
        fixed = u32(4) + self.tip + merkle_root(body) + u32(self.first_time + self.height, BITS)
        # Every second nonce meets the target.
        headers = (fixed + u32(nonce) for nonce in range(2**32))
        header = next(one for one in headers if int.from_bytes(sha256d(one), "little") <= TARGET)
        self.tip = sha256d(header)
        return (header + compact_size(len(body)) + b"".join(body)).hex()


class Network:
    def __init__(self, nodes: list[Node], delay: float) -> None:
        self.nodes = nodes
        self.delay = delay
        self.links: dict[Pair, Link] = {}
        self.chain = Chain()
        self.random = random.Random(0)

    def sign(self, transactions: list[bytes]) -> list[bytes]:
        calls = [[transaction.hex(), [KEY]] for transaction in transactions]
        results = self.nodes[0].batch("signrawtransactionwithkey", calls)
        return [bytes.fromhex(result["hex"]) for result in results]

    def fund(self, count: int) -> list[bytes]:
        """Gives the unconnected nodes one chain, and returns `count` independent payments."""
        rewards = range(1, count // BLOCK_TRANSACTIONS + 2)
        blocks = [[self.chain.extend()] for _ in range(len(rewards) + 100)]
        for node in self.nodes:
            node.batch("submitblock", blocks)
        txids = [sha256d(self.chain.miner.coinbase(reward)) for reward in rewards]
        splits = self.sign([unsigned(txid, 0, COIN_VALUE, BLOCK_TRANSACTIONS) for txid in txids])
        for block in [self.chain.extend([split]) for split in splits]:
            for node in self.nodes:
                submit(node, block)
        coins = list(itertools.product(map(sha256d, splits), range(BLOCK_TRANSACTIONS)))[:count]
        return self.sign([unsigned(txid, vout, COIN_VALUE - FEE) for txid, vout in coins])

    def connect(self, pairs: list[Pair], stack: ExitStack) -> None:
        for dialer, dialed in pairs:
            link = stack.enter_context(delayed_link(FIRST_PORT + dialed, self.delay))
            self.links[dialer, dialed] = link
            self.nodes[dialer].call("addnode", f"127.0.0.1:{link.port}", "onetry")
        # A handshake takes several round trips.
        time.sleep(SETTLE_SECONDS + 10 * self.delay)
        self.check_peers()

    def check_peers(self) -> None:
        expected = [sum(node in pair for pair in self.links) for node in range(len(self.nodes))]
        found = [node.call("getconnectioncount") for node in self.nodes]
        if found != expected:
            raise SystemExit(f"the nodes have {found} peers, but the shape has {expected}")

    def bytes_sent(self) -> int:
        return sum(link.bytes_sent() for link in self.links.values())

    def others(self, origin: int) -> list[Node]:
        return self.nodes[:origin] + self.nodes[origin + 1 :]

    def relay_block(
        self, origin: int, known: Sequence[bytes] = (), late: Sequence[bytes] = ()
    ) -> tuple[float, float]:
        """Returns a block's mean delay, and the bytes sent per node.

        Every node is given the `known` transactions, and only the origin is given the `late` ones.
        """
        miner, others = self.nodes[origin], self.others(origin)
        block = self.chain.extend([*known, *late])
        if known:
            calls = [[transaction.hex()] for transaction in known]
            for node in self.nodes:
                node.batch("sendrawtransaction", calls)
            # The relay of these transactions must not compete with the block.
            time.sleep(1)
        with ThreadPoolExecutor(len(others)) as pool:
            arrivals = [pool.submit(arrival, node, self.chain.height) for node in others]
            # The requests must be open by then. A random pause avoids a fixed phase of heartbeats.
            time.sleep(self.random.uniform(0.1, 0.5))
            first = time.monotonic()
            for count, transaction in enumerate(late, 1):
                miner.call("sendrawtransaction", transaction.hex())
                time.sleep(max(0, first + count / len(late) - time.monotonic()))
            before, submitted = self.bytes_sent(), time.monotonic()
            submit(miner, block)
            delay = statistics.mean(future.result() for future in arrivals) - submitted
        # Copies that are still on their way count too.
        time.sleep(0.1 + 3 * self.delay)
        return delay, (self.bytes_sent() - before) / len(self.nodes)

    def payment_delays(self, origin: int, payment: bytes) -> list[float]:
        """Returns the delay to each other node, up to PAYMENT_SECONDS. Polling adds a few ms."""
        waiting, delays, sent = self.others(origin), [], time.monotonic()
        txid = self.nodes[origin].call("sendrawtransaction", payment.hex())
        while waiting and time.monotonic() < sent + PAYMENT_SECONDS:
            time.sleep(0.002)
            for node in waiting.copy():
                if txid in node.call("getrawmempool"):
                    delays.append(min(time.monotonic() - sent, PAYMENT_SECONDS))
                    waiting.remove(node)
        return delays + [PAYMENT_SECONDS] * len(waiting)

    def lost_deliveries(self, payments: list[bytes], deadline: float) -> int:
        """Sums what the mempools lack, once they are complete or the deadline has passed."""
        txids = {sha256d(payment)[::-1].hex() for payment in payments}
        while True:
            missing = sum(len(txids.difference(node.call("getrawmempool"))) for node in self.nodes)
            if not missing or time.monotonic() > deadline:
                return missing
            time.sleep(0.5)

    def report(
        self, name: str, origins: list[int], delays: Sequence[float], note: str = ""
    ) -> None:
        pairs, size = list(self.links), len(self.nodes)
        floor = self.delay * statistics.mean(mean_hops(pairs, size, node) for node in origins)
        mean = statistics.mean(delays)
        print(f"  {name}: mean {mean * 1000:.0f} ms, floor {floor * 1000:.0f} ms{note}", flush=True)

    def measure(self, spends: list[bytes], rounds: int, is_core: bool) -> None:
        size = len(self.nodes)
        # Core's high-bandwidth peers are the last three that were first to deliver a block.
        for origin in range(size):
            self.relay_block(origin)

        origins = self.random.sample(range(size), size)
        payments, delays = [spends.pop() for _ in origins], []
        for origin, payment in zip(origins, payments, strict=True):
            if is_core:
                # Core holds a payment back for seconds at each hop, so it is not timed.
                self.nodes[origin].call("sendrawtransaction", payment.hex())
            else:
                delays += self.payment_delays(origin, payment)
        deadline = time.monotonic() + LOST_SECONDS
        if delays:
            slow = delays.count(PAYMENT_SECONDS)
            note = f" (a lower bound: {slow} deliveries took over {PAYMENT_SECONDS} s)"
            self.report("payment", origins, delays, note if slow else "")
        self.report("empty block", origins, [self.relay_block(origin)[0] for origin in origins])

        miners = [origins[index % size] for index in range(rounds)]
        for late in (0, LATE_TRANSACTIONS):
            results = []
            for origin in miners:
                transactions = [spends.pop() for _ in range(BLOCK_TRANSACTIONS)]
                results.append(self.relay_block(origin, transactions[late:], transactions[:late]))
            means, sizes = zip(*results, strict=True)
            # The bytes of a block with late transactions would include part of their own relay.
            note = "" if late else f", {statistics.median(sizes) / 1000:.1f} kB sent per node"
            self.report(f"190 kB block, {late / BLOCK_TRANSACTIONS:.0%} late", miners, means, note)

        lost = self.lost_deliveries(payments, deadline)
        print(f"  lost deliveries of payments: {lost} of {size * (size - 1)}", flush=True)
        self.check_peers()


def measure(program: str, is_core: bool, shape: str, size: int, rounds: int, delay: float) -> None:
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        starts = (start(program, is_core, root / str(index), index) for index in range(size))
        network = Network([stack.enter_context(node) for node in starts], delay)
        spends = network.fund(size + 2 * rounds * BLOCK_TRANSACTIONS)
        for pairs in layout(shape, size):
            network.connect(pairs, stack)
        network.measure(spends, rounds, is_core)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True)
    parser.add_argument("--shape", action="append", choices=SHAPES)
    parser.add_argument("--nodes", type=int, default=12)
    parser.add_argument("--delay", type=float, default=40, help="of a link, one way, in ms")
    parser.add_argument("--rounds", type=int, default=3, help="large blocks of each kind")
    args = parser.parse_args()
    if args.nodes < 6 or args.rounds < 1 or not 0 <= args.delay <= 300:
        parser.error("expected at least 6 nodes, at least 1 round, and a delay of 0 to 300 ms")
    if run("ip", "-o", "addr"):
        parser.error("this adds firewall rules, so run it under `unshare -rn`")
    run("ip", "link", "set", "lo", "up")
    direct = f"ip saddr != {SOURCE} tcp dport {FIRST_PORT}-{FIRST_PORT + args.nodes - 1}"
    chain = f"type filter hook input priority 0; {direct} reject with tcp reset;"
    run("nft", f"table ip shapes {{ chain input {{ {chain} }}; }}")
    programs = [("Quarry", args.quarry, False)]
    if bitcoind := os.environ.get("QUARRY_BITCOIND"):
        programs.append(("Bitcoin Core", bitcoind, True))
    for shape in args.shape or SHAPES:
        for name, program, is_core in programs:
            print(f"{shape}, {args.nodes} nodes of {name}, {args.delay:g} ms per link", flush=True)
            measure(program, is_core, shape, args.nodes, args.rounds, args.delay / 1000)


if __name__ == "__main__":
    main()
