"""Creating, loading, backing up and encrypting wallets, and their addresses and labels."""

from pathlib import Path

import coins
from client import Client
from keys import ADDRESS, EXTERNAL, KEY, ODD_TEXT
from session import Session


def run(session: Session) -> None:
    node = session.start(wallets=["alice", ""])
    node.ask("listwallets listwalletdir getbalance")
    node.wallet("").ask("getwalletinfo getnewaddress")
    node.wallet("missing").ask("getwalletinfo getwalletbalance listpayments abortrescan")
    alice = node.wallet("alice")
    addresses(alice)
    creation(node)
    loading(node)
    encryption(alice)
    backups(alice, session.directory)


def addresses(wallet: Client) -> None:
    wallet.ask("getwalletinfo listaddresses listlabels listaddressgroupings listdescriptors")
    plain = wallet.call("getnewaddress")
    labelled = wallet.call("getnewaddress", ODD_TEXT, "legacy")
    change = wallet.call("getrawchangeaddress")
    labelled_change = wallet.call("getrawchangeaddress", "legacy")
    wallet.each("getnewaddress", ["*"], ["", "bech32"], [None, None], ["shop"], ["shop"], ["a\nb"])
    wallet.attempt("getrawchangeaddress", "bech32")
    wallet.each(
        "setlabel", [labelled_change, "shop"], [EXTERNAL, "friend"], [plain, "*"], ["x", ""]
    )
    for address in [plain, labelled, change, labelled_change, EXTERNAL, ADDRESS, "x"]:
        wallet.attempt("getaddressinfo", address)
        wallet.attempt("dumpprivkey", address)
        wallet.attempt("signmessage", address, ODD_TEXT)
    wallet.each("listaddresses", [], [False], [True])
    wallet.each("listlabels", [], [""], ["send"], ["receive"], ["refund"], ["x"])
    wallet.each("getaddressesbylabel", [""], ["shop"], ["friend"], [ODD_TEXT], ["x"])
    wallet.each("keypoolrefill", [], [10], [-1])
    wallet.each("listdescriptors", [], [False], [True])
    wallet.each("gethdkeys", [], [{"private": True}], [{"active_only": True, "private": False}])


def creation(node: Client) -> None:
    requests: dict[str, dict[str, object]] = {
        "plain": {},
        "explicit": {"disable_private_keys": False, "blank": False, "descriptors": True},
        "blank": {"blank": True, "passphrase": "", "load_on_startup": True},
        "locked": {"passphrase": "secret", "load_on_startup": False},
        "é": {},
        "watch/only": {"disable_private_keys": True, "external_signer": False},
        "blank watch": {"disable_private_keys": True, "blank": True, "avoid_reuse": True},
        "reuse": {"avoid_reuse": True},
        "legacy": {"descriptors": False},
        "signer": {"external_signer": True},
        "pointless": {"disable_private_keys": True, "passphrase": "secret"},
        "alice": {},
    }
    for name, options in requests.items():
        node.attempt("createwallet", name, **options)
        node.wallet(name).attempt("getwalletinfo")
    node.ask("listwallets listwalletdir")


def loading(node: Client) -> None:
    node.each("unloadwallet", [], ["plain"], ["plain"], ["blank", False], ["", False])
    node.wallet("explicit").each("unloadwallet", ["alice"], [])
    node.wallet("plain").ask("getwalletinfo getwalletbalance listpayments")
    node.each("loadwallet", ["plain"], ["plain"], ["blank", True], ["missing"], ["", False])
    node.ask("listwallets")


def backups(wallet: Client, directory: Path) -> None:
    backup = str(directory / "backup.json")
    folder = directory / "folder"
    folder.mkdir()
    damaged = directory / "damaged.json"
    damaged.write_text("{}")
    wallet.each("backupwallet", [backup], [backup], [str(folder)], ["relative"])
    wallet.each(
        "restorewallet",
        ["copy", backup],
        ["copy", backup],
        ["second copy", backup, True],
        ["third", f"{backup}.missing"],
        ["third", str(damaged)],
        ["third", "relative"],
    )
    wallet.wallet("copy").ask("getwalletinfo listlabels")


def encryption(wallet: Client) -> None:
    address = wallet.call("getnewaddress")
    coins.fund(wallet, address)
    psbt = wallet.call("walletcreatefundedpsbt", [], {EXTERNAL: 1})["psbt"]
    raw = wallet.call("send", {EXTERNAL: 1}, add_to_wallet=False)["hex"]
    pending = wallet.call("sendtoaddress", EXTERNAL, 1)

    def use_keys() -> None:
        wallet.ask("getwalletinfo getnewaddress listdescriptors gethdkeys")
        wallet.batch(
            ["dumpprivkey", address],
            ["signmessage", address, ""],
            ["listdescriptors", True],
            ["gethdkeys", {"private": True}],
            ["importdescriptors", []],
            ["importprivkey", KEY],
            ["walletprocesspsbt", psbt],
            ["walletprocesspsbt", psbt, False],
            ["signrawtransactionwithwallet", raw],
            ["bumpfeebychild", pending, 5],
            ["bumpfee", pending],
            ["sendtoaddress", EXTERNAL, 1],
            ["sendfrom", "*", EXTERNAL, 2],
            ["send", {EXTERNAL: 1}],
            ["sendall", [EXTERNAL]],
        )

    wallet.batch(["walletlock"], ["walletpassphrase", "a", 1], ["walletpassphrasechange", "a", "b"])
    wallet.wallet("blank watch").attempt("encryptwallet", "secret")
    wallet.each("encryptwallet", [""], ["secret"], ["secret"])
    use_keys()
    wallet.each("walletpassphrasechange", ["", "new"], ["secret", "new"])
    wallet.each("walletpassphrase", ["secret", 1000], ["", 1000], ["new", -1], ["new", 1000])
    use_keys()
    wallet.ask("walletlock getwalletinfo")
