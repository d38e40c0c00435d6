"""Runs the command line and the node of one data directory, on loopback or on a host of a LAN."""

import base64
import http.client
import json
import os
import re
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import closing, nullcontext, suppress
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Any

from lan import Host

# Seconds for any one command or condition. This exceeds the wallet's rebroadcast interval.
TIMEOUT = 150
EASED, REGTEST = "eased", "regtest"
# The nonce gives dev's genesis block a valid proof of work with these bits (16 hashes per block).
EASED_RULES = {
    "name": f'"{EASED}"',
    "pow_limit": '"200fffff"',
    "bits": '"200fffff"',
    "nonce": "10",
    "target_spacing": "1",
    "half_life": "10",
}
LOOPBACK = [f"--{flag}=127.0.0.1:0" for flag in ["listen", "rpc-listen", "explorer-listen"]]

stopping = threading.Event()


class Failure(Exception):
    """An invariant is violated, or the test cannot continue."""


def stop_on_signals() -> None:
    """Makes every thread fail at its next wait or command, so that it stops its processes."""
    for number in [signal.SIGINT, signal.SIGTERM, signal.SIGHUP]:
        signal.signal(number, lambda *_: stopping.set())


def pause(seconds: float) -> None:
    if stopping.wait(seconds):
        raise Failure("the test was stopped")


def wait_for(what: str, is_done: Callable[[], object]) -> None:
    start = time.monotonic()
    while not is_done():
        elapsed = time.monotonic() - start
        if elapsed > TIMEOUT:
            raise Failure(f"timed out waiting for {what}")
        pause(min(0.005 + elapsed / 10, 1))


def parse(text: str | bytes) -> Any:
    return json.loads(text, parse_float=Decimal)


@dataclass
class Wallet:
    name: str
    passphrase: str | None = None
    addresses: list[str] = field(default_factory=list)


class Node:
    """A data directory with one wallet, and its node process while that runs."""

    def __init__(
        self, binary: str, path: Path, wallet: Wallet, host: Host | None = None, chain: str = EASED
    ) -> None:
        self.binary, self.wallet, self.host, self.chain = binary, wallet, host, chain
        self.has_moved = False
        # Whether a snapshot has replaced the history since the follower last started over.
        self.has_restored = False
        self.variables: dict[str, str] = {}
        self.process: subprocess.Popen[str] | None = None
        self.children: list[subprocess.Popen[str]] = []
        self.use_new_directory(path)

    def __str__(self) -> str:
        return self.path.name

    def use_new_directory(self, path: Path) -> None:
        self.path = path
        path.mkdir(mode=0o700)
        if self.chain == REGTEST:
            self.variables["QUARRY_CHAIN"] = REGTEST
            return
        spec = self.run("--chain=dev", "chain", "show")
        for key, value in EASED_RULES.items():
            spec = re.sub(rf"(?m)^{key} = .*", f"{key} = {value}", spec)
        (path / "network.toml").write_text(spec)

    def spawn(self, *words: str, output: Any = subprocess.PIPE) -> subprocess.Popen[str]:
        pause(0)
        env = {key: value for key, value in os.environ.items() if not key.startswith("QUARRY_")}
        env["QUARRY_TEST_LIMITS"] = os.environ.get("QUARRY_TEST_LIMITS", "")
        if self.wallet.passphrase:
            env["QUARRY_PASSPHRASE"] = self.wallet.passphrase
        command = [self.binary, f"--datadir={self.path}", *words]
        env |= self.variables
        with self.host.entered() if self.host else nullcontext():
            child = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=output, stderr=output, env=env, text=True
            )
        self.children = [child, *(other for other in self.children if other.returncode is None)]
        return child

    def run(self, *words: str, stdin: str = "") -> str:
        child = self.spawn(*words)
        output, errors = child.communicate(stdin, TIMEOUT)
        if child.returncode != 0:
            raise Failure(f"`{' '.join(words)}` failed on {self}: {output}{errors}".strip())
        return output

    def json(self, *words: str) -> Any:
        return parse(self.run("--json", *words))

    def new_address(self) -> None:
        self.wallet.addresses.append(self.json("create-wallet")["address"])

    def start(self, *flags: str) -> None:
        place = [] if self.host else ["--no-mdns", *LOOPBACK]
        with (self.path / "node.log").open("a") as log:
            process = self.process = self.spawn("up", *place, *flags, output=log)

        def is_ready() -> bool:
            if process.poll() is not None:
                raise Failure(f"{self} exited with {process.returncode}; see its node.log")
            with suppress(FileNotFoundError):
                self.info = parse((self.path / self.chain / "node.json").read_text())
                # A killed node leaves its file behind.
                return bool(self.info["pid"] == process.pid)
            return False

        wait_for(f"{self} to start", is_ready)
        cookie = (self.path / self.chain / ".cookie").read_bytes()
        self.cookie = base64.b64encode(cookie.strip()).decode()
        info = self.rpc("getnodeinfo")
        self.peer_id: str = info["peerid"]
        ip = self.host.address if self.host else "127.0.0.1"
        self.multiaddr = f"/ip4/{ip}/tcp/{info['p2p'].split(':')[1]}/p2p/{self.peer_id}"

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        if self.process:
            self.process.send_signal(how)
            self.process.communicate(timeout=TIMEOUT)
            self.process = None

    def close(self) -> None:
        """Kills the node and every command that still runs."""
        for child in self.children:
            child.kill()
            child.wait()
        self.process = None

    def connect(self, server: str) -> "closing[http.client.HTTPConnection]":
        connection = http.client.HTTPConnection(self.info[server], timeout=TIMEOUT)
        with self.host.entered() if self.host else nullcontext():
            connection.connect()
        return closing(connection)

    def is_ready(self) -> bool:
        with self.connect("explorer") as connection:
            connection.request("GET", "/ready")
            return connection.getresponse().status == http.client.OK

    def rpc(self, method: str, *params: object) -> Any:
        request = json.dumps({"id": 0, "method": method, "params": params})
        with self.connect("rpc") as connection:
            connection.request(
                "POST", "/wallet/", request, {"Authorization": f"Basic {self.cookie}"}
            )
            response = parse(connection.getresponse().read())
        if response.get("error"):
            raise Failure(f"{method} failed on {self}: {response['error']}")
        return response["result"]

    def tip(self) -> str:
        """The tip of the running node, or else of the stored chain."""
        return str(self.rpc("getbestblockhash") if self.process else self.json("status")["tip"])

    def header(self) -> Any:
        return self.rpc("getblockheader", self.tip())

    def block_work(self) -> int:
        """The expected number of hashes for a block as hard as the tip."""
        return 2**256 // int(self.header()["target"], 16)
