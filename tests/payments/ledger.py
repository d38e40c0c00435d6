"""Derives coins, owners and balances from blocks, without consulting any wallet."""

import math
from collections import Counter
from collections.abc import Iterator
from decimal import Decimal
from typing import Any, NamedTuple

from nodes import Node

COIN = 100_000_000
# The address of the key hash 0, which no wallet owns.
NOBODY = "1111111111111111111114oLvT2"
REGTEST_NOBODY = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8"

OutPoint = tuple[str, int]


def satoshis(coins: Decimal | int) -> int:
    return int(coins * COIN)


class Transaction(NamedTuple):
    inputs: list[OutPoint]  # Empty in a coinbase.
    outputs: list[tuple[str, int]]


class Block(NamedTuple):
    height: int
    parent: str | None
    txids: list[str]


class Coin(NamedTuple):
    owner: str | None
    address: str
    value: int
    # The height of the youngest reward or receipt that the coin descends from through its owner's
    # transactions. It is infinite if that reward or receipt is not in the chain.
    origin: float


class Ledger:
    """Every block and transaction that the test has seen, on all branches."""

    def __init__(self) -> None:
        self.owners = {NOBODY: "nobody", REGTEST_NOBODY: "nobody"}
        self.transactions: dict[str, Transaction] = {}
        self.blocks: dict[str, Block] = {}

    def add(self, decoded: Any) -> str:
        inputs = [(it["txid"], it["vout"]) for it in decoded["vin"] if "txid" in it]
        # The output of regtest's genesis block has no address.
        outputs = [
            (it["scriptPubKey"].get("address", ""), satoshis(it["value"])) for it in decoded["vout"]
        ]
        self.transactions[decoded["txid"]] = Transaction(inputs, outputs)
        return str(decoded["txid"])

    def read_blocks(self, node: Node, tip: str | None) -> None:
        while tip and tip not in self.blocks:
            block = node.rpc("getblock", tip, 2)
            parent = block.get("previousblockhash")
            self.blocks[tip] = Block(block["height"], parent, [self.add(it) for it in block["tx"]])
            tip = parent

    def read_mempool(self, node: Node) -> set[str]:
        txids = set(node.rpc("getrawmempool"))
        for txid in txids - self.transactions.keys():
            self.add(node.rpc("getrawtransaction", txid, 1))
        return txids


class Chain:
    """The state of one branch."""

    def __init__(self, ledger: Ledger, tip: str | None) -> None:
        self.ledger = ledger
        blocks = []
        while tip:
            _, tip, txids = ledger.blocks[tip]
            blocks.append(txids)
        self.height = len(blocks) - 1
        self.heights = {txid: at for at, txids in enumerate(reversed(blocks)) for txid in txids}
        self.spenders = {point: txid for txid in self.heights for point in self.inputs(txid)}
        self.known_outputs: dict[str, list[Coin]] = {}
        # How often each pair of address and amount was paid, not counting change.
        self.arrivals: Counter[tuple[str, int]] = Counter()
        for txid in self.heights:
            sender = self.sender(txid)
            paid = (coin for coin in self.outputs(txid) if sender and coin.owner != sender)
            self.arrivals.update((coin.address, coin.value) for coin in paid)

    def inputs(self, txid: str) -> list[OutPoint]:
        return self.ledger.transactions[txid].inputs

    def coin(self, point: OutPoint) -> Coin:
        return self.outputs(point[0])[point[1]]

    def sender(self, txid: str) -> str | None:
        return next((self.coin(point).owner for point in self.inputs(txid)), None)

    def origin(self, txid: str) -> float:
        """The highest origin among the inputs of a transaction."""
        return max(self.coin(point).origin for point in self.inputs(txid))

    def outputs(self, txid: str) -> list[Coin]:
        """The coins that a transaction creates. An unknown address holds the sender's change."""
        if txid not in self.known_outputs:
            sender, coins = self.sender(txid), []
            for address, value in self.ledger.transactions[txid].outputs:
                owner = self.ledger.owners.get(address, sender)
                is_change = sender and owner == sender
                origin = self.origin(txid) if is_change else self.heights.get(txid, math.inf)
                coins.append(Coin(owner, address, value, origin))
            self.known_outputs[txid] = coins
        return self.known_outputs[txid]

    def unspent(self, owner: str, unconfirmed: set[str]) -> Iterator[tuple[OutPoint, Coin]]:
        for txid in self.heights.keys() | unconfirmed:
            for index, coin in enumerate(self.outputs(txid)):
                if coin.owner == owner and (txid, index) not in self.spenders:
                    yield (txid, index), coin

    def balance(self, owner: str) -> int:
        return sum(coin.value for _, coin in self.unspent(owner, set()))

    def ancestry(self, txid: str) -> set[str]:
        """The transaction and its ancestors, as far as they are not in the chain."""
        found: set[str] = set()
        queue = [txid]
        while queue:
            if (txid := queue.pop()) not in found and txid not in self.heights:
                found.add(txid)
                queue += (parent for parent, _ in self.inputs(txid))
        return found

    def lacks_reward(self, txid: str) -> bool:
        return not all(map(self.inputs, self.ancestry(txid)))

    def conflicts(self, txid: str) -> set[str]:
        """The confirmed transactions that spend an input of this transaction or of an ancestor."""
        points = (point for ancestor in self.ancestry(txid) for point in self.inputs(ancestor))
        return {self.spenders[point] for point in points if point in self.spenders}

    def excludes(self, txid: str) -> bool:
        """Whether the transaction can never confirm on this branch."""
        return self.lacks_reward(txid) or bool(self.conflicts(txid))
