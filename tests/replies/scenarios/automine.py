"""Automine, which finds the transactions that a call has sent by looking at its result."""

import coins
from blocks import MOCK_TIME
from client import Client
from coins import Coin, Spend
from keys import EXTERNAL, EXTERNAL_ADDRESSES
from session import Session
from waiting import wait_for

DAY = 86_400


def run(session: Session) -> None:
    node = session.start(wallets=["alice"])
    funds = coins.fund(node, *[node.call("getnewaddress") for _ in range(8)])
    height = node.peek("getblockcount")
    coins.send(node, funds[0])
    node.each("setautomine", [True, "x"], [True], [True, EXTERNAL])
    node.ask("getrawmempool getblockcount getnodeinfo")
    sends(node, funds[1:5])
    held_transactions(session, node, height)

    node.call("setautomine", False)
    node.call("sendtoaddress", EXTERNAL, 1)
    node.ask("getrawmempool getblockcount")
    session.name_blocks(node, height)
    timed_blocks(node)

    stuck = session.start("--automine", wallets=["alice"])
    funds = coins.fund(stuck, *[stuck.call("getnewaddress") for _ in range(8)])
    failing_miner(stuck, funds[:4])


def timed_blocks(node: Client) -> None:
    node.each("setblocktime", [0.001], ["x"], [-1], [1000, "x"], [1000.5], ["2000", EXTERNAL])
    node.call("getnodeinfo")
    node.call("setblocktime", 0.01)
    wait_for("a timed block", lambda: not node.peek("getrawmempool"))
    node.call("setblocktime", 0)


def call_and_look(node: Client, *call: object) -> None:
    """Makes a call, and asks in the same batch whether its transaction has been mined."""
    node.batch(list(call), ["getrawmempool"], ["getblockcount"])


def sends(node: Client, funds: list[Coin]) -> Spend:
    """Calls each method that sends. Returns one of the raw transactions."""
    parent = coins.spend(node, funds[1])
    child = coins.spend(node, parent.change)
    calls: list[list[object]] = [
        ["sendtoaddress", EXTERNAL, 1],
        ["sendtoaddress", EXTERNAL, 1, *[None] * 8, True],
        ["sendmany", "", {EXTERNAL_ADDRESSES[0]: 1, EXTERNAL_ADDRESSES[1]: 2}],
        ["sendmany", "", {EXTERNAL: 1}, *[None] * 7, True],
        ["sendfrom", "*", EXTERNAL, 3],
        ["send", {EXTERNAL: 1}],
        ["send", {EXTERNAL: 1}, None, None, None, {"add_to_wallet": False}],
        ["mergeoutputs", "*", "*", 49.5],
        ["sendrawtransaction", coins.spend(node, funds[0]).hex],
        ["testmempoolaccept", [parent.hex]],
        ["submitpackage", [parent.hex, child.hex]],
        ["sendall", [node.call("getnewaddress")]],
        ["sendtoaddress", EXTERNAL, 10_000],
    ]
    for call in calls:
        call_and_look(node, *call)
    raw = [coins.spend(node, coin).hex for coin in funds[2:]]
    node.batch(*[["sendrawtransaction", text] for text in [*raw, "x"]], ["getrawmempool"])
    return parent


def held_transactions(session: Session, node: Client, height: int) -> None:
    """Automine leaves a transaction that `reorg` has unconfirmed, until another one follows it."""
    for method, arguments in [("bumpfeebychild", [5]), ("bumpfee", [])]:
        txid = node.call("sendtoaddress", EXTERNAL, 2)
        session.name_blocks(node, height)
        node.call("reorg", 1, unconfirm=[txid])
        call_and_look(node, "sendrawtransaction", node.call("gettransaction", txid)["hex"])
        call_and_look(node, method, txid, *arguments)


def failing_miner(node: Client, funds: list[Coin]) -> None:
    """If no block can be mined, each call that has sent a transaction fails with its txid."""
    node.call("setmocktime", MOCK_TIME - DAY)
    raw = sends(node, funds)
    payment = ["sendtoaddress", EXTERNAL, 0.5, *[None] * 8]
    node.attempt("sendtoaddress", EXTERNAL, 0.5, id="order")
    txid = node.call("listpayments", id="order")["payments"][0]["txid"]
    calls: list[list[object]] = [
        # These return the txid of a mempool transaction, but leave the mempool as it is.
        ["sendrawtransaction", raw.hex],
        ["submitpackage", [raw.hex]],
        [*payment, False, "order"],
        [*payment, True, "order"],
        ["sendmany", "", {EXTERNAL: 0.5}, *[None] * 8, "order"],
        ["sendmany", "", {EXTERNAL: 0.5}, *[None] * 7, True, "order"],
        ["sendfrom", "*", EXTERNAL, 0.5, None, "order"],
        ["getrawtransaction", txid, 1],
        ["decoderawtransaction", raw.hex],
        ["gettransaction", txid],
        ["getpayment", txid],
        # These change the mempool.
        ["prioritisetransaction", raw.txid, 0, 1],
        ["bumpfee", txid],
    ]
    for call in calls:
        call_and_look(node, *call)
    call_and_look(
        node, "bumpfeebychild", node.call("listpayments", id="order")["payments"][0]["txid"], 9
    )
