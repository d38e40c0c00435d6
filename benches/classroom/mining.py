"""The search for a nonce."""

import hashlib
from typing import Any

NONCE_OFFSET = 76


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
