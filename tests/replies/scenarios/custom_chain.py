"""A private network other than regtest, with a guest. Its clock cannot be mocked."""

import re

import blocks
import coins
from client import Client
from keys import EXTERNAL
from node import Node
from session import Session, restore_wallet
from waiting import wait_for

NAME = "custom"


def run(session: Session) -> None:
    host_node = session.create(NAME)
    write_spec(host_node)
    restore_wallet(host_node, "alice")
    key_file = session.directory / "network.key"
    host_node.run("network-key", "new", f"--out={key_file}")
    private = f"--network-key-file={key_file}"
    host = session.launch(
        host_node,
        private,
        "--hash-rate=0",
        "--threads=1",
        f"--mining-address={EXTERNAL}",
        "--link=*,latency=1ms",
    )
    host.ask("getnodeinfo getlinks")
    regtest_only(host)
    reorg_risks(host)

    invitation = host.call("getnetworkinfo")["invitation"]
    guest_node = session.create(NAME)
    write_spec(guest_node)
    guest = session.launch(guest_node, private, f"--join={invitation}")
    wait_for("the guest to sync", lambda: blocks.tip(guest) == blocks.tip(host))
    guest.call("getminingstatus")
    guest.attempt("sethashrate", 1)
    guest.attempt("generatetoaddress", 1, EXTERNAL)
    guest.call("setnetworkactive", False)
    wait_for("the guest to disconnect", lambda: guest.peek("getconnectioncount") == 0)
    guest.attempt("getblocktemplate")


def write_spec(node: Node) -> None:
    """Keeps regtest's genesis block and difficulty, but lets rewards mature at once."""
    spec = node.run("--chain=regtest", "chain", "show")
    for key, value in {"name": f'"{NAME}"', "coinbase_maturity": "1"}.items():
        spec = re.sub(rf"(?m)^{key} = .*", f"{key} = {value}", spec)
    (node.path / "network.toml").write_text(spec)


def regtest_only(node: Client) -> None:
    node.batch(
        ["setmocktime", 1],
        ["mockscheduler", 1],
        ["setfeeestimate", 1],
        ["setautomine", True],
        ["setblocktime", 1],
        ["faucet", EXTERNAL],
    )
    # On this chain, it needs an address for the rewards.
    node.attempt("reorg", 1)


def reorg_risks(node: Client) -> None:
    node.call("loadwallet", "alice")
    blocks.extend(node, [coins.script_of(node, node.call("getnewaddress"))] * 3)
    node.call("listunspent")
    node.each("sendfrom", ["*", EXTERNAL, 1, None, "one"], ["*", EXTERNAL, 1, None, "one"])
    node.call("listunspent", 0)
