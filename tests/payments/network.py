"""A network whose chains change only when the test mines a block or changes a link."""

import itertools
import signal
import time
from pathlib import Path

from lan import Lan
from ledger import NOBODY, REGTEST_NOBODY, Ledger
from nodes import EASED, REGTEST, Node, Wallet, wait_for

# Blocks that come faster than the target spacing raise the difficulty without bound. Above this
# many hashes per block, mining waits for the clock.
MAX_BLOCK_WORK = 2**19


class Network:
    def __init__(self, binary: str, path: Path, lan: Lan | None, chain: str = EASED) -> None:
        self.binary, self.lan, self.chain, self.ledger = binary, lan, chain, Ledger()
        self.nobody = REGTEST_NOBODY if chain == REGTEST else NOBODY
        # Also those that have left, or that were never a part of the network.
        self.created: list[Node] = []
        self.paths = (path / str(number) for number in itertools.count(1))
        # Running nodes are linked if they are on the same side.
        self.sides: dict[Node, int] = {}

    def new_path(self, wallet: Wallet) -> Path:
        path = next(self.paths)
        return path.with_name(f"{wallet.name}-{path.name}")

    def create(self, wallet: Wallet) -> Node:
        host = self.lan.add() if self.lan else None
        self.created.append(Node(self.binary, self.new_path(wallet), wallet, host, self.chain))
        return self.created[-1]

    def separate(self, name: str, chain: str = EASED) -> "Network":
        """Creates another network, with its own nodes, LAN and ledger. The caller closes it."""
        path = self.new_path(Wallet(name))
        path.mkdir()
        return Network(self.binary, path, Lan() if self.lan else None, chain)

    def close(self) -> None:
        for node in self.created:
            node.close()
        if self.lan:
            self.lan.close()

    def add(self, wallet: Wallet, side: int = 0) -> Node:
        node = self.create(wallet)
        self.sides[node] = side
        return node

    def running(self) -> list[Node]:
        return [node for node in self.sides if node.process]

    def group(self, node: Node) -> list[Node]:
        return [other for other in self.running() if self.sides[other] == self.sides[node]]

    def start(self, node: Node) -> None:
        """Starts a node without links, and reads the blocks that it mined while it was stopped."""
        node.start("--hash-rate=0", f"--mining-address={self.nobody}", "--allow-peer=none")
        self.ledger.read_blocks(node, node.tip())

    def stop(self, node: Node, how: signal.Signals = signal.SIGTERM) -> None:
        # Otherwise the peers would keep dialing a port that another test may get next.
        self.allow([other for other in self.running() if other is not node])
        node.stop(how)

    def allow(self, nodes: list[Node]) -> None:
        for index, node in enumerate(nodes):
            # Only one end of each link dials.
            ends = [(it, it.multiaddr) for it in nodes[:index]]
            ends += [(it, it.peer_id) for it in nodes[index + 1 :]]
            node.rpc("setallowedpeers", [end for it, end in ends if it in self.group(node)])

    def link(self, sides: dict[Node, int] | None = None) -> None:
        """Moves nodes to other sides, and waits until each side has synced."""
        self.sides |= sides or {}
        self.allow(self.running())

        def is_linked(node: Node) -> bool:
            peers = {peer["peerid"] for peer in node.rpc("getpeerinfo")}
            return peers == {other.peer_id for other in self.group(node) if other is not node}

        wait_for("the links to change", lambda: all(map(is_linked, self.running())))
        for node in {self.sides[node]: node for node in self.running()}.values():
            self.sync(node)

    def isolate(self, node: Node) -> None:
        self.link({node: max(self.sides.values()) + 1})

    def sync(self, node: Node) -> None:
        """Waits until no tip on this side can change. Tips of equal work may differ."""
        group = self.group(node)
        wait_for(
            f"the peers of {node} to sync",
            lambda: len({other.rpc("getblockchaininfo")["chainwork"] for other in group}) == 1,
        )
        for other in group:
            self.ledger.read_blocks(other, other.tip())

    def mine(self, node: Node, count: int = 1, address: str = "") -> None:
        if node.block_work() > MAX_BLOCK_WORK:
            self.wait_for_clock(node.header()["time"] + count + 1)
        node.rpc("generatetoaddress", count, address or self.nobody)
        self.sync(node)

    def wait_for_clock(self, timestamp: int) -> None:
        wait_for("the clock", lambda: time.time() >= timestamp)
