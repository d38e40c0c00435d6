"""Creating, decoding, signing and combining raw transactions."""

import coins
from client import Client
from coins import Coin
from keys import (
    ADDRESS,
    EXTERNAL,
    EXTERNAL_ADDRESSES,
    EXTERNAL_SCRIPT,
    KEY,
    OTHER_KEY,
    PUBKEY,
    SCRIPT,
    UNKNOWN_HASH,
)
from session import Session


def run(session: Session) -> None:
    node = session.start(wallets=["alice"])
    address = node.call("getnewaddress")
    funds = coins.fund(node, address)
    create(node, funds[0])
    decode(node, funds[0])
    sign(node, funds[0])
    simulate(node, funds[0], address)


def create(node: Client, coin: Coin) -> None:
    inputs, outputs = [coin.outpoint()], {EXTERNAL_ADDRESSES[1]: 1, EXTERNAL: "0.00000001"}
    for method in ["createrawtransaction", "createpsbt"]:
        node.each(
            method,
            [inputs, outputs],
            [[], []],
            [inputs, [{EXTERNAL: 1}, {ADDRESS: 2}], 5],
            [inputs, outputs, None, None, None],
            [inputs, outputs, 0, False],
            [inputs, outputs, 5, False, 1],
            [inputs, outputs, 0, True, 2],
            [inputs, outputs, 0, True, 3],
            [inputs, outputs, -1],
            [[coin.outpoint() | {"sequence": 7}], outputs],
            [[coin.outpoint() | {"sequence": 2**32 - 1}], outputs],
            [[coin.outpoint() | {"sequence": 2**32 - 1}], outputs, 0, True],
            [[coin.outpoint() | {"sequence": -1}], outputs],
            [[{"txid": coin.txid}], outputs],
            [inputs, {"data": "00"}],
            [inputs, {"x": 1}],
            [inputs, {EXTERNAL: -1}],
            [inputs, [{EXTERNAL: 1}, {EXTERNAL: 1}]],
        )


def decode(node: Client, coin: Coin) -> None:
    signed = coins.spend(node, coin).hex
    unfunded = node.peek("createrawtransaction", [], {EXTERNAL: 1})
    too_large = unfunded.replace("00e1f50500000000", "ffffffffffffffff")
    nonstandard = unfunded.replace(f"19{EXTERNAL_SCRIPT}", "026a00")
    negative_version = "ffffffff" + signed[8:]
    coinbase = node.peek("getrawtransaction", coin.txid)
    for text in [signed, unfunded, too_large, nonstandard, negative_version, coinbase, "00", "x"]:
        node.attempt("decoderawtransaction", text)
    node.each("decoderawtransaction", [signed, True], [signed, False])
    for script in [SCRIPT, f"21{PUBKEY}ac", "", "6a0401020304", "4c", f"0014{'11' * 20}", "x"]:
        node.attempt("decodescript", script)


def sign(node: Client, coin: Coin) -> None:
    wallet_coin = node.peek("listunspent")[0]
    inputs = [coin.outpoint(), {"txid": wallet_coin["txid"], "vout": 0}]
    unsigned = node.call("createrawtransaction", inputs, {EXTERNAL: 99})
    by_key = node.call("signrawtransactionwithkey", unsigned, [KEY])["hex"]
    by_wallet = node.call("signrawtransactionwithwallet", unsigned)["hex"]
    node.call("signrawtransactionwithwallet", by_key)
    node.each(
        "signrawtransactionwithkey",
        [by_wallet, [OTHER_KEY, KEY]],
        [unsigned, ["x"]],
        [unsigned, [1]],
    )

    unknown = Coin(UNKNOWN_HASH, 1, 2)
    offline = node.call("createrawtransaction", [unknown.outpoint()], {EXTERNAL: 1})
    for arguments in [
        [],
        [[unknown.prevtx()]],
        [[unknown.outpoint() | {"scriptPubKey": SCRIPT}], "ALL"],
        [None, "DEFAULT"],
        [None, "NONE"],
        [[unknown.outpoint()]],
        [[unknown.outpoint() | {"scriptPubKey": "00"}]],
        [[1]],
    ]:
        node.attempt("signrawtransactionwithkey", offline, [KEY], *arguments)
        node.attempt("signrawtransactionwithwallet", offline, *arguments)
    for copies in [[by_key, by_wallet], [unsigned], [by_key, offline], [offline], [], [1], ["x"]]:
        node.attempt("combinerawtransaction", copies)


def simulate(node: Client, coin: Coin, address: str) -> None:
    incoming = coins.spend(node, coin, payments={address: 1.5})
    outgoing = node.call("send", {EXTERNAL: 2}, add_to_wallet=False)["hex"]
    missing = coins.spend(node, Coin(UNKNOWN_HASH, 0, 1)).hex
    for transactions in [
        [],
        [incoming.hex],
        [outgoing],
        [outgoing, outgoing],
        [missing],
        ["x"],
        [1],
    ]:
        node.attempt("simulaterawtransaction", transactions)
    node.attempt("simulaterawtransaction", [incoming.hex, outgoing], {"include_watchonly": True})
