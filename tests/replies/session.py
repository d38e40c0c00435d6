"""The nodes, the temporary directory and the recorded exchanges of one scenario."""

from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from blocks import MOCK_TIME
from client import Client
from keys import IDENTITIES, PHRASES
from masks import Placeholders
from node import Node
from record import Exchange
from waiting import wait_for


class Session:
    def __init__(self, binary: Path, directory: Path) -> None:
        self.binary = binary
        self.directory = directory.resolve()
        self.nodes: list[Node] = []
        self.exchanges: list[Exchange] = []
        self.placeholders = Placeholders()
        self.placeholders.add(str(self.directory), "<directory>")
        self.block_counts: Counter[int] = Counter()

    def create(self, chain: str = "regtest", wallets: Sequence[str] = ()) -> Node:
        """Prepares a data directory with a fixed peer ID, and wallets from `PHRASES`."""
        node = Node(self.binary, self.directory / f"node{len(self.nodes)}", chain)
        node.set_identity(IDENTITIES[len(self.nodes)])
        self.nodes.append(node)
        for name in wallets:
            restore_wallet(node, name)
        return node

    def launch(self, node: Node, *flags: str) -> Client:
        node.start(*flags)
        client = Client(node, self.exchanges)
        info = client.peek("getnodeinfo")
        for server in ["p2p", "explorer"]:
            self.placeholders.add_port(port_of(info[server]), f"{node.name} {server}")
        wait_for("the mempool to load", lambda: client.peek("getmempoolinfo")["loaded"])
        return client

    def start(self, *flags: str, wallets: Sequence[str] = ()) -> Client:
        """Starts a regtest node at the mock time, and loads its wallets."""
        client = self.launch(self.create(wallets=wallets), *flags)
        client.call("setmocktime", MOCK_TIME)
        for name in wallets:
            if name:
                client.call("loadwallet", name)
        return client

    def name_blocks(self, node: Client, above: int) -> None:
        """Gives placeholders to the active blocks above a height, which the node has mined."""
        for height in range(above + 1, node.peek("getblockcount") + 1):
            block_hash = node.peek("getblockhash", height)
            if block_hash not in self.placeholders.names:
                self.block_counts[height] += 1
                name = f"<block {self.block_counts[height]} at height {height}>"
                self.placeholders.add(block_hash, name)

    def close(self) -> None:
        for node in self.nodes:
            node.kill()


def restore_wallet(node: Node, name: str) -> None:
    selection = [f"--wallet={name}"] if name else []
    node.run(*selection, "restore-wallet", stdin=f"{PHRASES[name]}\n")
    # The new journal only requests a search of 50,000 addresses, which takes several seconds.
    journal = f"wallets/{name}.json.sent" if name else "wallet.json.sent"
    (node.path / journal).unlink()


def port_of(address: str) -> int:
    return int(address.rpartition(":")[2])
