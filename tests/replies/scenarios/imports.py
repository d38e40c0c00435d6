"""Imported keys and descriptors, watch-only wallets and rescans."""

import blocks
import coins
from client import Client
from coins import with_checksum
from keys import (
    ADDRESS,
    EXTERNAL,
    EXTERNAL_ADDRESSES,
    KEY,
    OTHER_KEY,
    OTHER_TPRV,
    PUBKEY,
    TPRV,
)
from session import Session


def run(session: Session) -> None:
    node = session.start(wallets=["alice"])
    node.call("createwallet", "watch", True)
    funds = coins.fund(node)
    watch_only(node.wallet("watch"), funds[0])
    private_imports(node.wallet("alice"))
    rescans(node.wallet("alice"))


def request(node: Client, descriptor: str, **fields: object) -> dict[str, object]:
    return {"desc": with_checksum(node, descriptor), "timestamp": "now", **fields}


def describe(wallet: Client) -> None:
    wallet.ask("getwalletinfo getbalances listaddresses listlabels listaddressgroupings")
    wallet.each("listdescriptors", [], [True])
    wallet.each("gethdkeys", [], [{"active_only": True}], [{"private": True}])
    wallet.each("listunspent", [0])
    wallet.each("listtransactions", [])


def watch_only(wallet: Client, coin: coins.Coin) -> None:
    describe(wallet)
    wallet.ask("getnewaddress getrawchangeaddress")
    public = wallet.peek("getdescriptorinfo", f"pkh({TPRV})")["descriptor"]
    tpub = public[len("pkh(") : public.index(")")]
    ranged = f"pkh([deadbeef/44h]{tpub}/5/*)"
    single = f"addr({EXTERNAL_ADDRESSES[2]})"
    requests = [
        request(wallet, f"pkh({tpub}/<0;1>/*)", active=True, range=20),
        request(wallet, ranged, timestamp=5, range=[2, 9], next_index=4),
        request(wallet, ranged, range=[2, 9], next=3, watchonly=True, keypool=False),
        request(wallet, f"pkh({tpub}/6/*)", internal=True),
        request(wallet, f"pkh({tpub}/7/*)", next_index=-1),
        request(wallet, single, label="cold"),
        request(wallet, single, range=1),
        request(wallet, single, active=True),
        request(wallet, single, active=1),
        request(wallet, single, label="a", internal=True),
        request(wallet, single, label=1),
        request(wallet, single, timestamp="x"),
        request(wallet, single, other=1),
        request(wallet, ranged, label="a"),
        request(wallet, f"pkh({tpub}/<0;1>/*)", internal=True),
        request(wallet, f"pkh({KEY})"),
        {"desc": single, "timestamp": 0},
        {"desc": with_checksum(wallet, single)},
        {},
        1,
    ]
    wallet.each("importdescriptors", [requests], [[]])
    wallet.each(
        "importaddress",
        [EXTERNAL_ADDRESSES[1]],
        [EXTERNAL_ADDRESSES[3], "seen", False, False],
        [EXTERNAL, "", True, True],
        ["x"],
    )
    wallet.each("importpubkey", [PUBKEY], [PUBKEY, "key", False], ["00"], ["x"])
    wallet.attempt("importprivkey", KEY)

    derived = wallet.call("getnewaddress")
    payment = coins.send(wallet, coin, payments={derived: 1, EXTERNAL_ADDRESSES[1]: 2, EXTERNAL_ADDRESSES[2]: 3})
    wallet.each("bumpfee", [payment.txid])
    wallet.each("psbtbumpfee", [payment.txid])
    blocks.confirm(wallet)
    describe(wallet)
    for address in [derived, ADDRESS, EXTERNAL_ADDRESSES[1], EXTERNAL_ADDRESSES[2]]:
        wallet.call("getaddressinfo", address)
    wallet.attempt("gettransaction", payment.txid, True, True)
    psbt = wallet.call("walletcreatefundedpsbt", [], {EXTERNAL: 1})["psbt"]
    wallet.batch(
        ["walletprocesspsbt", psbt],
        ["send", {EXTERNAL: 1}],
        ["sendall", [EXTERNAL]],
        ["sendtoaddress", EXTERNAL, 1],
        ["sendfrom", "*", EXTERNAL, 1],
        ["dumpprivkey", derived],
        ["signmessage", derived, ""],
    )


def private_imports(wallet: Client) -> None:
    wallet.each("importprivkey", [OTHER_KEY], [KEY, "imported", False], [KEY, "*"], ["x"])
    wallet.attempt("importaddress", EXTERNAL)
    requests = [
        request(wallet, f"pkh({OTHER_TPRV}/0/*)", active=True, range=5),
        request(wallet, f"pkh({OTHER_TPRV}/1/*)", active=True, internal=True, range=5),
        request(wallet, f"pkh({TPRV}/1h/*h)", range=2),
        request(wallet, f"addr({EXTERNAL})"),
    ]
    wallet.call("importdescriptors", requests)
    for address in [wallet.call("getnewaddress"), wallet.call("getrawchangeaddress"), ADDRESS]:
        wallet.call("getaddressinfo", address)
    describe(wallet)


def rescans(wallet: Client) -> None:
    wallet.each("rescanblockchain", [1], [None, 5], [3, 3], [5, 4], [-1], [0, 1000], [1.5])
    wallet.ask("abortrescan")
    # A rescan of the whole chain is fast only in a wallet without a recovery phrase.
    wallet.call("createwallet", "empty", True)
    wallet.wallet("empty").call("rescanblockchain")
