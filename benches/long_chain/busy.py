"""Fills a node with a long chain, a large wallet, a busy address and a full mempool."""

import itertools
import time
from collections.abc import Iterator

from blocks import Miner, sha256d, u32, with_length
from datadir import HALVING_INTERVAL, OTHER_SCRIPT, pay
from nodes import Node
from shapes import SCRIPT, Chain, compact_size, submit

# The address of SCRIPT, which makes every payment that the wallet does not make.
ADDRESS = "mrCDrCybB6J1vRfbwM5hemdJz73FwDBC8r"
# The usual size, which a scale multiplies.
REWARDS = 10_000
ADDRESSES = 200
SENT = 200
BLOCK_PAYMENTS = 400
PENDING = 10_000
# These do not grow.
FULL_BLOCKS = 5
SPARE_COINS = 100
COINS_PER_REWARD = 2000
COIN_VALUE = 2_000_000
# The x coordinate of the generator, which is the public key of SCRIPT, and the group's order.
X = 0x79BE667EF9DCBBAC55A06295CE870B07029BFCDB2DCE28D959F2815B16F81798
ORDER = 0xFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFFEBAAEDCE6AF48A03BBFD25E8CD0364141


def signed(outpoint: bytes, outputs: list[tuple[int, bytes]]) -> bytes:
    """Spends a coin of SCRIPT. With 1 as the key and as the nonce, a signature is one addition."""
    start = u32(2) + b"\x01" + outpoint
    paid = b"".join(value.to_bytes(8, "little") + with_length(script) for value, script in outputs)
    end = u32(0xFFFFFFFF) + compact_size(len(outputs)) + paid + u32(0)
    s = (int.from_bytes(sha256d(start + with_length(SCRIPT) + end + u32(1)), "big") + X) % ORDER
    numbers = (it.to_bytes(it.bit_length() // 8 + 1, "big") for it in [X, min(s, ORDER - s)])
    signature = b"\x30" + with_length(b"".join(b"\x02" + with_length(it) for it in numbers))
    script_sig = with_length(signature + b"\x01") + with_length(b"\x02" + X.to_bytes(32, "big"))
    return start + with_length(script_sig) + end


def chain_of(node: Node) -> Chain:
    """Continues the node's chain."""
    chain, tip = Chain(), node.call("getblockheader", node.call("getbestblockhash"))
    chain.miner = Miner(SCRIPT, HALVING_INTERVAL)
    chain.tip, chain.height = bytes.fromhex(tip["hash"])[::-1], tip["height"]
    chain.first_time = max(tip["time"], int(time.time()) - 3600) - chain.height
    return chain


class Payer:
    """The owner of the busy address, who pays the wallet's addresses in turn, or another one."""

    def __init__(self, node: Node, scale: int) -> None:
        self.node, self.scale = node, scale
        addresses = node.batch("getnewaddress", [[]] * ADDRESSES * scale)
        found = node.batch("validateaddress", [[it] for it in addresses])
        self.scripts = itertools.cycle(bytes.fromhex(it["scriptPubKey"]) for it in found)
        self.coins = self.split((FULL_BLOCKS * BLOCK_PAYMENTS + PENDING) * scale + SPARE_COINS)
        self.fees = itertools.cycle(range(300, 3000, 7))

    def split(self, count: int) -> Iterator[bytes]:
        chain = chain_of(self.node)
        heights = range(chain.height + 1, chain.height + count // COINS_PER_REWARD + 2)
        self.node.batch("submitblock", [[chain.extend()] for _ in range(len(heights) + 100)])
        rewards = (sha256d(chain.miner.coinbase(height)) + u32(0) for height in heights)
        splits = [signed(it, [(COIN_VALUE, SCRIPT)] * COINS_PER_REWARD) for it in rewards]
        for split in splits:
            submit(self.node, chain.extend([split]))
        return (txid + u32(n) for txid in map(sha256d, splits) for n in range(COINS_PER_REWARD))

    def payment(self, *, to_wallet: bool = True) -> bytes:
        script, half = next(self.scripts) if to_wallet else OTHER_SCRIPT, COIN_VALUE // 2
        return signed(next(self.coins), [(half, script), (half - next(self.fees), SCRIPT)])

    def fill_chain(self) -> None:
        """Adds the wallet's own payments, and then large blocks of payments to the wallet."""
        pay(self.node, SENT * self.scale)
        chain = chain_of(self.node)
        for _ in range(FULL_BLOCKS):
            payments = [self.payment() for _ in range(BLOCK_PAYMENTS * self.scale)]
            submit(self.node, chain.extend(payments))

    def fill_mempool(self) -> None:
        """One payment in fifty is for the wallet."""
        for _ in range(PENDING * self.scale // 500):
            payments = (self.payment(to_wallet=number % 50 == 0) for number in range(500))
            self.node.batch("sendrawtransaction", [[it.hex()] for it in payments])
