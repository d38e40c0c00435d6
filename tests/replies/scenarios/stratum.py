"""The statistics of the Stratum server, as a miner connects and submits shares."""

import itertools
import json
import socket
from typing import Any, TextIO

from keys import ADDRESS, sha256d
from session import Session, port_of
from waiting import TIMEOUT, wait_for

WORKER = f"{ADDRESS}.one"
EXTRA_NONCE = "00000000"


def run(session: Session) -> None:
    # The first job is made before a mock time could be set, so this node has none.
    node = session.launch(
        session.create(),
        "--stratum-listen=127.0.0.1:0",
        f"--mining-address={ADDRESS}",
        "--hash-rate=0",
        "--threads=1",
    )
    node.ask("getminingstatus getnodeinfo")
    port = port_of(node.call("getstratuminfo")["listening"])
    session.placeholders.add_port(port, "stratum")

    connection = socket.create_connection(("127.0.0.1", port), TIMEOUT)
    with connection, connection.makefile("rw") as stream:
        miner = Miner(stream)
        _, server_nonce, _ = miner.request("mining.subscribe", "rig/1.0")
        miner.request("mining.authorize", WORKER, "x")
        miner.read_job()
        miner.request("mining.submit", WORKER, "ffff", EXTRA_NONCE, "00000000", "00000000")
        node.call("getstratuminfo")
        miner.request("mining.submit", WORKER, *solve(miner.job, server_nonce))
        wait_for("the block", lambda: node.peek("getstratuminfo")["blocks_found"])
        node.call("getstratuminfo")


class Miner:
    def __init__(self, stream: TextIO) -> None:
        self.stream = stream
        # The parameters of the latest `mining.notify`.
        self.job: list[Any] = []

    def read(self) -> Any:
        message = json.loads(self.stream.readline())
        if message.get("method") == "mining.notify":
            self.job = message["params"]
        return message

    def read_job(self) -> None:
        while not self.job:
            self.read()

    def request(self, method: str, *params: str) -> Any:
        print(
            json.dumps({"id": 1, "method": method, "params": params}), file=self.stream, flush=True
        )
        while True:
            message = self.read()
            if message.get("id"):
                return message["result"]


def solve(job: list[Any], server_nonce: str) -> list[str]:
    """Solves a job without transactions. Returns the parameters of its share."""
    job_id, parent, coinbase_start, coinbase_end, _, version, bits, time, _ = job
    root = sha256d(bytes.fromhex(coinbase_start + server_nonce + EXTRA_NONCE + coinbase_end))
    start = swap_words(version + parent) + root + swap_words(time + bits)
    nonces = (f"{number:08x}" for number in itertools.count())
    # On regtest, a hash whose top byte is below 0x7f meets the target.
    nonce = next(nonce for nonce in nonces if sha256d(start + swap_words(nonce))[-1] < 0x7F)
    return [job_id, EXTRA_NONCE, time, nonce]


def swap_words(text: str) -> bytes:
    raw = bytes.fromhex(text)
    return b"".join(raw[start : start + 4][::-1] for start in range(0, len(raw), 4))
