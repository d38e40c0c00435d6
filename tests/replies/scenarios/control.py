"""The control and utility methods, which need no chain."""

from blocks import MOCK_TIME
from client import Client
from coins import with_checksum
from keys import ADDRESS, EXTERNAL, KEY, ODD_TEXT, PUBKEY, SCRIPT, TPRV
from session import Session


def run(session: Session) -> None:
    node = session.start()
    node.ask("uptime getrpcinfo getzmqnotifications syncwithvalidationinterfacequeue")
    node.each("help", [], [""], ["nosuchmethod"], ["getblockfilter"])
    node.each("getmemoryinfo", [], [None], ["stats"], ["mallocinfo"])
    node.each("logging", [], [["rpc", "miner"]], [["all"], ["http"]], [None, ["1"]], [["x"]], [[1]])
    node.each("mockscheduler", [1], [0], [3601], [1.5])
    node.each("setmocktime", [-1], [2**32], [0], [MOCK_TIME])
    node.each("getindexinfo", [], [""], ["txindex"], ["addressindex"], ["x"])
    for address in [ADDRESS, "", "x", ADDRESS[:-1] + "1", "1BgGZ9tcN4rm9KBzDn7KprQz87SZ26SAMH"]:
        node.call("validateaddress", address)
    fee_estimates(node)
    descriptors(node)
    messages(node)
    node.call("stop")
    session.start().call("stop", 1)


def fee_estimates(node: Client) -> None:
    for rate in [[12.345], ["0"], [None], [2], [], [-1], [0.0001]]:
        node.each("setfeeestimate", rate)
        node.each("estimatesmartfee", [1], [1008, "CONSERVATIVE"])
        for estimator in ["auto", "block_policy", "mempool_policy", "x"]:
            node.attempt("estimatesmartfee", 6, None, {"fee_rate_estimator": estimator})
    node.each("estimatesmartfee", [0], [1009], [-1], [6, "x"], [6, "unset"], [6, None])


def descriptors(node: Client) -> None:
    texts = [
        f"addr({ADDRESS})",
        f"raw({SCRIPT})",
        f"pkh({KEY})",
        f"pkh([deadbeef/1h/2]{PUBKEY})",
        f"pkh({TPRV}/0/*)",
        f"pkh({TPRV}/1h/*h)",
        f"pkh({TPRV}/<0;1>/*)",
        f"pkh({TPRV}/<0;1>/7)",
    ]
    for text in texts:
        node.call("getdescriptorinfo", text)
        checked = with_checksum(node, text)
        node.each("deriveaddresses", [checked], [checked, 1], [checked, [2, 3]], [text])
    ranged = with_checksum(node, f"pkh({TPRV}/0/*)")
    node.each("deriveaddresses", [ranged, -1], [ranged, [3, 2]], [ranged, 10**7], [ranged, []])
    node.each("getdescriptorinfo", [""], [f"wpkh({PUBKEY})"], [f"pkh({PUBKEY})#00000000"])


def messages(node: Client) -> None:
    signature = node.call("signmessagewithprivkey", KEY, ODD_TEXT)
    node.attempt("signmessagewithprivkey", "x", "")
    node.each(
        "verifymessage",
        [ADDRESS, signature, ODD_TEXT],
        [EXTERNAL, signature, ODD_TEXT],
        [ADDRESS, "AAAA", ""],
        [ADDRESS, "!", ""],
        ["x", signature, ""],
    )
