"""Runs a node of Quarry or of Bitcoin Core on loopback."""

import base64
import json
import resource
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import IO, Any

TIME_LIMIT = 3600
# Building an opener can take longer than a call.
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def get(url: str, body: bytes | None = None) -> bytes:
    """A body makes the request a POST."""
    with OPENER.open(url, body, timeout=TIME_LIMIT) as response:
        return bytes(response.read())


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return int(free.getsockname()[1])


def cpu_of(pid: int) -> float:
    """The CPU time of a running process, from the clock that `clock_getcpuclockid` would name."""
    return time.clock_gettime(~pid << 3 | 2)


def cpu_of_children() -> float:
    """The CPU time of the child processes that have ended."""
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


@dataclass
class Node:
    process: subprocess.Popen[bytes]
    port: int
    cookie: Path

    def batch(self, method: str, params: list[list[Any]]) -> list[Any]:
        calls = [{"id": 0, "method": method, "params": one} for one in params]
        headers = {
            "Authorization": "Basic " + base64.b64encode(self.cookie.read_bytes().strip()).decode(),
            "Content-Type": "application/json",
        }
        url = f"http://127.0.0.1:{self.port}/"
        request = urllib.request.Request(url, json.dumps(calls).encode(), headers)
        with OPENER.open(request, timeout=TIME_LIMIT) as response:
            answers = json.load(response, parse_float=Decimal)
        for answer in answers:
            if answer.get("error"):
                raise OSError(f"{method}: {answer['error']}")
        return [answer["result"] for answer in answers]

    def call(self, method: str, *params: object) -> Any:
        return self.batch(method, [list(params)])[0]

    def wait(self, is_done: Callable[[], bool], pause: float = 0.01) -> None:
        deadline = time.monotonic() + TIME_LIMIT
        while self.process.poll() is None and time.monotonic() < deadline:
            with suppress(OSError):
                if is_done():
                    return
            time.sleep(pause)
        raise SystemExit(f"the node has stopped or does not answer: {self.process.args!r}")

    def wait_for_compactions(self) -> None:
        """Waits for two seconds in which the node writes next to nothing."""

        def is_idle() -> bool:
            before = self.statistic("io", "wchar")
            time.sleep(2)
            return self.statistic("io", "wchar") - before < 2**16

        self.wait(is_idle)

    def statistic(self, file: str, name: str) -> int:
        text = Path(f"/proc/{self.process.pid}/{file}").read_text()
        return int(text.split(f"\n{name}:")[1].split()[0])

    def cpu(self) -> float:
        return cpu_of(self.process.pid)

    def peak(self) -> str:
        """The most resident memory that the process has had."""
        return f"{self.statistic('status', 'VmHWM') / 1024:.1f} MiB"


@contextmanager
def running(
    command: list[str], port_flag: str, cookie: Path, log: IO[bytes] | None = None
) -> Iterator[Node]:
    port = free_port()
    null, command = subprocess.DEVNULL, [*command, f"{port_flag}{port}"]
    with subprocess.Popen(command, stdin=null, stdout=log or null, stderr=log) as process:
        try:
            node = Node(process, port, cookie)
            node.wait(lambda: node.call("getblockcount") >= 0)
            yield node
        finally:
            process.terminate()
