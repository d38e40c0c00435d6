"""A data directory on a network with regtest's rules and the halving interval of `dev`."""

import json
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from blocks import COIN, Miner, write
from nodes import Node, running

HALVING_INTERVAL = 210_000
OTHER_ADDRESS = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn"
OTHER_SCRIPT = bytes.fromhex("76a914" + "22" * 20 + "88ac")


class Quarry:
    """A data directory on the network `long`."""

    def __init__(self, binary: str, path: Path) -> None:
        path.mkdir(mode=0o700, exist_ok=True)
        self.path = path
        # The node would shorten a file named node.log.
        self.log = path / "stderr.log"
        self.command = [binary, "--datadir", str(path)]
        spec = self.run("--chain", "regtest", "chain", "show").replace('"regtest"', '"long"')
        spec = spec.replace("halving_interval = 150", f"halving_interval = {HALVING_INTERVAL}")
        (path / "network.toml").write_text(spec)

    def run(self, *words: str) -> str:
        command = [*self.command, "--log-level=error", *words]
        done = subprocess.run(command, text=True, capture_output=True, check=False)
        if done.returncode:
            raise SystemExit(f"{' '.join(words)}: {done.stdout}{done.stderr}")
        return done.stdout

    @contextmanager
    def up(self, *more: str, network: str = "long") -> Iterator[Node]:
        flags = ["--no-mine", "--no-mdns", "--listen=127.0.0.1:0", "--explorer-listen=127.0.0.1:0"]
        command, cookie = ([*self.command, "up", *flags, *more], self.path / network / ".cookie")
        with self.log.open("wb") as log:
            try:
                with running(command, "--rpc-listen=127.0.0.1:", cookie, log) as node:
                    yield node
            except SystemExit:
                print(self.log.read_text()[-2000:])
                raise

    def address(self) -> str:
        """The P2P address of the running node."""
        return str(json.loads((self.path / "long/node.json").read_text())["p2p"][0])

    def create_wallet(self) -> Miner:
        address = json.loads(self.run("--json", "create-wallet"))["address"]
        with self.up() as node:
            script = node.call("validateaddress", address)["scriptPubKey"]
        return Miner(bytes.fromhex(script), HALVING_INTERVAL)

    def import_blocks(self, what: str, blocks: Iterable[bytes]) -> None:
        file = self.path / "blocks.dat"
        # An exported file starts with the network's magic bytes.
        if not file.exists():
            self.run("export-blocks", str(file))
        with file.open("rb") as old:
            magic = old.read(4)
        write(file, magic, blocks)
        with timed(what):
            self.run("import-blocks", str(file))

    def disk(self, pattern: str) -> str:
        return f"{sum(file.stat().st_size for file in self.path.glob(pattern)) >> 20} MiB"


def report(what: str, result: str) -> None:
    print(f"  {what:<52}{result}", flush=True)


@contextmanager
def timed(what: str) -> Iterator[None]:
    start = time.monotonic()
    yield
    report(what, f"{time.monotonic() - start:.2f} s")


def pay(node: Node, count: int) -> None:
    """Makes payments, and confirms them in blocks of twenty."""
    for _ in range(count // 20):
        node.batch("sendtoaddress", [[OTHER_ADDRESS, "0.01"]] * 20)
        node.call("generatetoaddress", 1, OTHER_ADDRESS)


def check_balance(node: Node, expected: int) -> None:
    found = sum(node.call("getbalances")["mine"].values()) * COIN
    if found != expected:
        raise SystemExit(f"the wallet has {found} satoshis, not {expected}")
