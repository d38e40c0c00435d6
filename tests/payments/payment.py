"""One call of `quarry send`: what was requested, what the payer knew, and what was reported."""

import signal
from dataclasses import dataclass, field
from typing import Any

from ledger import COIN
from nodes import TIMEOUT, Failure, Node, parse


@dataclass
class Payment:
    node: Node
    address: str
    amount: int
    source: str | None = None
    # The payer's tip and mempool before the call.
    tip: str = ""
    mempool: set[str] = field(default_factory=set)
    # The transactions that may have held coins of the wallet at some time during the call.
    others: set[str] = field(default_factory=set)
    fee_rate: int = 0
    flags: list[str] = field(default_factory=list)
    is_interrupted: bool = False
    result: dict[str, Any] = field(default_factory=dict)
    txid: str = ""  # Empty without a receipt.
    outcome: str = ""

    def __str__(self) -> str:
        source = f" from {self.source}" if self.source else ""
        return f"{self.node} pays {self.coins()}{source} to {self.address} ({self.outcome})"

    def coins(self) -> str:
        return f"{self.amount // COIN}.{self.amount % COIN:08}"

    def begin(self) -> None:
        source = [f"--from={self.source}"] if self.source else []
        words = ["--json", "send", f"--to={self.address}", f"--amount={self.coins()}", *source]
        self.process = self.node.spawn(*words, f"--fee-rate={self.fee_rate}", *self.flags)

    def interrupt(self) -> None:
        self.is_interrupted = True
        self.process.send_signal(signal.SIGINT)

    def abandon(self) -> str:
        """Waits for an attempt that may have been killed, and returns all that it has printed."""
        return "".join(self.process.communicate(timeout=TIMEOUT))

    def finish(self) -> None:
        output, errors = self.process.communicate(timeout=TIMEOUT)
        self.result = parse(output or "{}")
        self.txid = self.result.get("txid", "")
        code = self.process.returncode
        self.outcome = self.txid or " ".join(f"exit code {code} {output} {errors}".split())
        died_of_interrupt = self.is_interrupted and code == -signal.SIGINT
        if code != (0 if self.result.get("success") else 1) and not died_of_interrupt:
            raise Failure(f"unexpected exit code {code}: {self}")
