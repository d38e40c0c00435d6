"""The views of a wallet's transactions and coins, in every state that a transaction can have."""

import blocks
import coins
from blocks import Block
from client import Client
from coins import Coin
from keys import EXTERNAL, EXTERNAL_ADDRESSES, ODD_TEXT, UNKNOWN_HASH
from session import Session

LABEL = "shop"


def run(session: Session) -> None:
    node = session.start(wallets=["alice", "bob"])
    alice, bob = node.wallet("alice"), node.wallet("bob")
    describe(alice)
    alice.call("listpaymentchanges", wait=0)
    addresses = [alice.call("getnewaddress", label) for label in ["", LABEL, ODD_TEXT, ""]]
    alice.call("getnewaddress", "unused")
    alice.call("setlabel", EXTERNAL_ADDRESSES[1], "landlord")
    funds = coins.fund(node, *addresses, *addresses)
    start = blocks.extend(node, [coins.script_of(node, addresses[1])])[0]
    cursor = alice.call("listpaymentchanges", "now")["cursor"]

    payments(alice, bob, addresses[1], funds[0])
    describe(alice, bob)
    block = blocks.confirm(node)
    changes(alice, cursor)
    unconfirmed(alice, bob, addresses[1], funds[1:4])
    describe(alice, bob)
    list_options(alice, start)
    coin_options(alice, addresses)
    payment_options(alice)
    locks(alice)

    blocks.confirm(node)
    stale = conflicts(alice, addresses[2], funds[4])
    describe(alice, bob)
    for since in [block, stale]:
        alice.each(
            "listsinceblock",
            [since.hash],
            [since.hash, 1, None, False],
            [since.hash, 2, None, True, True],
        )

    node.call("unloadwallet", "bob")
    bob.ask("getwalletbalance listpayments")
    bob.call("listpaymentchanges", "now")


def describe(*wallets: Client) -> None:
    for wallet in wallets:
        wallet.ask(
            """getbalance getbalances getwalletbalance getwalletinfo listunspent listtransactions
            listsinceblock listpayments listaddressgroupings listreceivedbyaddress
            listreceivedbylabel listlockunspent"""
        )
        wallet.call("listunspent", 0)
        entries = wallet.call("listtransactions", "*", 1000)
        listed = entries + wallet.call("listpayments", 1000)["payments"]
        for txid in dict.fromkeys(entry["txid"] for entry in listed):
            wallet.each("gettransaction", [txid], [txid, None, True])
            wallet.each("getpayment", [txid])


def payments(alice: Client, bob: Client, address: str, coin: Coin) -> None:
    coins.send(alice, coin, payments={address: 1.25})
    alice.call("sendtoaddress", EXTERNAL_ADDRESSES[1], 2, ODD_TEXT, "Mr Landlord", fee_rate=2, id="rent")
    blocks.sync_wallets(alice)
    alice.call("sendtoaddress", address, 3, replaceable=False)
    blocks.sync_wallets(alice)
    alice.call(
        "sendmany", "", {bob.call("getnewaddress", "from alice"): 4, address: 5, EXTERNAL: 6}
    )
    blocks.sync_wallets(alice)


def unconfirmed(alice: Client, bob: Client, address: str, funds: list[Coin]) -> None:
    """Adds replaced, waiting, abandoned, inherited-replaceable and jointly funded transactions."""
    original = alice.call("sendtoaddress", bob.call("getnewaddress"), 7, "twice bumped")
    for _ in range(2):
        blocks.sync_wallets(alice)
        original = alice.call("bumpfee", original)["txid"]
    blocks.sync_wallets(alice)

    alice.call("send", {EXTERNAL: 8}, locktime=400, replaceable=False, minconf=1)
    abandoned = alice.call("send", {EXTERNAL: 9}, locktime=400, minconf=1)["txid"]
    alice.each("abandontransaction", [abandoned], [abandoned], [original], [UNKNOWN_HASH])

    # The sender replaces a payment with one that does not pay the wallet.
    coins.send(alice, funds[0], payments={address: 0.5})
    parent = coins.send(alice, funds[0], 0.001)
    child = coins.spend(alice, parent.change, payments={address: 0.75}, replaceable=False)
    alice.call("sendrawtransaction", child.hex)
    blocks.sync_wallets(alice)

    inputs = [
        {"txid": coin["txid"], "vout": coin["vout"]}
        for coin in [alice.peek("listunspent")[0], bob.peek("listunspent")[0]]
    ]
    total = alice.peek("listunspent")[0]["amount"] + 4
    joint = alice.call(
        "createrawtransaction", inputs, {EXTERNAL: round(total - 1.0001, 8), address: 1}
    )
    for wallet in [alice, bob]:
        joint = wallet.call("signrawtransactionwithwallet", joint)["hex"]
    alice.call("sendrawtransaction", joint)
    blocks.sync_wallets(alice)


def conflicts(wallet: Client, address: str, coin: Coin) -> Block:
    """Replaces a block that has a reward and two payments of the wallet. Returns that block."""
    base = blocks.tip(wallet)
    incoming = coins.spend(wallet, coin, payments={address: 1})
    outgoing = wallet.call("send", {EXTERNAL: 1}, add_to_wallet=False)["hex"]
    outpoints = [
        {"txid": spent["txid"], "vout": spent["vout"]}
        for spent in wallet.peek("decoderawtransaction", outgoing)["vin"]
    ]
    rival = wallet.call("send", {EXTERNAL_ADDRESSES[2]: 1}, inputs=outpoints, add_to_wallet=False)["hex"]
    stale = blocks.build(base, [incoming.hex, outgoing], script=coins.script_of(wallet, address))
    blocks.submit(wallet, stale)
    blocks.sync_wallets(wallet)

    winner = blocks.build(base, [coins.spend(wallet, coin).hex, rival], branch=1)
    blocks.submit(wallet, winner)
    blocks.submit(wallet, blocks.build(winner))
    blocks.sync_wallets(wallet)
    wallet.each("gettransaction", [incoming.txid], [stale.coinbase_txid, False, False])
    return stale


def list_options(wallet: Client, start: Block) -> None:
    wallet.each(
        "listtransactions",
        [None, None, None, None],
        ["*", 3, 2, True],
        ["*", 0],
        ["*", 5, 1000],
        [LABEL],
        ["nobody"],
        {"dummy": ODD_TEXT},
        [""],
        ["*", -1],
        ["*", 1, -1],
        ["", 1.5],
    )
    wallet.each(
        "listsinceblock",
        [""],
        [start.hash],
        [start.hash, 5, True, False, False],
        [start.hash, 1000, None, True, True],
        [start.hash, None, None, None, None, LABEL],
        [None, 0],
        [UNKNOWN_HASH],
        ["x"],
    )
    wallet.each("gettransaction", [UNKNOWN_HASH], ["x"])


def coin_options(wallet: Client, addresses: list[str]) -> None:
    wallet.each(
        "getbalance",
        ["*"],
        ["*", 0],
        ["*", 1, True, False],
        [None, 1000],
        ["x"],
        ["*", 0, False, True],
    )
    for address in [addresses[1], EXTERNAL, "x"]:
        wallet.each("getwalletbalance", [address])
        wallet.each("getaddressbalance", [address])
        wallet.each(
            "getreceivedbyaddress", [address], [address, 0], [address, 2, False], [address, 1, True]
        )
        wallet.each("listreceivedbyaddress", [0, True, None, address])
    for label in [LABEL, "", "unused", "landlord", "nobody"]:
        wallet.each("getreceivedbylabel", [label], [label, 0], [label, 2, False], [label, 1, True])
    for method in ["listreceivedbyaddress", "listreceivedbylabel"]:
        wallet.each(
            method, [0], [1, True], [1000, False, True], {"include_immature_coinbase": True}
        )
    wallet.each(
        "listunspent",
        [0, 0],
        [0, -1],
        [2, 105, []],
        [0, None, addresses[1:3]],
        [0, None, None, False],
        [0, None, None, True, {"minimumAmount": 1, "maximumAmount": "5"}],
        {"maximumCount": 2},
        {"maximumCount": 0, "minimumSumAmount": 10},
        {"include_immature_coinbase": True},
        {"maximumCount": -1},
        {"minimumAmount": -1},
        {"addresses": [EXTERNAL, EXTERNAL]},
        {"addresses": [1]},
    )


def payment_options(wallet: Client) -> None:
    wallet.each("listpayments", [0], [2], [None, "rent"], [0, "rent"], [1, "unknown"], [-1])
    wallet.each("getpayment", [UNKNOWN_HASH])


def changes(wallet: Client, cursor: str) -> None:
    """Runs before any payment fails, because the order of failures depends on timing."""
    wallet.call("sendtoaddress", EXTERNAL, 0.5)
    latest = wallet.call("listpaymentchanges", cursor)["cursor"]
    wallet.each(
        "listpaymentchanges", [], [latest, 1, 0], [cursor, 6], ["x"], [None, 0], [None, 1, 601]
    )


def locks(wallet: Client) -> None:
    first, second = [
        {"txid": coin["txid"], "vout": coin["vout"]} for coin in wallet.peek("listunspent")[:2]
    ]
    wallet.each(
        "lockunspent",
        [False, [first]],
        [False, [first]],
        [False, [first], True],
        [False, [second], False],
        [False, [{"txid": UNKNOWN_HASH, "vout": 0}]],
        [False, [1]],
        [False],
    )
    wallet.ask("listlockunspent listunspent getwalletbalance")
    # Only the persistent lock survives a reload.
    wallet.batch(["unloadwallet"], ["loadwallet", "alice"], ["listlockunspent"])
    wallet.each("lockunspent", [True, [second]], [True, [first]], [True])
