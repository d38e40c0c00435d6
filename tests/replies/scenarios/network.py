"""Three nodes on loopback: peers, orphans, bans, allowed peers and links."""

import coins
from blocks import MOCK_TIME
from client import Client
from coins import Coin
from session import Session, port_of
from waiting import wait_for

STATUS = "getconnectioncount getnetworkinfo getnettotals getaddednodeinfo getnodeinfo"


def run(session: Session) -> None:
    node = session.start("--node-name=first")
    second, third = session.start(), session.start()
    node.ask(f"{STATUS} getpeerinfo getnodeaddresses ping getallowedpeers getlinks listbanned")
    bans(node, third)
    links(node, second)

    node.call("savesnapshot", "empty")
    # All nodes get the same blocks, so that they have nothing to download.
    funds = coins.fund(node)
    coins.fund(second)
    coins.fund(third)
    peers(session, node, second, third)
    node.attempt("restoresnapshot", "empty")
    orphans(node, second, funds[0])
    disconnections(node, second, third)
    allowed_peers(node, second, third)


def peer_id(node: Client) -> str:
    return str(node.peek("getnodeinfo")["peerid"])


def p2p_address(node: Client) -> str:
    return str(node.peek("getnodeinfo")["p2p"])


def multiaddress(node: Client) -> str:
    return f"/ip4/127.0.0.1/tcp/{port_of(p2p_address(node))}/p2p/{peer_id(node)}"


def wait_for_peers(node: Client, count: int) -> None:
    def is_settled() -> bool:
        listed = node.peek("getpeerinfo")
        are_measured = all("pingtime" in peer and peer["subver"] for peer in listed)
        return len(listed) == node.peek("getconnectioncount") == count and are_measured

    wait_for(f"{node.node.name} to have {count} peers", is_settled)


def peers(session: Session, node: Client, second: Client, third: Client) -> None:
    address = p2p_address(second)
    node.each(
        "addnode",
        [address, "add"],
        [address, "add", True],
        [address, "x"],
        ["/x", "add"],
        ["/x", "onetry"],
    )
    wait_for_peers(node, 1)
    wait_for_peers(second, 1)
    source_port = port_of(second.peek("getpeerinfo")[0]["addr"])
    session.placeholders.add_port(source_port, "source port")
    node.ask(f"{STATUS} getpeerinfo")
    second.ask(f"{STATUS} getpeerinfo")
    node.each("getaddednodeinfo", [address], [p2p_address(third)])
    wait_for("an address", lambda: node.peek("getnodeaddresses"))
    node.each("getnodeaddresses", [], [0], [5, "ipv4"], [None, "ipv6"], [-1], [1, "onion"])
    node.attempt("setban", peer_id(second), "add")


def orphans(node: Client, second: Client, coin: Coin) -> None:
    parent = coins.spend(node, coin, 0)
    child = coins.spend(node, parent.change)
    # The fee delta makes the node reject the parent.
    node.call("prioritisetransaction", parent.txid, 0, -1_000_000)
    second.call("sendrawtransaction", parent.hex)
    second.call("sendrawtransaction", child.hex)
    wait_for("an orphan", lambda: node.peek("getorphantxs"))
    node.each("getorphantxs", [], [0], [1], [2])


def disconnections(node: Client, second: Client, third: Client) -> None:
    address = p2p_address(second)
    node.each("addnode", [address, "remove"], [address, "remove"])
    node.each("disconnectnode", [], [address, 0], ["", 99], [peer_id(third)])
    node.each("setnetworkactive", [False])
    wait_for_peers(node, 0)
    wait_for("a condition", lambda: node.peek("getblockchaininfo")["conditions"])
    node.ask(f"{STATUS} getblockchaininfo")
    second.call("setnetworkactive", False)

    node.call("setnetworkactive", True)
    node.call("addnode", multiaddress(third), "onetry")
    wait_for_peers(node, 1)
    # The default count shows only with two addresses, of which the node picks one at random.
    wait_for("two addresses", lambda: len(node.peek("getnodeaddresses", 0)) == 2)
    node.call_until("getnodeaddresses", lambda sample: sample[0]["peerid"] == peer_id(third))
    node.call("disconnectnode", peer_id(third))


def bans(node: Client, other: Client) -> None:
    # These addresses are reserved for documentation (RFC 5737, RFC 3849), and are never dialed.
    node.each(
        "setban",
        ["192.0.2.1", "add"],
        ["192.0.2.1", "add"],
        ["192.0.2.2", "add", 0],
        ["198.51.100.0/24", "add", 600, False],
        ["203.0.113.0/255.255.255.0", "add", MOCK_TIME + 900, True],
        ["2001:db8::/32", "add", None, None],
        [peer_id(other), "add", 60],
        ["192.0.2.3", "add", 5, True],
        ["192.0.2.3", "add", -1],
        ["192.0.2.3", "remove"],
        ["192.0.2.2", "remove"],
        ["192.0.2.3", "x"],
        ["x", "add"],
    )
    node.ask("listbanned clearbanned listbanned")


def links(node: Client, other: Client) -> None:
    shaped = [
        {"peer": "*", "latency": 2},
        {"peer": peer_id(other), "latency": 1.5, "jitter": 0.25, "bandwidth": 1e9},
    ]
    node.each("setlinks", [shaped], [shaped, 7], [shaped, -1])
    node.call("getlinks")
    for link in [
        1,
        {"peer": "x"},
        {"peer": "*", "x": 1},
        {"peer": "*", "latency": -1},
        {"peer": "*", "jitter": "x"},
    ]:
        node.attempt("setlinks", [link])
    node.call("setlinks", [])


def allowed_peers(node: Client, second: Client, third: Client) -> None:
    node.each("leaseallowedpeers", [1000], [-1])
    for allowed in [[], [[1]], [["x"]], [[]], [[peer_id(second), multiaddress(third)]], [None]]:
        node.each("setallowedpeers", allowed)
        node.call("getallowedpeers")
        node.call("leaseallowedpeers", 1000)
