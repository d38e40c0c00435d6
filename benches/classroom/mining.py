"""The search for a nonce."""

import hashlib
import time
from typing import Any

NONCE_OFFSET = 76
# The most seconds of hashing that are made up for after a delay.
MAX_BACKLOG = 1


def find_nonce(work: Any, nonces: range) -> int | None:
    """Returns the first of `nonces` with which a job's header meets its target."""
    prefix = hashlib.sha256(bytes.fromhex(work["header"])[:NONCE_OFFSET])
    target = int(work["target"], 16)
    for nonce in nonces:
        first = prefix.copy()
        first.update(nonce.to_bytes(4, "little"))
        if int.from_bytes(hashlib.sha256(first.digest()).digest(), "little") <= target:
            return nonce
    return None


class Worker:
    """Computes the hashes that a job's rate makes due, as the page's `miner-worker.js` does."""

    def __init__(self) -> None:
        self._work: Any = None
        self._nonce: int | None = None
        self._credit = 0.0
        self._last_tick = time.monotonic()

    def assign(self, work: Any) -> None:
        self._work, self._nonce = work, 0

    def tick(self) -> dict[str, int] | None:
        """Returns the request that submits a block, if one is found. A job gives only one."""
        before, self._last_tick = self._last_tick, time.monotonic()
        if self._work:
            due = self._credit + self._work["rate"] * (self._last_tick - before)
            self._credit = min(due, self._work["rate"] * MAX_BACKLOG + 1)
        if self._nonce is None:
            return None
        nonces = range(self._nonce, self._nonce + int(self._credit))
        found = find_nonce(self._work, nonces)
        if found is None:
            self._credit -= len(nonces)
            self._nonce = nonces.stop
            return None
        self._credit -= found + 1 - nonces.start
        self._nonce = None
        return {"job": self._work["job"], "nonce": found}
