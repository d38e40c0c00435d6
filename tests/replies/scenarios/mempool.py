"""The mempool: entries, priorities, replacements, packages and its file."""

import shutil

import blocks
import coins
from client import Client
from coins import Coin
from keys import EXTERNAL, UNKNOWN_HASH
from session import Session


def run(session: Session) -> None:
    node = session.start()
    funds = coins.fund(node)
    describe(node)
    entries(node, funds[:3])
    rejections(node, funds[3:8])
    packages(node, funds[8:14])
    saved_file(session, node, funds[14])
    estimates(node, funds[15])


def describe(node: Client) -> None:
    node.ask("getmempoolinfo getprioritisedtransactions")
    node.each("getrawmempool", [], [False], [True], [False, True], [None, False], [True, True])


def entries(node: Client, funds: list[Coin]) -> None:
    confirmed = coins.send(node, funds[0])
    blocks.confirm(node)
    parent = coins.send(node, funds[1], 0, {EXTERNAL: 1})
    child = coins.send(node, parent.change, 0.001)
    grandchild = coins.send(node, child.change, 0.00000123)
    node.each(
        "prioritisetransaction",
        [parent.txid, 0, 500],
        [grandchild.txid, None, -200_000],
        {"txid": UNKNOWN_HASH, "fee_delta": 7},
        [child.txid, 1, 1],
        [child.txid],
        [child.txid, 0, 1.5],
    )
    describe(node)
    for txid in [parent.txid, child.txid, grandchild.txid, confirmed.txid]:
        node.attempt("getmempoolentry", txid)
        for method in ["getmempoolancestors", "getmempooldescendants"]:
            node.each(method, [txid], [txid, False], [txid, True])

    outpoints = [coin.outpoint() for coin in funds]
    node.each(
        "gettxspendingprevout",
        [outpoints],
        [outpoints, {}],
        [outpoints, {"mempool_only": False}],
        [outpoints, {"return_spending_tx": True}],
        [outpoints, {"mempool_only": True, "return_spending_tx": False}],
        {"outputs": outpoints, "mempool_only": False, "return_spending_tx": True},
        [[]],
        [[{"txid": UNKNOWN_HASH}]],
        [[{"txid": UNKNOWN_HASH, "vout": -1}]],
    )
    node.each("getorphantxs", [], [0], [1], [2], [3], [-1])


def rejections(node: Client, funds: list[Coin]) -> None:
    confirmed = coins.send(node, funds[0])
    blocks.confirm(node)
    original = coins.send(node, funds[1])
    valid = coins.spend(node, funds[2])
    # These fee rates are just above and just below the default limit.
    expensive = coins.spend(node, funds[3], 0.0195)
    affordable = coins.spend(node, funds[4], 0.0189)
    transactions = [
        confirmed.hex,
        original.hex,
        coins.spend(node, funds[1], 0.00009).hex,
        coins.spend(node, funds[1], 0.001).hex,
        coins.spend(node, Coin(UNKNOWN_HASH, 0, 1)).hex,
        coins.spend(node, funds[2], -1).hex,
        coins.spend(node, funds[2], lock_time=1000).hex,
        valid.hex[:-8] + "01000000",
        expensive.hex,
        affordable.hex,
        "00",
        "x",
    ]
    for transaction in transactions:
        node.attempt("testmempoolaccept", [transaction])
        node.attempt("sendrawtransaction", transaction)
    for limit in [1, -1, "x", 0.01, 0.5, 0]:
        node.attempt("testmempoolaccept", [expensive.hex], limit)
        node.attempt("submitpackage", [expensive.hex], limit)
        node.attempt("sendrawtransaction", expensive.hex, limit)
    node.each("sendrawtransaction", [valid.hex, None, -1], [valid.hex, None, 1])

    child = coins.spend(node, valid.change)
    grandchild = coins.spend(node, child.change)
    node.batch(
        ["sendrawtransaction", grandchild.hex],
        ["sendrawtransaction", child.hex],
        ["sendrawtransaction", "x"],
        ["sendrawtransaction"],
        ["sendrawtransaction", grandchild.hex, 0],
        ["getrawmempool"],
        ["sendrawtransaction", child.hex],
    )


def packages(node: Client, funds: list[Coin]) -> None:
    blocks.confirm(node)
    parent = coins.spend(node, funds[0])
    child = coins.spend(node, parent.change)
    rival = coins.spend(node, funds[0], 0.0002)
    rival_child = coins.spend(node, rival.change, 0.003)
    unrelated = coins.spend(node, funds[1])
    overspending = coins.spend(node, unrelated.change, -1)
    # A negative fee delta puts this parent below the minimum fee, so its child must pay for it.
    poor = coins.spend(node, funds[2], 0)
    node.call("prioritisetransaction", poor.txid, 0, -1000)
    sponsor = coins.spend(node, poor.change, 0.001)
    expensive = coins.spend(node, funds[3], 0.0195)
    for package in [
        [child, parent],
        [parent, parent],
        [parent, parent, child],
        [parent, rival],
        [parent, unrelated],
        [overspending, unrelated],
        [parent, child],
        [parent, child],
        [rival, rival_child],
        [unrelated, overspending],
        [poor, sponsor],
        [expensive],
        [],
    ]:
        transactions = [member.hex for member in package]
        node.attempt("testmempoolaccept", transactions)
        node.attempt("submitpackage", transactions)
    for method in ["testmempoolaccept", "submitpackage"]:
        node.each(method, [[1]], [["x"]], [[parent.hex] * 26])
    node.each("submitpackage", [[unrelated.hex], None, 1], [[unrelated.hex], None, -1])
    describe(node)


def saved_file(session: Session, node: Client, coin: Coin) -> None:
    blocks.confirm(node)
    pending = coins.send(node, coin)
    node.call("prioritisetransaction", pending.txid, 0, 1000)
    copy = str(session.directory / "mempool.copy")
    shutil.copy(node.call("savemempool")["filename"], copy)

    # Only a node that lacks the transaction shows the effect of the options.
    other = session.start()
    coins.fund(other)
    other.call("setmocktime", blocks.MOCK_TIME + 60)
    other.call("importmempool", copy)
    describe(other)
    third = session.start()
    coins.fund(third)
    third.call("setmocktime", blocks.MOCK_TIME + 60)
    options = {
        "use_current_time": False,
        "apply_fee_delta_priority": True,
        "apply_unbroadcast_set": False,
    }
    third.call("importmempool", copy, options)
    describe(third)

    blocks.confirm(node)
    node.each("importmempool", [copy], [f"{copy}.missing"])


def estimates(node: Client, coin: Coin) -> None:
    for _ in range(6):
        for _ in range(10):
            signed = coins.spend(node, coin)
            node.peek("sendrawtransaction", signed.hex)
            coin = signed.change
        blocks.confirm(node)
    node.each("estimatesmartfee", [1], [6, "economical"], [100])
