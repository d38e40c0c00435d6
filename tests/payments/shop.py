"""The walk's steps with a named wallet. Each ends with a chain on which all nodes agree."""

import random
import signal

from ledger import COIN, NOBODY, Chain
from network import Network
from nodes import Failure, Node, parse, wait_for
from payment import Payment


class Shop:
    def __init__(self, network: Network, choices: random.Random) -> None:
        self.network, self.random, self.orders = network, choices, 0

    def unite(self) -> Node:
        """Links all nodes, and returns one whose wallets have no passphrase."""
        self.network.link(dict.fromkeys(self.network.sides, 0))
        node = self.random.choice([it for it in self.network.sides if not it.wallet.passphrase])
        self.network.mine(node)
        return node

    def order(self, node: Node) -> tuple[Payment, str, str]:
        """Starts `send --wait` in a new wallet. Also returns the txid and the wallet's address."""
        self.orders += 1
        wallet = f"--wallet=shop-{self.orders}"
        address = node.json(wallet, "create-wallet")["address"]
        self.network.ledger.owners[address] = wallet
        self.network.mine(node, 1, address)
        payment = Payment(node, NOBODY, COIN + self.orders, flags=[wallet, "--id=1", "--wait"])
        payment.begin()
        assert payment.process.stderr
        return payment, parse(payment.process.stderr.readline())["txid"], address

    def check(self, payment: Payment, *, is_paid: bool) -> None:
        """The wait, and then its repeat, succeed only if the recipient is paid."""
        chain = Chain(self.network.ledger, payment.node.tip())
        for is_repeat in [False, True]:
            if is_repeat:
                payment.begin()
            payment.finish()
            found = payment.result.get("success"), chain.arrivals[NOBODY, payment.amount]
            if found != (is_paid, int(is_paid)):
                raise Failure(f"the success and the arrivals are {found}: {payment}")

    def bump_fee(self, _: Node) -> None:
        node = self.unite()
        payment, txid, _address = self.order(node)
        for _bump in range(self.random.randint(1, 3)):
            txid = node.json(payment.flags[0], "rpc", "bumpfee", txid)["txid"]
        self.network.mine(node)
        self.check(payment, is_paid=True)

    def redirect(self, _: Node) -> None:
        """A replacement takes a payment back, unless a node behind a cut confirms the original."""
        node = self.unite()
        payment, txid, address = self.order(node)
        miner = self.random.choice(list(self.network.sides))
        wait_for("the payment's relay", lambda: txid in miner.rpc("getrawmempool"))
        self.network.isolate(node)
        node.run(payment.flags[0], "rpc", "bumpfee", txid, f'{{"outputs": [{{"{address}": 1}}]}}')
        self.network.mine(miner)
        self.network.link({node: 0})
        self.check(payment, is_paid=miner is not node)

    def lose_after_restart(self, _: Node) -> None:
        node = self.unite()
        rival = next(it for it in self.network.sides if it is not node)
        self.network.isolate(node)
        payment, txid, _address = self.order(node)
        self.network.stop(node, self.random.choice([signal.SIGTERM, signal.SIGKILL]))
        self.network.start(node)
        self.network.mine(rival, 2)
        self.network.link({node: 0})

        def is_logged() -> bool:
            lines = (node.path / "node.log").read_text().splitlines()
            return any(txid in line and "is lost, because" in line for line in lines)

        wait_for("the log to report the loss", is_logged)
        self.check(payment, is_paid=False)
