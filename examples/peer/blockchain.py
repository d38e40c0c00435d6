"""A chain of blocks in memory, and mining on top of it (docs/reference/consensus.md)."""

import os
import time
from dataclasses import dataclass
from statistics import median_high

from bitcoin.core import CBlock, b2lx
from bitcoin.core.script import CScript
from bitcoin.core.serialize import Hash, compact_from_uint256, uint256_from_compact
from spec import Spec, coinbase

# About a second of hashing, after which the peer looks for a new tip.
NONCES_PER_ATTEMPT = 1_000_000


@dataclass(frozen=True)
class Entry:
    block: CBlock
    height: int
    chain_work: int
    chain_time: int
    next_base_target: int


def work(block: CBlock) -> int:
    return int(2**256 // (uint256_from_compact(block.nBits) + 1))


class Chain:
    def __init__(self, spec: Spec, entries: list[Entry] | None = None) -> None:
        genesis = spec.genesis
        self.spec = spec
        self.pow_limit: int = uint256_from_compact(int(spec["pow_limit"], 16))
        self.entries = entries or [Entry(genesis, 0, work(genesis), genesis.nTime, uint256_from_compact(genesis.nBits))]
        self.by_hash: dict[bytes, Entry] = {entry.block.GetHash(): entry for entry in self.entries}

    @property
    def tip(self) -> Entry:
        return self.entries[-1]

    def locator(self) -> list[bytes]:
        count = len(self.entries)
        heights = [count - 2**step for step in range(32) if 2**step < count] + [0]
        return [self.entries[height].block.GetHash() for height in heights]

    def up_to(self, block_hash: bytes) -> "Chain":
        """Returns a copy that ends with the given block."""
        if block_hash not in self.by_hash:
            raise ValueError(f"block {b2lx(block_hash)} is unknown")
        return Chain(self.spec, self.entries[: self.by_hash[block_hash].height + 1])

    def append(self, block: CBlock) -> None:
        """Checks the parent, the proof of work and the merkle root, but not the transactions."""
        parent = self.tip
        if (
            block.hashPrevBlock != parent.block.GetHash()
            or block.nBits != self.next_bits(block.nTime)
            or int.from_bytes(block.GetHash(), "little") > uint256_from_compact(block.nBits)
            or block.hashMerkleRoot != block.calc_merkle_root()
        ):
            raise ValueError(f"block {b2lx(block.GetHash())} is invalid")
        chain_time = max(parent.chain_time, block.nTime)
        base_target = self.retarget(parent.next_base_target, chain_time - parent.chain_time)
        self.entries.append(Entry(block, parent.height + 1, parent.chain_work + work(block), chain_time, base_target))
        self.by_hash[block.GetHash()] = self.tip

    def retarget(self, base_target: int, solve_time: int) -> int:
        if self.spec["retarget.rule"] == "fixed":
            return self.pow_limit
        late = min(solve_time, 2 * self.spec["retarget.stall_after"]) - self.spec["target_spacing"]
        shifts, f = divmod(int(late * 65536 / self.spec["retarget.half_life"]), 65536)
        factor = 65536 + ((195766423245049 * f + 971821376 * f**2 + 5127 * f**3 + 2**47) >> 48)
        target = (base_target * factor << max(shifts, 0)) >> (16 - min(shifts, 0))
        return int(uint256_from_compact(compact_from_uint256(min(max(target, 1), self.pow_limit))))

    def next_bits(self, timestamp: int) -> int:
        if self.spec["retarget.rule"] == "fixed":
            return int(self.spec["pow_limit"], 16)
        overdue = max(0, timestamp - self.tip.chain_time - self.spec["retarget.stall_after"])
        doublings = min(overdue // self.spec["retarget.stall_doubling"], 256)
        return int(compact_from_uint256(min(self.tip.next_base_target << doublings, self.pow_limit)))

    def try_to_mine(self, payout: CScript) -> CBlock | None:
        """Makes one attempt at a block that holds only its coinbase."""
        height = self.tip.height + 1
        subsidy = self.spec["subsidy"] >> (height // self.spec["halving_interval"])
        median_time_past = median_high(entry.block.nTime for entry in self.entries[-11:])
        timestamp = max(int(time.time()), median_time_past + 1)
        bits = self.next_bits(timestamp)
        template = CBlock(
            nVersion=4,
            hashPrevBlock=self.tip.block.GetHash(),
            nTime=timestamp,
            nBits=bits,
            vtx=[coinbase(CScript([height, os.urandom(8)]), subsidy, payout)],
        ).serialize()
        target = uint256_from_compact(bits)
        for nonce in range(NONCES_PER_ATTEMPT):
            header = template[:76] + nonce.to_bytes(4, "little")
            if int.from_bytes(Hash(header), "little") <= target:
                return CBlock.deserialize(header + template[80:])
        return None
