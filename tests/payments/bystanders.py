"""Nodes on the walk's LAN that do not take part in its network."""

import re
import signal
import subprocess
from pathlib import Path

from ledger import NOBODY
from network import Network
from nodes import Node, Wallet, wait_for

FAKE_CLOCK = str(Path(__file__).parents[1] / "durability/fake_clock.c")


def start(network: Network) -> Node:
    """Starts one of each kind. Returns the one whose clock is a day ahead."""
    names = ["keyed", "closed", "firewalled", "frozen", "early", "founder"]
    keyed, closed, firewalled, frozen, early, founder = (network.create(Wallet(it)) for it in names)
    frozen.start("--no-mine")
    keyed.start("--no-mine", f"--network-key-file={keyed.run('network-key', 'new').strip()}")
    closed.start("--no-mine", "--allow-peer=none")
    assert firewalled.host and frozen.process
    firewalled.host.ip("rule add ipproto tcp blackhole")
    firewalled.start("--no-mine")
    library, offset = str(early.path / "clock.so"), early.path / "offset"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, FAKE_CLOCK, "-ldl"], check=True)
    offset.write_text("86400")
    early.variables = {"LD_PRELOAD": library, "CLOCK_FILE": str(offset)}
    early.start("--no-mine")
    frozen.process.send_signal(signal.SIGSTOP)

    spec = founder.path / "network.toml"
    spec.write_text(re.sub(r"(?m)^half_life = .*", "half_life = 11", spec.read_text()))
    founder.start("--hash-rate=20", f"--mining-address={NOBODY}")
    wait_for("the first block of another network", lambda: founder.rpc("getblockcount"))
    return early
