"""Queries of blocks and coins: on an empty chain, with transactions, and with forks."""

import blocks
import coins
from blocks import Block
from client import Client
from coins import Coin, Spend
from keys import (
    ADDRESS,
    EXTERNAL,
    EXTERNAL_ADDRESSES,
    PUBKEY,
    SCRIPT,
    TPRV,
    UNKNOWN_HASH,
)
from session import Session

TIP_QUERIES = """getbestblockhash getblockcount getblockchaininfo getchaintips getdifficulty
    getchaintxstats getdeploymentinfo gettxoutsetinfo getnetworkhashps verifychain"""
RANGED = f"pkh({TPRV}/0/*)"


def run(session: Session) -> None:
    node = session.start()
    node.ask(TIP_QUERIES)
    describe_block(node, node.call("getblockhash", 0))

    funds = coins.fund(node)
    derived = node.peek("deriveaddresses", coins.with_checksum(node, RANGED), [3, 3])[0]
    parent = coins.send(node, funds[0], 0.0003, {EXTERNAL: 1.5, derived: 0.00000001})
    child = coins.send(node, parent.change, 0.00001)
    coins.send(node, funds[1], 0)
    coins.send(node, funds[2], 0.002, {address: 2 for address in EXTERNAL_ADDRESSES})
    block = blocks.confirm(node)
    blocks.confirm(node)
    pending = coins.send(node, child.change, payments={derived: 3})

    node.ask(TIP_QUERIES)
    describe_block(node, block.hash)
    describe_block(node, UNKNOWN_HASH)
    describe_block(node, "x")
    statistics(node, block)
    outputs(node, funds[3], child, pending)
    proofs(node, block, parent, child)
    scans(node, block)
    waits(node)
    forks(node, funds[4], funds[5])


def describe_block(node: Client, block_hash: str) -> None:
    for method in ["getblock", "getblockheader", "getblockstats", "getdeploymentinfo"]:
        node.attempt(method, block_hash)
    for verbosity in [None, -1, 0, 1, 2, 3, 4, True, False, 1.5]:
        node.attempt("getblock", block_hash, verbosity)
    node.attempt("getblock", blockhash=block_hash, verbose=2)
    node.each("getblockheader", [block_hash, True], [block_hash, False])
    node.attempt("getchaintxstats", None, block_hash)
    node.attempt("getdescriptoractivity", [block_hash], [f"addr({ADDRESS})"], False)

    block = node.attempt("getblock", block_hash).get("result") or {"tx": [UNKNOWN_HASH]}
    for txid in block["tx"]:
        node.attempt("gettxoutproof", [txid], block_hash)
        for verbosity in [0, 1, 2]:
            node.each("getrawtransaction", [txid, verbosity], [txid, verbosity, block_hash])


def statistics(node: Client, block: Block) -> None:
    names = list(node.call("getblockstats", block.height))
    selections = [[], None, names[::-1], ["txs", "avgfee", "txs", "height"], ["txs", "x"], [1]]
    for selection in selections + [[name] for name in names]:
        node.attempt("getblockstats", block.height, selection)
    node.each("getblockstats", [1], [-1], [1000], [1.5], [1000, ["x"]])
    node.each("getblockhash", [1], [-1], [1000], [2**70])
    node.each("getchaintxstats", [0], [1], [10, block.hash], [-1], [block.height + 1], [1.5])
    node.each("getchaintxstats", [1, node.peek("getblockhash", 2)])
    node.each(
        "getnetworkhashps", [120], [1], [-1], [0], [-2], [10, 50], [None, 0], [10, -1], [1, 999]
    )
    node.each("verifychain", [0], [1, 1], [2, 0], [3, -1], [4, 3], [None, 2], [1.5], [1, 1.5])
    node.each(
        "gettxoutsetinfo",
        ["muhash"],
        ["none", None, False],
        ["hash_serialized_3"],
        ["x"],
        [None, 1],
    )


def outputs(node: Client, reward: Coin, confirmed: Spend, pending: Spend) -> None:
    for txid in [reward.txid, confirmed.txid, pending.txid, UNKNOWN_HASH]:
        node.each("gettxout", [txid, 0], [txid, 0, True], [txid, 0, False], [txid, 9], [txid, -1])
        node.each("getrawtransaction", [txid], [txid, True], [txid, False], [txid, 2], [txid, 3])
    node.attempt("getrawtransaction", txid=pending.txid, verbose=1)
    node.attempt("getrawtransaction", pending.txid, 1, node.peek("getbestblockhash"))
    node.each("getaddressbalance", [ADDRESS], [EXTERNAL], [EXTERNAL_ADDRESSES[3]], ["x"])


def proofs(node: Client, block: Block, parent: Spend, child: Spend) -> None:
    proof = node.call("gettxoutproof", [child.txid, parent.txid])
    wrong_root = proof[:72] + "00" * 32 + proof[136:]
    other_nonce = proof[:152] + "ffffffff" + proof[160:]
    node.each("verifytxoutproof", [proof], [wrong_root], [other_nonce], ["00"], ["x"])
    node.each(
        "gettxoutproof",
        [[]],
        [[1]],
        [[child.txid, child.txid]],
        [[UNKNOWN_HASH]],
        [[child.txid, UNKNOWN_HASH], block.hash],
    )


def scans(node: Client, block: Block) -> None:
    first_block = node.peek("getblockhash", 1)
    searches = [
        [],
        [f"addr({ADDRESS})"],
        [f"pkh({PUBKEY})", f"raw({SCRIPT})"],
        [RANGED],
        [{"desc": RANGED, "range": 2}],
        [{"desc": RANGED, "range": [3, 4]}, f"addr({EXTERNAL_ADDRESSES[2]})"],
        ["x"],
        [1],
    ]
    for search in searches:
        node.attempt("scantxoutset", "start", search)
        node.each(
            "getdescriptoractivity",
            [[block.hash, first_block, block.hash], search],
            [[block.hash], search, False],
            [[], search, True],
        )
    node.each("scantxoutset", ["status"], ["abort"], ["start"], ["x"])
    node.each("getdescriptoractivity", [[1], []], [[UNKNOWN_HASH], ["x"]])


def waits(node: Client) -> None:
    tip = blocks.tip(node)
    node.each("waitforblock", [tip.hash], [tip.hash, 0], [UNKNOWN_HASH, 1], [tip.hash, -1], ["x"])
    node.each("waitforblockheight", [tip.height], [-1], [tip.height + 1, 1], [0, -1])
    node.each("waitfornewblock", [1], [None, UNKNOWN_HASH], [1, tip.hash], [-1], [1, "x"])


def forks(node: Client, coin: Coin, other_coin: Coin) -> None:
    base = blocks.tip(node)
    stale = blocks.build(base, [coins.spend(node, coin).hex])
    rival = blocks.build(base, [coins.spend(node, other_coin).hex], branch=1)
    # This block is stored but never connected, so nothing rejects its amount.
    unchecked = blocks.build(base, reward=2**62, branch=2)
    header_only = blocks.build(base, branch=3)
    for block in [stale, rival, unchecked]:
        node.call("submitblock", block.hex)
    node.call("submitheader", header_only.header)
    node.call("getchaintips")
    stale_proof = node.call("gettxoutproof", [stale.coinbase_txid])

    node.call("preciousblock", rival.hash)
    node.call("getchaintips")
    node.attempt("verifytxoutproof", stale_proof)
    for block in [stale, unchecked, header_only]:
        describe_block(node, block.hash)

    for method in ["invalidateblock", "reconsiderblock"]:
        node.call(method, rival.hash)
        node.ask("getchaintips getblockchaininfo")
        node.call("getblockheader", rival.hash)
    for method in ["invalidateblock", "reconsiderblock", "preciousblock"]:
        node.each(method, [UNKNOWN_HASH], ["x"], [node.peek("getblockhash", 0)])

    node.call("submitheader", blocks.build(header_only).header)
    node.ask("getchaintips getblockchaininfo")
