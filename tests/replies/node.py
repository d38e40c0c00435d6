"""The data directory and the process of one node, which listens only on loopback."""

import base64
import http.client
import json
import os
import subprocess
from pathlib import Path
from typing import Any

from waiting import TIMEOUT, Failure, wait_for

LOOPBACK = [f"--{flag}=127.0.0.1:0" for flag in ["listen", "rpc-listen", "explorer-listen"]]
# The protobuf header of a libp2p Ed25519 key pair.
IDENTITY_HEADER = "08011240"


class Node:
    def __init__(self, binary: Path, path: Path, chain: str = "regtest") -> None:
        """`chain` is a built-in network, or the name in the directory's `network.toml`."""
        self.binary = binary
        self.path = path
        self.chain = chain
        self.name = path.name
        self.process: subprocess.Popen[bytes] | None = None
        self.connection: http.client.HTTPConnection | None = None
        # The contents of `node.json`.
        self.info: Any = None
        path.mkdir(mode=0o700)
        (path / chain).mkdir(mode=0o700)

    def command(self, *words: str) -> list[str]:
        chain = [f"--chain={self.chain}"] if self.chain in ("regtest", "dev") else []
        return [str(self.binary), f"--datadir={self.path}", *chain, *words]

    def run(self, *words: str, stdin: str = "") -> str:
        finished = subprocess.run(
            self.command(*words),
            input=stdin,
            capture_output=True,
            text=True,
            env=environment(),
            timeout=TIMEOUT,
            check=False,
        )
        if finished.returncode != 0:
            raise Failure(f"`{' '.join(words)}` failed on {self.name}: {finished.stderr}")
        return finished.stdout

    def set_identity(self, key_pair: str) -> None:
        key_file = self.path / self.chain / "node.key"
        key_file.touch(mode=0o600)
        key_file.write_bytes(bytes.fromhex(IDENTITY_HEADER + key_pair))

    def start(self, *flags: str) -> None:
        log_file = self.path / "node.log"
        with log_file.open("ab") as log:
            process = self.process = subprocess.Popen(
                self.command("up", "--no-mdns", *LOOPBACK, *flags),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env=environment(),
            )
        info_file = self.path / self.chain / "node.json"

        def is_ready() -> bool:
            if process.poll() is not None:
                raise Failure(f"{self.name} exited at its start")
            return info_file.exists()

        try:
            wait_for(f"{self.name} to start", is_ready)
        except Failure as failure:
            raise Failure(f"{failure}; its log:\n{log_file.read_text()}") from None
        self.info = json.loads(info_file.read_text())
        cookie = (self.path / self.chain / ".cookie").read_bytes().strip()
        self.authorization = f"Basic {base64.b64encode(cookie).decode()}"
        self.connection = http.client.HTTPConnection(self.info["rpc"], timeout=TIMEOUT)

    def post(self, path: str, body: bytes) -> tuple[int, bytes]:
        if not self.connection:
            raise Failure(f"{self.name} is not running")
        self.connection.request("POST", path, body, {"Authorization": self.authorization})
        response = self.connection.getresponse()
        return response.status, response.read()

    def kill(self) -> None:
        if self.connection:
            self.connection.close()
        if self.process:
            self.process.kill()
            self.process.wait(TIMEOUT)


def environment() -> dict[str, str]:
    return {key: value for key, value in os.environ.items() if not key.startswith("QUARRY_")}
