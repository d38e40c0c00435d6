"""The first phase of a walk: no ID pays twice, whatever happens to the chain or the wallet's files.

One wallet moves between two nodes. Either they are peers, or they never meet and exchange blocks
as files. Each step pays new orders, and ends with retries on a chain that has the payments. In some
steps, a third node has an outdated copy of the wallet, joins as a peer, and retries the orders.
"""

import itertools
import random
import shutil
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

from ledger import COIN, Chain
from network import Network
from nodes import EASED, REGTEST, Failure, Node, Wallet, wait_for
from payment import Payment
from rollbacks import retry
from steps import Walk

WALLET_SUFFIXES = ["", ".sent", ".history"]
FORGET_IDS = "--forget-ids"
# The number of blocks after which a new chain has a reward to spend.
BLOCKS_TO_SPEND = {EASED: 2, REGTEST: 101}
# The steps in which a third node has an outdated copy of the wallet.
VISITS = ["visit_with_old_backup", "visit_with_phrase", "visit_with_old_directory"]


def run(walk: Walk, seed: int, extra_steps: int) -> None:
    choices = random.Random(seed)
    visits = itertools.cycle(VISITS)
    for chain, has_peer in itertools.product([REGTEST, EASED], [True, False]):
        name = f"ids-{chain}-{'peers' if has_peer else 'alone'}"
        walk.log.append(name)
        with closing(walk.network.separate(name, chain)) as network:
            # A visit retries every order, so a short walk has only one in each network.
            chosen = VISITS if extra_steps else [next(visits)]
            IdWalk(walk, network, choices, has_peer=has_peer).run(extra_steps, chosen)


class IdWalk:
    def __init__(
        self, walk: Walk, network: Network, choices: random.Random, *, has_peer: bool
    ) -> None:
        self.walk, self.network, self.random, self.has_peer = walk, network, choices, has_peer
        # The wallet is in use on `node`. Its earlier copies stay on both nodes, and may be loaded.
        self.node, self.other = network.add(Wallet("a")), network.add(Wallet("b"), 1)
        self.names = (f"shop-{number}" for number in itertools.count(1))
        self.name = next(self.names)
        self.orders: list[Payment] = []
        self.earlier_orders = 0
        # `check` reports these after any double payment, which may be their cause or their effect.
        self.errors: list[str] = []

    def run(self, extra_steps: int, visits: list[str]) -> None:
        """Takes each kind of step once, and then random steps."""
        self.address = self.node.json(f"--wallet={self.name}", "create-wallet")["address"]
        for node in self.network.sides:
            self.network.start(node)
        # With the extra blocks, this chain outweighs the one that follows a reset.
        self.fund(extra_blocks=20)
        self.reconnect()
        kinds: list[Callable[[], None]] = [
            self.restore_snapshot, self.reset, self.restore_backup, self.restore_old_backup,
            self.move_backup, self.move_files, self.move_to_old_journal, self.move_over_loaded,
        ]  # fmt: skip
        kinds += [getattr(self, name) for name in visits]
        # A snapshot comes first, because the wallet then has the coins to pay twice in one chain.
        first, *rest = kinds
        steps = [first, *self.random.sample(rest, len(rest))]
        for step in steps + self.random.choices(kinds, k=extra_steps):
            self.take(step)
            self.retry(self.sample())
            self.check()
        self.retry(self.orders)
        self.check()
        self.take(self.forget)

    def take(self, step: Callable[[], None]) -> None:
        self.walk.log.append(f"{step.__name__} {self.node} {self.name}")
        self.walk.steps[f"ids.{step.__name__}"] += 1
        self.earlier_orders = len(self.orders)
        step()

    def fund(self, extra_blocks: int = 0) -> None:
        blocks = BLOCKS_TO_SPEND[self.network.chain] + extra_blocks
        self.network.mine(self.node, blocks, self.address)

    def reconnect(self) -> None:
        if self.has_peer:
            self.network.link(dict.fromkeys(self.network.sides, 0))

    @contextmanager
    def stopped(self, probability: float = 1) -> Iterator[None]:
        is_stopped = self.random.random() < probability
        if is_stopped:
            self.walk.log.append(f"  {self.node} stops")
            self.network.stop(self.node)
        yield
        if is_stopped:
            self.walk.log.append(f"  {self.node} starts")
            self.network.start(self.node)
            self.network.link()

    def request(self, amount: int) -> Payment:
        flags = [f"--wallet={self.name}", f"--id=order-{amount}"]
        return Payment(self.node, self.network.nobody, amount, flags=flags)

    def pay(self, amount: int = 0) -> Payment:
        """Makes a new payment. Each order has its own amount, by which the ledger finds it."""
        order = self.request(amount or COIN + len(self.orders))
        order.begin()
        order.finish()
        self.walk.log.append(f"  {order}")
        if not order.result.get("success"):
            raise Failure(f"an unused ID does not pay: {order} {order.result}")
        self.orders.append(order)
        return order

    def pay_and_confirm(self, count: int = 0) -> list[Payment]:
        with self.stopped(0.25):
            orders = [self.pay() for _ in range(count or self.random.randint(2, 3))]
        # The wallet's copies on the peer record the payments that they see in its mempool.
        pending, group = set(self.node.rpc("getrawmempool")), self.network.group(self.node)
        wait_for("the relay", lambda: all(pending <= set(it.rpc("getrawmempool")) for it in group))
        self.network.mine(self.node, self.random.randint(3, 5))
        return orders

    def chain(self) -> Chain:
        return Chain(self.network.ledger, self.node.tip())

    def sample(self) -> list[Payment]:
        """The orders of this step, and some earlier ones."""
        earlier, latest = self.orders[: self.earlier_orders], self.orders[self.earlier_orders :]
        return self.random.sample(earlier, min(3, len(earlier))) + latest

    def retry(self, orders: list[Payment]) -> None:
        """A retry prints the first receipt if the chain has the payment, and otherwise fails."""
        confirmed = self.chain().heights
        with self.stopped(0.25):
            for order in orders:
                is_confirmed = order.txid in confirmed
                kind = "confirmed" if is_confirmed else "removed"
                self.walk.outcomes[f"retries of a {kind} order"] += 1
                self.retry_order(order, must_succeed=is_confirmed)
        # This confirms whatever a retry has paid.
        self.network.mine(self.node)

    def retry_order(self, order: Payment, *, must_succeed: bool | None) -> None:
        try:
            said = retry(self.request(order.amount), order.txid, must_succeed=must_succeed)
            if must_succeed is False and FORGET_IDS not in said:
                self.errors.append(f"the error of a retry lacks {FORGET_IDS}: {said}")
        except Failure as error:
            self.errors.append(str(error))

    def check(self) -> None:
        """Each order has at most one transaction, in the active chain and on all other branches."""
        chain, ledger = self.chain(), self.network.ledger
        in_chain, on_branches = [], []
        for order in self.orders:
            output = order.address, order.amount
            txids = {txid for txid, it in ledger.transactions.items() if output in it.outputs}
            if len(confirmed := txids & chain.heights.keys()) > 1:
                in_chain.append(f"an ID has paid twice in one chain: {order}: {confirmed}")
            elif txids - {order.txid}:
                on_branches.append(f"an ID has paid again on some branch: {order}: {txids}")
        if errors := in_chain + on_branches + self.errors:
            raise Failure("\n".join(errors))

    def new_file(self) -> Path:
        return self.network.new_path(Wallet("file"))

    def export_blocks(self) -> Path:
        path = self.new_file()
        self.node.run("export-blocks", str(path))
        return path

    def import_blocks(self, path: Path) -> None:
        with self.stopped():
            self.node.run("import-blocks", str(path))

    def reset_chain(self, *flags: str) -> None:
        with self.stopped():
            result = self.node.json("reset", "--yes", *flags)
        if result["ids_kept"] == (FORGET_IDS in flags):
            self.errors.append(f"reset with the flags {flags} reports {result}")
        # Without coins, a retry would fail even if its ID were forgotten.
        self.fund()

    def save_snapshot(self) -> Callable[..., None]:
        """Returns a function that restores the snapshot with the given flags."""
        name = f"before-{len(self.orders)}"
        self.node.run("snapshot", "save", name)

        def restore(*flags: str) -> None:
            with self.stopped(0.5):
                self.node.run("snapshot", "restore", name, *flags)

        return restore

    def reset(self) -> None:
        self.roll_back(self.reset_chain)

    def restore_snapshot(self) -> None:
        self.roll_back(self.save_snapshot())

    def roll_back(self, remove_payments: Callable[[], None]) -> None:
        """Removes payments from the chain, and lets a peer or an export bring them back."""
        # This order is not retried until its payment has returned.
        spared = self.random.choice(self.pay_and_confirm())
        tip, export = self.node.tip(), self.export_blocks()
        self.network.isolate(self.node)
        if self.random.random() < 0.5:
            # Only this node's mempool has this payment, so it never returns.
            self.pay()
        remove_payments()
        if spared.txid in self.chain().heights:
            raise Failure(f"the chain still has a payment after its removal: {spared}")
        if self.random.random() < 0.3:
            self.restore_as_new_wallet(self.back_up())
        self.retry([order for order in self.sample() if order is not spared])
        if not self.has_peer or self.random.random() < 0.3:
            self.import_blocks(export)
        self.reconnect()
        if self.node.tip() != tip:
            self.errors.append(f"{self.node} has not returned to the block {tip}")

    def wallet_file(self) -> Path:
        return self.node.path / f"wallets/{self.name}.json"

    def load(self) -> None:
        if self.name not in self.node.rpc("listwallets"):
            self.node.run("rpc", "loadwallet", self.name)

    def back_up(self) -> Path:
        path = self.new_file()
        self.load()
        self.node.run(f"--wallet={self.name}", "rpc", "backupwallet", str(path))
        return path

    def restore(self, backup: Path) -> None:
        self.walk.log.append(f"  {self.node} restores {backup.name} as {self.name}")
        self.node.run("rpc", "restorewallet", self.name, str(backup))

    def restore_as_new_wallet(self, backup: Path) -> None:
        self.name = next(self.names)
        self.restore(backup)

    def restore_beside_journal(self, backup: Path) -> None:
        self.load()
        self.node.run("rpc", "unloadwallet", self.name)
        self.wallet_file().rename(self.new_file())
        self.restore(backup)

    def copy_files(self, source: Path) -> None:
        self.wallet_file().parent.mkdir(mode=0o700, exist_ok=True)
        for suffix in WALLET_SUFFIXES:
            shutil.copy(f"{source}{suffix}", f"{self.wallet_file()}{suffix}")

    def restore_backup(self) -> None:
        self.pay_and_confirm()
        self.restore_as_new_wallet(self.back_up())

    def restore_old_backup(self) -> None:
        """Only the surviving journal has the latest IDs."""
        backup = self.back_up()
        self.pay_and_confirm()
        self.restore_beside_journal(backup)

    def change_node(self, orders: int = 0) -> Path:
        """Pays orders, and takes the chain to the other node. Returns a backup with all IDs."""
        self.pay_and_confirm(orders)
        backup, export = self.back_up(), self.export_blocks()
        self.node, self.other = self.other, self.node
        if not self.has_peer:
            self.import_blocks(export)
        return backup

    def move_backup(self) -> None:
        self.restore_as_new_wallet(self.change_node())

    def move_files(self) -> None:
        """Copies the wallet's own files, instead of a backup."""
        source = self.wallet_file()
        self.change_node()
        self.other.run("rpc", "unloadwallet", self.name)
        self.name = next(self.names)
        self.copy_files(source)

    def move_there_and_back(self) -> Path:
        """Returns a backup with an ID that the wallet's files on this node lack."""
        name = self.name
        self.move_backup()
        # A journal that is only a little longer than the old one can pass for its continuation.
        backup = self.change_node(orders=1)
        self.name = name
        return backup

    def move_to_old_journal(self) -> None:
        self.restore_beside_journal(self.move_there_and_back())

    def move_over_loaded(self) -> None:
        """Until the node restarts, a retry may fail instead of printing the first receipt."""
        backup = self.move_there_and_back()
        self.load()
        self.copy_files(backup)
        for order in self.sample():
            self.retry_order(order, must_succeed=None)
        self.network.mine(self.node)
        with self.stopped():
            pass

    def visit_with_old_backup(self) -> None:
        backup, visitor = self.back_up(), self.network.create(Wallet("visitor"))
        self.network.start(visitor)
        visitor.run("rpc", "restorewallet", self.name, str(backup))
        self.visit(visitor)

    def visit_with_phrase(self) -> None:
        phrase = self.node.run(f"--wallet={self.name}", "wallet", "phrase")
        visitor = self.network.create(Wallet("visitor"))
        visitor.run(f"--wallet={self.name}", "restore-wallet", stdin=phrase)
        self.network.start(visitor)
        self.visit(visitor)

    def visit_with_old_directory(self) -> None:
        """Restores the whole data directory, as a Compose network is restored."""
        visitor = self.network.create(Wallet("visitor"))
        with self.stopped():
            shutil.copytree(self.node.path, visitor.path, dirs_exist_ok=True)
        (visitor.path / self.network.chain / "node.key").unlink()
        self.network.start(visitor)
        self.visit(visitor)

    def visit(self, visitor: Node) -> None:
        """Pays orders that the visitor's journal lacks, and retries all there once it has synced."""
        self.pay_and_confirm()
        confirmed = self.chain().heights
        # No copy can know of an order that a reset or a restore has removed from every node.
        known = [(order, order.txid) for order in self.orders if order.txid in confirmed]
        known.append(self.pay_and_bump())
        pending = self.pay()
        known.append((pending, pending.txid))
        self.network.link({visitor: self.network.sides[self.node]})
        for order, txid in reversed(known):
            self.walk.outcomes["retries by an outdated copy"] += 1
            retry(replace(self.request(order.amount), node=visitor), txid, must_succeed=True)
        self.network.stop(visitor)
        del self.network.sides[visitor]
        self.network.link()
        self.network.mine(self.node)

    def pay_and_bump(self) -> tuple[Payment, str]:
        """Returns an order and its fee bump. `check` expects the first version, so it skips this."""
        self.pay(2 * COIN + len(self.orders))
        order = self.orders.pop()
        bump = self.node.json(f"--wallet={self.name}", "rpc", "bumpfee", order.txid)
        if self.random.random() < 0.5:
            self.network.mine(self.node)
        return order, bump["txid"]

    def forget(self) -> None:
        """A forgotten ID pays again, so the removed payments must never return."""
        self.network.isolate(self.node)
        kept = self.pay_and_confirm()
        restore = self.save_snapshot()
        later = self.pay_and_confirm()
        restore(FORGET_IDS)
        self.retry(kept)
        self.pay_again(later)
        self.reset_chain(FORGET_IDS)
        self.pay_again(kept + later)
        if self.errors:
            raise Failure("\n".join(self.errors))

    def pay_again(self, forgotten: list[Payment]) -> None:
        orders = [self.pay(order.amount) for order in forgotten]
        self.network.mine(self.node)
        if missing := {order.txid for order in orders} - self.chain().heights.keys():
            raise Failure(f"payments with forgotten IDs do not confirm: {missing}")
        self.retry(orders)
