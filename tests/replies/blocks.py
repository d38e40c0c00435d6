"""Mines blocks whose hashes are the same in every run. The node's own miner adds a random salt."""

import itertools
import struct
from collections.abc import Sequence
from dataclasses import dataclass

from client import Client
from keys import EXTERNAL_SCRIPT, sha256d
from waiting import Failure

MOCK_TIME = 1_700_000_000
# Blocks are about 10 seconds apart, and stay before the mock time up to height 500.
SPACING = 10
FIRST_TIME = MOCK_TIME - 500 * SPACING
COIN = 100_000_000
SUBSIDY = 50 * COIN
HALVING_INTERVAL = 150
REGTEST_BITS = 0x207FFFFF


@dataclass(frozen=True)
class Block:
    hash: str
    height: int
    hex: str
    coinbase_txid: str

    @property
    def header(self) -> str:
        return self.hex[:160]


def txid_of(transaction: str) -> str:
    return sha256d(bytes.fromhex(transaction))[::-1].hex()


def coinbase(height: int, script: str, value: int, branch: int) -> bytes:
    # BIP34 starts the script with the height, as a minimal script number.
    digits = height.to_bytes(height.bit_length() // 8 + 1, "little")
    height_push = bytes([0x50 + height]) if height <= 16 else with_length(digits)
    script_sig = height_push + with_length(bytes([branch]))
    tx_input = bytes(32) + b"\xff" * 4 + with_length(script_sig) + b"\xff" * 4
    tx_output = struct.pack("<Q", value) + with_length(bytes.fromhex(script))
    return struct.pack("<i", 2) + b"\x01" + tx_input + b"\x01" + tx_output + bytes(4)


def with_length(data: bytes) -> bytes:
    """Prefixes fewer than 253 bytes with their length."""
    return bytes([len(data)]) + data


def merkle_root(transactions: list[bytes]) -> bytes:
    level = [sha256d(transaction) for transaction in transactions]
    while len(level) > 1:
        if len(level) % 2:
            level.append(level[-1])
        level = [sha256d(left + right) for left, right in zip(level[::2], level[1::2])]
    return level[0]


def build(
    parent: Block,
    transactions: Sequence[str] = (),
    *,
    script: str = EXTERNAL_SCRIPT,
    reward: int | None = None,
    branch: int = 0,
    has_work: bool = True,
) -> Block:
    """Solves a child of `parent`. Siblings need different numbers as their `branch`."""
    height = parent.height + 1
    if reward is None:
        reward = SUBSIDY >> (height // HALVING_INTERVAL)
    body = [coinbase(height, script, reward, branch), *map(bytes.fromhex, transactions)]
    start = struct.pack("<i", 0x20000000) + bytes.fromhex(parent.hash)[::-1] + merkle_root(body)
    target = (REGTEST_BITS & 0xFFFFFF) << 8 * ((REGTEST_BITS >> 24) - 3)
    # Uneven intervals give each window of blocks another hash rate.
    time = FIRST_TIME + height * SPACING + height**2 % 7
    for nonce in itertools.count():
        header = start + struct.pack("<III", time, REGTEST_BITS, nonce)
        if (int.from_bytes(sha256d(header), "little") <= target) == has_work:
            break
    raw = header + bytes([len(body)]) + b"".join(body)
    return Block(sha256d(header)[::-1].hex(), height, raw.hex(), txid_of(body[0].hex()))


def tip(node: Client) -> Block:
    """The node's tip, with only the fields that a parent needs."""
    return Block(node.peek("getbestblockhash"), node.peek("getblockcount"), "", "")


def sync_wallets(node: Client) -> None:
    """Lets the wallets see the current state, which they could otherwise skip in some runs."""
    for name in node.peek("listwallets"):
        node.wallet(name).peek("getbalances")


def extend(node: Client, scripts: Sequence[str]) -> list[Block]:
    """Adds an empty block for each script, which receives its reward."""
    sync_wallets(node)
    blocks = [tip(node)]
    for script in scripts:
        blocks.append(build(blocks[-1], script=script))
        submit(node, blocks[-1])
    sync_wallets(node)
    return blocks[1:]


def confirm(node: Client) -> Block:
    """Adds a block with the transactions of the mempool."""
    sync_wallets(node)
    template = node.peek("getblocktemplate")
    block = build(tip(node), [entry["data"] for entry in template["transactions"]])
    submit(node, block)
    sync_wallets(node)
    return block


def submit(node: Client, block: Block) -> None:
    reason = node.peek("submitblock", block.hex, "batch")
    if reason not in (None, "inconclusive"):
        raise Failure(f"the block at height {block.height} was rejected: {reason}")
