"""Saving and restoring snapshots."""

import blocks
import coins
from blocks import MOCK_TIME
from keys import EXTERNAL
from session import Session


def run(session: Session) -> None:
    node = session.start(wallets=["alice"])
    node.call("listsnapshots")
    coins.fund(node, node.call("getnewaddress"))
    node.call("sendtoaddress", EXTERNAL, 1, id="before")
    node.each("savesnapshot", ["a"], ["a"], ["no/slash"])
    node.call("setmocktime", 0)
    node.call("savesnapshot", "b")
    node.call("listsnapshots")

    node.call("setmocktime", MOCK_TIME + 100)
    node.call("sendtoaddress", EXTERNAL, 2, id="after")
    blocks.confirm(node)
    node.each("restoresnapshot", ["missing"], ["no/slash"])
    for options in [[], [False, False], [True, True]]:
        node.call("restoresnapshot", "a", *options)
        node.ask("getblockcount getnodeinfo")
    node.batch(["restoresnapshot", "a"], ["getblockcount"])
    node.each("deletesnapshot", ["b"], ["b"], ["no/slash"])
    node.call("listsnapshots")

    # A directory in its place keeps the node from saving the fee estimates.
    estimates = node.node.path / "regtest" / "fees.dat"
    estimates.unlink(missing_ok=True)
    estimates.mkdir()
    node.attempt("savemempool")
    node.attempt("savesnapshot", "c")
