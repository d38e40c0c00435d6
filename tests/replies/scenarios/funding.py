"""Every option of the methods that fund a transaction. Nothing is broadcast."""

from typing import Any

import blocks
import coins
from client import Client
from coins import Coin
from keys import EXTERNAL, EXTERNAL_ADDRESSES, PUBKEY, UNKNOWN_HASH
from session import Session

OUTPUTS = {EXTERNAL_ADDRESSES[0]: 1.5, EXTERNAL_ADDRESSES[1]: 2}
# Each method gets all of these, and rejects the options that it does not have.
OPTIONS: list[dict[str, Any]] = [
    {},
    {"fee_rate": 2.5},
    {"fee_rate": "0.001"},
    {"fee_rate": 0.0001},
    {"fee_rate": 1_000_000},
    {"feeRate": 0.0002},
    {"feeRate": 0.0002, "fee_rate": 1},
    {"conf_target": 6},
    {"conf_target": 0},
    {"conf_target": 6, "estimate_mode": "economical"},
    {"conf_target": 6, "fee_rate": 1},
    {"estimate_mode": "x"},
    {"estimate_mode": "economical", "fee_rate": 1},
    {"estimate_mode": "unset", "fee_rate": 1},
    {"add_inputs": False},
    {"add_inputs": True},
    {"include_unsafe": True},
    {"include_unsafe": False},
    {"change_address": EXTERNAL_ADDRESSES[2]},
    {"changeAddress": EXTERNAL_ADDRESSES[2], "changePosition": 1},
    {"change_address": "x"},
    {"change_address": EXTERNAL_ADDRESSES[2], "changeAddress": EXTERNAL_ADDRESSES[3]},
    {"change_address": EXTERNAL_ADDRESSES[2], "change_type": "legacy"},
    {"change_type": "legacy"},
    {"change_type": "bech32"},
    {"change_position": 0},
    {"change_position": -1},
    {"change_position": 3},
    {"subtract_fee_from_outputs": [0, EXTERNAL_ADDRESSES[1]], "fee_rate": 3},
    {"subtractFeeFromOutputs": [1], "fee_rate": 3},
    {"subtract_fee_from_outputs": [0, 0]},
    {"subtract_fee_from_outputs": [2]},
    {"subtract_fee_from_outputs": [-1]},
    {"subtract_fee_from_outputs": [True]},
    {"subtract_fee_from_outputs": [EXTERNAL_ADDRESSES[3]]},
    {"max_tx_weight": 400_000},
    {"max_tx_weight": 300},
    {"max_tx_weight": 1},
    {"minconf": 0},
    {"minconf": 1},
    {"minconf": 1000},
    {"minconf": -1},
    {"minconf": 1.5},
    {"maxconf": 0},
    {"minconf": 2, "maxconf": 1},
    {"locktime": 7},
    {"lock_time": 1000},
    {"locktime": -1},
    {"replaceable": False},
    {"replaceable": True},
    {"include_watching": True},
    {"includeWatching": False},
    {"lock_unspents": True},
    {"lockUnspents": False},
    {"solving_data": {"pubkeys": ["x"]}},
    {"solving_data": {"pubkeys": ["00"]}},
    {"solving_data": {"scripts": ["x"]}},
    {"solving_data": {"descriptors": ["x"]}},
    {"solving_data": {"pubkeys": 1}},
    {"send_max": True, "fee_rate": 5},
    {"send_max": False, "fee_rate": 5},
    {"version": 1},
    {"psbt": True},
    {"psbt": False},
]


def run(session: Session) -> None:
    node = session.start(wallets=["alice"])
    funds = coins.fund(node, node.call("getnewaddress"), node.call("getnewaddress"))
    # The wallet gets a tiny coin, unconfirmed change and an unsafe coin, so that defaults matter.
    coins.send(node, funds[0], payments={node.call("getnewaddress"): 0.000001})
    blocks.confirm(node)
    node.call("sendtoaddress", EXTERNAL, 45)
    coins.send(node, funds[1], payments={node.call("getnewaddress"): 3.5})
    node.call("setfeeestimate", 4)

    for options in OPTIONS:
        fund_each_way(node, [], OUTPUTS, options)
    for outputs in [{EXTERNAL: 57}, {EXTERNAL: 1000}, {EXTERNAL: 0}, {}]:
        fund_each_way(node, [], outputs, {})
        fund_each_way(node, [], outputs, {"include_unsafe": True})
    preselected(node, funds[2])
    positional(node)


def fund_each_way(node: Client, inputs: list[Any], outputs: Any, options: dict[str, Any]) -> None:
    raw = node.peek("createrawtransaction", inputs, outputs)
    unsent = options | {"add_to_wallet": False} | ({"inputs": inputs} if inputs else {})
    for call in [
        ["fundrawtransaction", raw, options],
        ["walletcreatefundedpsbt", inputs, outputs, None, options],
        ["send", outputs, None, None, None, unsent],
        ["sendall", [EXTERNAL_ADDRESSES[3], outputs], None, None, None, unsent],
    ]:
        node.attempt(*call)
        if node.peek("listlockunspent"):
            node.call("listlockunspent")
            node.call("lockunspent", True)


def preselected(node: Client, foreign: Coin) -> None:
    largest = max(node.peek("listunspent"), key=lambda coin: coin["amount"])
    outpoint = {"txid": largest["txid"], "vout": largest["vout"]}
    for inputs in [[outpoint], [outpoint | {"sequence": 5}], [Coin(UNKNOWN_HASH, 0, 1).outpoint()]]:
        for outputs in [OUTPUTS, {EXTERNAL: 50}, {EXTERNAL: 52}]:
            fund_each_way(node, inputs, outputs, {})
    for options in [
        {"add_inputs": True},
        {"add_inputs": False},
        {"minconf": 0},
        {"send_max": False},
    ]:
        fund_each_way(node, [outpoint], {EXTERNAL: 52}, options)

    weighted = foreign.outpoint() | {"weight": 600}
    for options in [
        {},
        {"solving_data": {"pubkeys": [PUBKEY]}},
        {"solving_data": {"descriptors": [f"pkh({PUBKEY})"]}},
        {"input_weights": [weighted]},
        {"input_weights": [foreign.outpoint() | {"weight": 1}]},
    ]:
        fund_each_way(node, [foreign.outpoint(), outpoint], OUTPUTS, options)
    fund_each_way(node, [weighted], OUTPUTS, {})


def positional(node: Client) -> None:
    raw = node.peek("createrawtransaction", [], OUTPUTS)
    node.each("fundrawtransaction", [raw], [raw, True], [raw, None, False], ["x"])
    node.attempt("fundrawtransaction", hexstring=raw, fee_rate=2, change_position=0)
    node.attempt("fundrawtransaction", hexstring=raw, fee_rate=2, options={})
    node.each(
        "walletcreatefundedpsbt",
        [],
        [None, OUTPUTS],
        [[], [{EXTERNAL: 1}], 9, {}, False],
        [[], OUTPUTS, 0, None, True, 1, 2],
        [[], OUTPUTS, 0, None, None, 2, 0],
        [[], OUTPUTS, 0, None, None, None, 1],
    )
    for method, recipients in [("send", [OUTPUTS]), ("sendall", EXTERNAL_ADDRESSES[:3])]:
        node.each(
            method,
            [recipients, 6, "conservative", None, {"psbt": True}],
            [recipients, None, None, 7, {"psbt": True, "add_to_wallet": True}],
            [recipients, None, None, 7, {"psbt": True, "fee_rate": 7}],
            [recipients, None, None, None, {"psbt": True, "inputs": None}],
            [[1]],
            [[]],
        )
    node.each("send", [OUTPUTS, None, None, None, {"psbt": True}, 1])
    node.each("sendall", [[EXTERNAL, EXTERNAL]], [[EXTERNAL], None, None, 20_000_000])
