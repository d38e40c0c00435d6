"""Times the interfaces on which a client waits: `/events`, Stratum and the stream of payments."""

import itertools
import json
import socket
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import IO, Any

from blocks import sha256d
from busy import Payer, chain_of
from datadir import OTHER_ADDRESS, Quarry
from nodes import OPENER, TIME_LIMIT
from shapes import submit
from table import Column

NOTIFY = '"method":"mining.notify"'


def until(lines: Iterable[bytes], text: str) -> bytes:
    """Returns the first line that has the text."""
    return next(line for line in lines if text.encode() in line)


def send(payer: Payer) -> str:
    payment = payer.payment()
    payer.node.call("sendrawtransaction", payment.hex())
    return sha256d(payment)[::-1].hex()


def events(column: Column, payer: Payer, explorer: str) -> None:
    def first_line() -> bytes:
        with OPENER.open(f"{explorer}/events", timeout=TIME_LIMIT) as stream:
            return until(stream, "id:")

    column.measure("/events: connect", first_line)
    with OPENER.open(f"{explorer}/events", timeout=TIME_LIMIT) as stream:
        column.measure("/events: from a payment to its event", lambda: until(stream, send(payer)))


def payments(column: Column, payer: Payer, quarry: Quarry) -> None:
    cursor, count = "", 0

    def poll(seconds: int) -> list[Any]:
        nonlocal cursor, count
        result = payer.node.call("listpaymentchanges", cursor, 1, seconds)
        cursor, count = result["cursor"], count + len(result["payments"])
        return list(result["payments"])

    column.measure("listpaymentchanges: every payment", lambda: list(iter(lambda: poll(0), [])), 1)
    column.measure("listpaymentchanges: a new payment", lambda: (send(payer), poll(60)))
    command = [*quarry.command, "--json", "wallet", "history", "--follow"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        lines: Iterable[bytes] = process.stdout or []
        column.pids.append(process.pid)
        try:
            name, earlier = "wallet history --follow", itertools.islice(lines, count)
            column.measure(f"{name}: every payment", lambda: list(earlier), 1)
            column.measure(f"{name}: a new payment", lambda: until(lines, send(payer)))
        finally:
            column.pids.remove(process.pid)
            process.terminate()


class Worker:
    """A Stratum client."""

    def __init__(self, stream: IO[bytes], connection: socket.socket) -> None:
        self.stream, self.connection = stream, connection
        self.request("mining.subscribe")
        self.request("mining.authorize", OTHER_ADDRESS, "")
        self.job = self.next_job()

    def request(self, method: str, *params: str) -> None:
        line = json.dumps({"id": method, "method": method, "params": params})
        self.connection.sendall(f"{line}\n".encode())

    def next_job(self) -> list[Any]:
        """Waits for a job with transactions, which has a Merkle branch."""
        while not (job := json.loads(until(self.stream, NOTIFY))["params"])[4]:
            pass
        return list(job)

    def job_of_next_tip(self) -> None:
        parent = self.job[1]
        while self.job[1] == parent:
            self.job = self.next_job()

    def solve(self) -> None:
        """Every second nonce solves a block, and the server rejects the others."""
        for nonce in itertools.count():
            share = [OTHER_ADDRESS, self.job[0], "00000000", self.job[7], f"{nonce:08x}"]
            self.request("mining.submit", *share)
            if json.loads(until(self.stream, "mining.submit"))["result"]:
                return


@contextmanager
def worker(port: int) -> Iterator[Worker]:
    with socket.create_connection(("127.0.0.1", port), 60) as it, it.makefile("rb") as stream:
        yield Worker(stream, it)


def stratum(column: Column, payer: Payer, port: int) -> None:
    def first_job() -> None:
        with worker(port):
            pass

    column.measure("Stratum: from connecting to a job", first_job)
    chain = chain_of(payer.node)
    with worker(port) as miner:

        def new_tip() -> None:
            submit(payer.node, chain.extend())
            miner.job_of_next_tip()

        column.measure("Stratum: from an empty block to a job with transactions", new_tip)
        column.measure("Stratum: a share that solves a full block", miner.solve, 1)
