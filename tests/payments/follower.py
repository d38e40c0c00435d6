"""A program that follows a wallet's payments, and is killed and resumed at random."""

import random
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from nodes import Failure, Node, parse, wait_for


class Follower:
    """Keeps each payment's state and its cursor, and nothing else, across its restarts."""

    def __init__(self, node: Node, choices: random.Random) -> None:
        self.node, self.random = node, choices
        self.confirmations = choices.choice([1, 3, 6])
        self.states: dict[str, Any] = {}
        self.cursor = ""
        self.process: subprocess.Popen[str] | None = None
        self.resumes = 0

    def state(self, payment: Any) -> Any:
        confirmations = min(payment["confirmations"], self.confirmations)
        return confirmations, *map(payment.get, ["state", "reason", "amount", "id"])

    def resume(self) -> None:
        flags = [f"--confirmations={self.confirmations}", f"--cursor={self.cursor}"]
        self.datadir, self.handled = self.node.path, 0
        with tempfile.NamedTemporaryFile("w", dir=self.datadir, delete=False) as output:
            self.output = Path(output.name)
            command = ["--json", "wallet", "history", "--follow", *flags]
            self.process = self.node.spawn(*command, output=output)
        self.resumes += 1

    def handle_lines(self, *, is_killed: bool = False) -> None:
        """A program that is killed stops after any line, and may have acted on the next one."""
        lines = [parse(it) for it in self.output.read_text().split("\n")[self.handled : -1]]
        saved = self.random.randint(0, len(lines)) if is_killed else len(lines)
        for number, line in enumerate(lines[: saved + 1]):
            if "without a cursor" in line.get("error", "") and self.node.has_restored:
                self.states, self.cursor, self.node.has_restored = {}, "", False
                self.stop()
                return
            if "error" in line:
                raise Failure(f"the follower of {self.node} has failed: {line}")
            if "txid" in line:
                self.states[line["txid"]] = self.state(line)
                self.cursor = line["cursor"] if number < saved else self.cursor
        self.handled += saved

    def stop(self) -> None:
        if self.process:
            self.process.kill()
            self.process.communicate()
            self.process = None

    def kill(self) -> None:
        self.stop()
        self.handle_lines(is_killed=True)

    def step(self) -> None:
        # A wallet that has moved keeps its cursors.
        if self.process and (self.random.random() < 0.2 or self.datadir != self.node.path):
            self.kill()
        elif self.process:
            self.handle_lines()
        elif self.random.random() < 0.3:
            self.resume()

    def check(self) -> None:
        """The follower comes to the same states as `wallet history`."""
        differences: list[str] = []

        def agrees() -> bool:
            if self.process and self.datadir != self.node.path:
                self.kill()
            if not self.process:
                self.resume()
            self.handle_lines()
            history = self.node.json("wallet", "history", "--count=1000000")["payments"]
            expected = {it["txid"]: self.state(it) for it in history}
            differences[:] = map(str, expected.items() ^ self.states.items())
            return not differences

        try:
            wait_for(f"the follower of {self.node}", agrees)
        except Failure as error:
            raise Failure("\n".join([str(error), *differences])) from None
