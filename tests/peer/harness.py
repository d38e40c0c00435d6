"""Runs nodes and the example peer as processes."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# A background job ignores SIGINT, and the peer would inherit that.
PEER = ["env", "--default-signal=INT", sys.executable, "-B", ROOT / "examples/peer/peer.py"]
WAIT_SECONDS = 30
ADDRESS = "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8"


def wait_for(condition):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + WAIT_SECONDS
    while not (result := condition()):
        assert time.monotonic() < deadline, f"the condition is still false after {WAIT_SECONDS} s"
        time.sleep(0.05)
    return result


class Node:
    def __init__(self, datadir, chain):
        self.datadir = datadir
        self.command = [os.environ["QUARRY"], "--datadir", datadir, "--chain", chain]
        self.spec = datadir / "spec.toml"

    def start(self):
        listen = ["--listen", "127.0.0.1:0", "--rpc-listen", "127.0.0.1:0", "--explorer-listen", "127.0.0.1:0"]
        self.summary = json.loads(self.run("up", "--detach", "--json", "--no-mdns", "--no-mine", *listen))
        self.multiaddr = self.summary["peer_addresses"][0]
        self.spec.write_text(self.run("chain", "show"))

    def run(self, *args):
        # The user's settings must not reach the node.
        return subprocess.check_output([*self.command, *map(str, args)], env={}, text=True, timeout=WAIT_SECONDS)

    def rpc(self, *args):
        return self.run("rpc", *args).strip()

    def tip(self):
        return self.rpc("getbestblockhash")

    def peers(self):
        return json.loads(self.rpc("getpeerinfo"))

    def log(self):
        return "".join(path.read_text() for path in self.datadir.glob("*/node.log"))


class Peer:
    def __init__(self, output, args):
        self.output = output
        with output.open("w") as file:
            self.process = subprocess.Popen([*PEER, *args], stdout=file)

    def line(self, prefix):
        """Waits for a line with this prefix, and returns the rest of the line."""

        def find():
            assert self.process.poll() is None, "the peer has exited"
            lines = self.output.read_text().split("\n")[:-1]
            return next((line for line in lines if line.startswith(prefix)), None)

        return wait_for(find).removeprefix(prefix)
