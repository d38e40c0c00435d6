"""Block templates, proposals, submitted blocks, and the status of the miners."""

from typing import Any

import blocks
import coins
from client import Client
from coins import Coin
from keys import UNKNOWN_HASH
from session import Session

STATUS = "getmininginfo getminingstatus getstratuminfo"
PAUSED_MINER = ["--hash-rate=0", "--threads=1", "--mining-address=1111111111111111111114oLvT2"]


def run(session: Session) -> None:
    node = session.start()
    node.ask(STATUS)
    node.each("sethashrate", [], [0], ["x"])
    funds = coins.fund(node)
    templates(node, funds[0], funds[1])
    node.ask(STATUS)
    submissions(node, funds[2])

    pacing(session)


def templates(node: Client, coin: Coin, other_coin: Coin) -> None:
    old_id = node.call("getblocktemplate")["longpollid"]
    blocks.confirm(node)
    parent = coins.send(node, coin, 0)
    coins.send(node, parent.change, 0.001)
    coins.send(node, other_coin)
    for request in [
        None,
        {},
        {"mode": None},
        {"mode": "template", "rules": ["segwit"], "capabilities": ["proposal"]},
        {"longpollid": old_id},
        {"longpollid": "x"},
        {"mode": "x"},
        {"mode": 1},
        {"mode": "proposal"},
    ]:
        node.attempt("getblocktemplate", request)


def submissions(node: Client, coin: Coin) -> None:
    tip = blocks.tip(node)
    valid = blocks.build(tip, [coins.spend(node, coin).hex])
    missing_input = coins.spend(node, Coin(UNKNOWN_HASH, 0, 1))
    greedy = blocks.build(tip, reward=blocks.SUBSIDY + 1)
    candidates = [
        "x",
        "00",
        valid.header + "00",
        valid.hex[:-2] + "01",
        blocks.build(tip, branch=1, has_work=False).hex,
        blocks.build(blocks.Block(UNKNOWN_HASH, 5, "", "")).hex,
        blocks.build(tip, [missing_input.hex]).hex,
        greedy.hex,
        greedy.hex,
        blocks.build(greedy).hex,
        valid.hex,
        valid.hex,
        blocks.build(tip, branch=2).hex,
    ]
    for candidate in candidates:
        node.attempt("getblocktemplate", {"mode": "proposal", "data": candidate})
        node.attempt("submitblock", candidate)
    for candidate in candidates:
        node.attempt("submitheader", candidate[:160])
    child = blocks.build(valid)
    node.each(
        "submitblock", [child.hex, "batch"], [blocks.build(child).hex + "00", {"workid": "1"}]
    )
    node.call("getchaintips")


def pacing(session: Session) -> None:
    """On `dev`, a block needs two million hashes, so this slow miner does not find one."""
    miner = session.launch(session.create("dev"), *PAUSED_MINER)
    miner.each("sethashrate", [], ["x"], [-1], [20.5])
    miner.call_until("getminingstatus", is_steady)
    miner.each("sethashrate", ["0"])


def is_steady(status: Any) -> bool:
    return bool(status["running"] and status["keeps_rate"] and status["expected_seconds"])
