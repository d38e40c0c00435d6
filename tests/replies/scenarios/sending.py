"""The methods that broadcast payments, and fee bumps."""

from typing import Any

import blocks
import coins
from client import Client
from coins import Coin
from keys import EXTERNAL, EXTERNAL_ADDRESSES, ODD_TEXT, UNKNOWN_HASH
from session import Session

SHARED_OPTIONS: list[dict[str, Any]] = [
    {},
    {"verbose": False},
    {"verbose": True},
    {"verbose": True, "fee_rate": 1.5},
    {"verbose": True, "conf_target": 3, "estimate_mode": "economical"},
    {"comment": ODD_TEXT, "replaceable": False},
    {"comment": "", "replaceable": True},
    {"conf_target": 3, "fee_rate": 1},
    {"estimate_mode": "x"},
    {"fee_rate": 1_000_000},
    {"id": ""},
]


def run(session: Session) -> None:
    node = session.start(wallets=["alice"])
    addresses = [node.call("getnewaddress") for _ in range(6)]
    funds = coins.fund(node, *addresses)
    node.call("sendtoaddress", EXTERNAL, 1, conf_target=3, verbose=True)
    node.call("setfeeestimate", 4)
    from_one_address(node, addresses[5])
    simple_payments(node)
    bumps(node, funds[0])
    merges(node, funds[1])
    node.call("send", {EXTERNAL: 1})
    node.call("send", [{EXTERNAL: 1}], None, None, 2, {"add_to_wallet": True, "psbt": False})
    node.each("sendall", [[EXTERNAL, {EXTERNAL_ADDRESSES[1]: 1}]], [[EXTERNAL]])
    node.call("listtransactions", "*", 1000)
    node.ask("listtransactions listpayments")


def pay(node: Client, method: str, *params: object, **named: object) -> None:
    """Attempts a payment, and shows its transaction as the wallet has stored it."""
    result = node.attempt(method, *params, **named).get("result")
    txid = result.get("txid") if isinstance(result, dict) else result
    if txid:
        node.call("gettransaction", txid)


def simple_payments(node: Client) -> None:
    amounts = {EXTERNAL_ADDRESSES[1]: 0.25, EXTERNAL_ADDRESSES[0]: "0.5"}
    for options in SHARED_OPTIONS:
        pay(node, "sendtoaddress", EXTERNAL, 0.1, **options)
        pay(node, "sendmany", "", amounts, **options)
    blocks.confirm(node)

    pay(node, "sendtoaddress", EXTERNAL, 1, "rent", "landlord", True, True, None, "unset", False, 2)
    pay(node, "sendtoaddress", EXTERNAL, 1, None, "landlord", False, fee_rate=2)
    pay(node, "sendtoaddress", EXTERNAL, 1, avoid_reuse=True)
    node.each(
        "sendtoaddress",
        [EXTERNAL, 0],
        [EXTERNAL, -1],
        [EXTERNAL, 9999],
        [EXTERNAL, "0.000000001"],
        ["x", 1],
    )
    pay(node, "sendmany", None, amounts, 1, "split", [EXTERNAL, 0], fee_rate=3)
    node.each("sendmany", [], ["x", amounts], ["", {}], ["", amounts, 1000], ["", amounts, 1.5])
    for verbose in [False, False, True]:
        pay(node, "sendtoaddress", EXTERNAL, 2, id="one", verbose=verbose)
        pay(node, "sendmany", amounts=amounts, id="many", verbose=verbose)
    pay(node, "sendtoaddress", EXTERNAL, 3, id="one")
    blocks.confirm(node)


def from_one_address(node: Client, address: str) -> None:
    node.each(
        "sendfrom",
        [address, EXTERNAL, 1],
        [address, EXTERNAL, 1],
        ["*", EXTERNAL, "2", 1.5],
        ["*", EXTERNAL, 3, None, "from"],
        ["*", EXTERNAL, 3, None, "from"],
        ["*", EXTERNAL, 4, None, "from"],
        [address, EXTERNAL, 60],
        [EXTERNAL, EXTERNAL, 1],
        ["*", EXTERNAL, 0],
        ["x", EXTERNAL, 1],
    )
    # A payment whose lock time has not passed is waiting.
    waiting = node.call("send", {EXTERNAL_ADDRESSES[2]: 5}, locktime=400)["txid"]
    node.each("sendfrom", ["*", EXTERNAL_ADDRESSES[2], 5], ["*", EXTERNAL_ADDRESSES[2], 5, None, "again"])
    node.call("abandontransaction", waiting)
    blocks.confirm(node)


def bumps(node: Client, coin: Coin) -> None:
    options: list[dict[str, Any]] = [
        {},
        {"fee_rate": 20},
        {"fee_rate": 1},
        {"conf_target": 2, "estimate_mode": "conservative"},
        {"confTarget": 2},
        {"confTarget": 2, "conf_target": 2},
        {"replaceable": False},
        {"replaceable": True},
        {"outputs": {EXTERNAL_ADDRESSES[1]: 0.5}},
        {"outputs": [{EXTERNAL_ADDRESSES[1]: 0.5}], "original_change_index": 0},
        {"outputs": []},
        {"original_change_index": 0},
        {"original_change_index": 9},
        {"original_change_index": -1},
        {"psbt_version": 2},
        {"psbt_version": 1},
    ]
    for option in options:
        txid = node.call("sendtoaddress", EXTERNAL, 1, "bumped", fee_rate=1)
        node.attempt("psbtbumpfee", txid, option)
        pay(node, "bumpfee", txid, option)
        blocks.confirm(node)

    replaced = node.call("sendtoaddress", EXTERNAL, 1, id="bumped")
    node.call("psbtbumpfee", replaced)
    replacement = node.call("bumpfee", replaced)["txid"]
    node.call("listpayments", id="bumped")
    incoming = coins.send(node, coin, 0, {node.call("getnewaddress"): 1})
    for target in [replaced, incoming.txid, coin.txid, UNKNOWN_HASH]:
        node.each("bumpfee", [target])
        node.each("psbtbumpfee", [target])
        node.each("bumpfeebychild", [target, "x"], [target, 10])
    node.each("bumpfeebychild", [replacement, 0], [replacement, "12.5"])
    blocks.confirm(node)


def merges(node: Client, coin: Coin) -> None:
    addresses = [node.call("getnewaddress") for _ in range(2)]
    for _ in range(2):
        coin = coins.send(node, coin, payments=dict.fromkeys(addresses, 0.001)).change
    blocks.confirm(node)
    node.each(
        "mergeoutputs",
        ["*", "*", 0.00001],
        [addresses[0], addresses[1], 0.01, 2],
        ["*", "*", 0.01],
        ["*", "*", 0],
        ["x", "*", 1],
    )
