"""Builds chains of empty blocks, by default ten seconds apart, on regtest's genesis block."""

import hashlib
import itertools
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

GENESIS = "0f9188f13cb7b2c71f2a335e3a4fc328bf5beb436012afca590b1a11466e2206"
BITS = 0x207FFFFF
TARGET = 0x7FFFFF << 232
FIRST_TIME = 1_700_000_000
COIN = 100_000_000


def sha256d(data: bytes) -> bytes:
    return hashlib.sha256(hashlib.sha256(data).digest()).digest()


def u32(*numbers: int) -> bytes:
    return b"".join(number.to_bytes(4, "little") for number in numbers)


def with_length(data: bytes) -> bytes:
    return bytes([len(data)]) + data


@dataclass
class Miner:
    """Pays every reward to one script."""

    script: bytes
    halving_interval: int
    # Distinguishes the blocks of miners who share a script.
    tag: int = field(default=0, kw_only=True)
    first_time: int = field(default=FIRST_TIME, kw_only=True)
    spacing: int = field(default=10, kw_only=True)

    def subsidy(self, height: int) -> int:
        return 50 * COIN >> height // self.halving_interval

    def coinbase(self, height: int) -> bytes:
        # BIP34 wants the shortest push: OP_1 to OP_16, or a number with room for its sign.
        push = with_length(height.to_bytes((height.bit_length() + 8) // 8, "little"))
        script_sig = (push if height > 16 else bytes([0x50 + height])) + bytes([self.tag])
        only_input = bytes(32) + u32(0xFFFFFFFF) + with_length(script_sig) + u32(0xFFFFFFFF)
        only_output = self.subsidy(height).to_bytes(8, "little") + with_length(self.script)
        return u32(1) + b"\x01" + only_input + b"\x01" + only_output + u32(0)

    def blocks(self, parent: str, heights: range) -> Iterator[bytes]:
        previous = bytes.fromhex(parent)[::-1]
        for height in heights:
            coinbase = self.coinbase(height)
            time = self.first_time + self.spacing * height
            fixed = u32(4) + previous + sha256d(coinbase) + u32(time, BITS)
            # Every second nonce meets the target.
            for nonce in itertools.count():
                previous = sha256d(fixed + u32(nonce))
                if int.from_bytes(previous, "little") <= TARGET:
                    yield fixed + u32(nonce) + b"\x01" + coinbase
                    break

    def chain(self, length: int, stale: int) -> Iterator[bytes]:
        """A chain from the genesis block, in which `stale` blocks are followed by a sibling."""
        rival = Miner(self.script, self.halving_interval, tag=1)
        for height, block in enumerate(self.blocks(GENESIS, range(1, length + 1)), 1):
            yield block
            if height * stale % length < stale:
                yield from rival.blocks(block[4:36][::-1].hex(), range(height, height + 1))


def write(path: Path, magic: bytes, blocks: Iterable[bytes]) -> None:
    """Writes a block file, as `import-blocks` and Bitcoin Core's `-loadblock` read it."""
    with path.open("wb") as file:
        for block in blocks:
            file.write(magic + u32(len(block)) + block)
