"""The walk's steps that take an order out of the chain, and retry it before and after it returns."""

import re
from contextlib import closing
from dataclasses import replace

from ledger import COIN, NOBODY, Chain
from network import Network
from nodes import Failure, Node, Wallet, wait_for
from payment import Payment
from shop import Shop

LONG_FORK = 1_100
FIXED = '[retarget]\nrule = "fixed"\n\n'


def retry(order: Payment, txid: str, *, must_succeed: bool | None) -> str:
    """Repeats an order, which must not pay again. Returns the error, if any.

    If `must_succeed` is None, both the first receipt and an error are right.
    """
    again = replace(order, flags=[flag for flag in order.flags if not flag.startswith("--wait")])
    again.begin()
    again.finish()
    has_succeeded = bool(again.result.get("success"))
    if again.txid not in ("", txid) or must_succeed not in (None, has_succeeded):
        raise Failure(f"the retry of {txid} has the wrong result: {again} {again.result}")
    return f"{again.outcome} {again.result}"


def check_arrived_once(network: Network, order: Payment, txid: str) -> None:
    retry(order, txid, must_succeed=True)
    network.mine(order.node)
    arrivals = Chain(network.ledger, order.node.tip()).arrivals[NOBODY, order.amount]
    if arrivals != 1:
        raise Failure(f"an order has arrived {arrivals} times: {order}")


class Rollbacks:
    def __init__(self, shop: Shop) -> None:
        self.shop, self.network = shop, shop.network

    def reset(self, _: Node) -> None:
        node = self.shop.unite()
        self.roll_back(node, "reset", "--yes")

    def restore_snapshot(self, _: Node) -> None:
        node, name = self.shop.unite(), f"before-{self.shop.orders}"
        node.run("snapshot", "save", name)
        node.has_restored = True
        self.roll_back(node, "snapshot", "restore", name)

    def roll_back(self, node: Node, *command: str) -> None:
        """Confirms an order, runs `command` without a node, and lets the peers undo it."""
        order, txid, _address = self.shop.order(node)
        self.network.mine(node, self.shop.random.randint(1, 9))
        order.finish()
        height = node.header()["height"]
        self.network.stop(node)
        node.run(*command)
        # The node has lost its evidence about the other branches.
        node.has_moved = True
        if "new ID" in retry(order, txid, must_succeed=False):
            raise Failure(f"after {command}, a retry advises paying {txid} again")
        self.network.start(node)
        node.rpc("setlinks", [{"peer": "*", "latency": 100}])
        self.network.allow(self.network.running())
        wait_for("the headers", lambda: node.rpc("getblockchaininfo")["headers"] == height)
        retry(order, txid, must_succeed=True)
        node.rpc("setlinks", [])
        self.network.link()
        check_arrived_once(self.network, order, txid)

    def long_fork(self, _: Node) -> None:
        """An order loses its coins, which come from the oldest reward of a long branch, for a while.

        So many blocks need a fixed difficulty, and therefore a network of their own.
        """
        with closing(self.network.separate("long-fork")) as network:
            node, rival = (network.add(Wallet(name), side) for side, name in enumerate("ab"))
            for each in [node, rival]:
                spec = each.path / "network.toml"
                spec.write_text(re.sub(r"(?s)\[retarget].*?\n\n", FIXED, spec.read_text()))
                network.start(each)
            shop = node.json("--wallet=shop", "create-wallet")["address"]
            network.ledger.owners[shop] = "shop"
            node.new_address()
            network.mine(node, LONG_FORK, node.wallet.addresses[0])
            node.run("send", f"--to={shop}", "--amount=10")
            network.mine(node)
            order = Payment(node, NOBODY, COIN, flags=["--wallet=shop", "--id=1", "--wait=6"])
            order.begin()
            wait_for("the order", lambda: node.rpc("getrawmempool"))
            [txid] = node.rpc("getrawmempool")
            network.mine(node)
            retry(order, txid, must_succeed=True)
            network.mine(rival, LONG_FORK + 10)
            network.link({rival: 0})
            order.finish()
            if order.result.get("state") != "lost":
                raise Failure(f"an order on a losing branch is not lost: {order.result}")
            retry(order, txid, must_succeed=False)
            node.rpc("invalidateblock", node.rpc("getblockhash", 1))
            network.mine(node, 20)
            check_arrived_once(network, order, txid)
