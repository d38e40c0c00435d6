"""Syncs from one peer and from eight, behind one slow link that `tc` shapes.

`make bench-shared-link` runs this in a network namespace of its own, with the serving nodes.
The new node is in a second namespace. Its bytes are those that arrive at its interface.
"""

import argparse
import json
import signal
import subprocess
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from blocks import GENESIS, Miner, u32, with_length, write
from nodes import Node, running

SCRIPT = bytes.fromhex("76a914" + "00" * 20 + "88ac")
ADDRESS = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8"
FIRST_PORT = 7000
BLOCK_SECONDS = 10
TIME_LIMIT = 900
# The link's rate, the number of blocks, and the outputs that pad each: about a minute's download.
CASES = {
    "256kbit": ("256kbit", 20, 2900),
    "256kbit-empty": ("256kbit", 8000, 0),
    "4mbit": ("4mbit", 300, 2900),
    "4mbit-empty": ("4mbit", 120_000, 0),
}


@dataclass
class PaddingMiner(Miner):
    padding: int

    def coinbase(self, height: int) -> bytes:
        plain = super().coinbase(height)
        if not self.padding:
            return plain
        output = bytes(8) + with_length(self.script)
        count = b"\xfd" + self.padding.to_bytes(2, "little")
        return plain[: -len(output) - 5] + count + output * self.padding + u32(0)


def run(*words: str) -> str:
    return subprocess.run(words, check=True, capture_output=True, text=True).stdout


def sync(quarry: list[str], rate: str, peers: list[Node], stall: bool) -> tuple[float, int]:
    """Returns the seconds and the bytes of a sync, during which the network goes on mining."""
    with ExitStack() as stack:
        hold = ["unshare", "-n", "sh", "-c", "echo; exec cat"]
        pipe = subprocess.PIPE
        home = stack.enter_context(subprocess.Popen(hold, stdin=pipe, stdout=pipe))
        assert home.stdout and home.stdout.readline()
        inside = f"nsenter -t {home.pid} -n"
        for command in (
            f"ip link add isp0 type veth peer name eth0 netns {home.pid}",
            "ip addr add 10.9.0.1/24 dev isp0",
            "ip link set isp0 up",
            f"tc qdisc add dev isp0 root tbf rate {rate} burst 16kb limit 128kb",
            f"{inside} ip addr add 10.9.0.2/24 dev eth0",
            f"{inside} ip link set eth0 up",
            f"{inside} ip link set lo up",
        ):
            run(*command.split())
        stack.callback(run, "ip", "link", "del", "isp0")
        datadir = stack.enter_context(tempfile.TemporaryDirectory())
        new = [*inside.split(), *quarry, "--datadir", datadir]
        flags = [f"--peer=10.9.0.1:{FIRST_PORT + index}" for index in range(len(peers))]
        target, start = peers[-1].call("getblockcount"), time.monotonic()
        run(*new, "up", "--detach", "--listen", "127.0.0.1", *flags)
        stack.callback(run, *new, "stop")
        stack.callback(peers[0].process.send_signal, signal.SIGCONT)
        wait = [*new, "rpc", "waitforblockheight", str(target), str(BLOCK_SECONDS * 1000)]
        while json.loads(run(*wait))["height"] < target:
            if time.monotonic() - start > TIME_LIMIT:
                raise SystemExit("the sync has not ended")
            if stall:
                peers[0].process.send_signal(signal.SIGSTOP)
            peers[-1].call("generatetoaddress", 1, ADDRESS)
        seconds = time.monotonic() - start
        # Copies that are still on their way count too.
        time.sleep(5)
        counters = json.loads(run("ip", "-j", "-s", "link", "show", "isp0"))
        return seconds, counters[0]["stats64"]["tx"]["bytes"]


def measure(quarry: list[str], case: str) -> None:
    rate, count, padding = CASES[case]
    with ExitStack() as stack:
        root = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        blocks = PaddingMiner(SCRIPT, 150, padding).blocks(GENESIS, range(1, count + 1))
        write(root / "blocks", bytes.fromhex("fabfb5da"), blocks)
        run(*quarry, "--datadir", str(root / "chain"), "import-blocks", str(root / "blocks"))
        peers = []
        for index in range(8):
            datadir = root / str(index)
            run("cp", "-a", str(root / "chain"), str(datadir))
            # They meet on loopback, so the new node does not learn of the others from one peer.
            up = f"--log-level error up --listen 0.0.0.0:{FIRST_PORT + index} --explorer-listen 0"
            command = [*quarry, "--datadir", str(datadir), *up.split()]
            command.append(f"--peer=127.0.0.1:{FIRST_PORT}")
            node = running(command, "--rpc-listen=", datadir / "regtest/.cookie")
            peers.append(stack.enter_context(node))
        one_time, one_size = sync(quarry, rate, peers[:1], stall=False)
        print(f"{case}, one peer: {one_time:.1f} s, {one_size} bytes", flush=True)
        for name, stall in (("eight peers", False), ("eight, of which one stops", True)):
            seconds, size = sync(quarry, rate, peers, stall)
            ratios = f"time x {seconds / one_time:.3f}, bytes x {size / one_size:.3f}"
            print(f"{case}, {name}: {ratios}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quarry", required=True)
    parser.add_argument("--case", action="append", choices=CASES)
    args = parser.parse_args()
    if run("ip", "-o", "addr"):
        parser.error("this changes interfaces, so run it under `unshare -rn`")
    run("ip", "link", "set", "lo", "up")
    for case in args.case or CASES:
        measure([args.quarry, "--chain", "regtest"], case)


if __name__ == "__main__":
    main()
