"""The steps of the random walk."""

import math
import random
import shutil
import signal
import time
from collections import Counter
from collections.abc import Callable

import checks
from follower import Follower
from ledger import COIN, NOBODY, Chain, Coin
from network import Network
from nodes import TIMEOUT, Failure, Node, Wallet, pause, wait_for
from payment import Payment
from rollbacks import Rollbacks
from shop import Shop

WALLET_FILES = ["wallet.json", "wallet.json.sent", "wallet.json.history"]
# A node counts as synced while it is at most this many blocks behind.
SYNC_TOLERANCE = 6


class Walk:
    def __init__(self, network: Network, seed: int) -> None:
        self.random, self.network = random.Random(seed), network
        self.ledger = self.network.ledger
        self.has_deep_coins = seed % 2 == 0
        self.log: list[str] = []
        self.outcomes: Counter[str] = Counter()
        self.steps: Counter[str] = Counter()
        self.amounts: set[int] = set()
        self.nodes: list[Node] = []
        # A fourth node, which has the recovery phrase of another one.
        self.twin: Node | None = None
        # The payments, and the sender of each transaction, since the last healing.
        self.payments: list[Payment] = []
        self.senders: dict[str, Node] = {}
        self.followers: dict[Node, Follower] = {}
        # The followers have their own generator, because their number of choices depends on timing.
        self.follower_choices = random.Random(seed)

    def run(self, payments: int) -> None:
        """Takes each kind of step once, then random steps until enough payments are reported.

        After a healing, it takes a few more steps, whose faults remain for the last phase.
        """
        shop = Shop(self.network, self.random)
        rollbacks = Rollbacks(shop)
        weights: dict[Callable[[Node], None], int] = {
            self.fork: 6, self.lose_all_coins: 3, self.lower_height: 1, self.mine: 50, self.cut: 10,
            self.pay_in_turn: 10, self.pay_at_once: 60, self.pay_from_address: 5, self.merge: 2,
            self.leave_tiny_change: 4, self.pay_alone: 4, self.pay_stopped: 1, self.pay_syncing: 1,
            self.pay_on_two_machines: 2, self.interrupt: 1, self.interrupt_stopped: 1, self.kill: 2,
            self.move_wallet: 1, self.restore_phrase: 1, self.pay_a_fee: 10, self.retry: 3,
            shop.bump_fee: 1, shop.redirect: 1, shop.lose_after_restart: 1,
            rollbacks.reset: 1, rollbacks.restore_snapshot: 1, rollbacks.long_fork: 1,
        }  # fmt: skip
        self.set_up()
        # The fork comes first, while every wallet has old rewards to spare.
        first, *rest = weights
        steps = [first, *self.random.sample(rest, len(rest))] if payments else []
        steps += self.random.choices(list(weights), list(weights.values()), k=payments)
        for number, step in enumerate(steps):
            if number >= len(weights) and self.outcomes["reported"] >= payments:
                break
            self.take(step)
            if len(self.payments) > 250:
                self.heal()
        if steps:
            self.heal()
        if self.outcomes["reported"] < payments:
            raise Failure(f"only {self.outcomes['reported']} payments were reported")
        faults: list[Callable[[Node], None]] = [self.cut, self.mine, self.pay_alone, self.kill]
        for step in self.random.choices(faults, k=self.random.randrange(6)):
            self.take(step)

    def take(self, step: Callable[[Node], None]) -> None:
        node = self.choose()
        self.log.append(f"{step.__name__} {node}")
        self.steps[step.__name__] += 1
        for each in self.nodes:
            self.follower(each).step()
        step(node)
        if step not in (self.mine, self.pay_at_once):
            self.check_states()

    def follower(self, node: Node) -> Follower:
        if node not in self.followers:
            self.followers[node] = Follower(node, self.follower_choices)
        return self.followers[node]

    def check_followers(self) -> None:
        for follower in map(self.follower, self.nodes):
            follower.check()
            self.outcomes["states of followers"] += len(follower.states)
            self.outcomes["starts of followers"] += follower.resumes
            follower.resumes = 0

    def check_states(self) -> None:
        tips = {node: node.tip() for node in self.network.running()}
        chains = {tip: Chain(self.ledger, tip) for tip in set(tips.values())}
        for node, tip in tips.items():
            self.outcomes["checks of a reported loss"] += checks.check_states(chains[tip], node)

    def set_up(self) -> None:
        for wallet in [Wallet("alice"), Wallet("bob"), Wallet("carol", "a passphrase")]:
            node = self.network.add(wallet)
            node.new_address()
            node.new_address()
            self.ledger.owners |= dict.fromkeys(wallet.addresses, wallet.name)
            self.nodes.append(node)
            self.network.start(node)
        self.phrases = {it.wallet.name: it.run("wallet", "phrase") for it in self.nodes}
        self.network.link()
        for address in [address for node in self.nodes for address in node.wallet.addresses]:
            self.network.mine(self.nodes[0], 3, address)
        if self.has_deep_coins:
            self.network.mine(self.nodes[0], checks.SETTLED_DEPTH)
        self.healed = self.chain(self.nodes[0])

    def chain(self, node: Node) -> Chain:
        return Chain(self.ledger, node.tip())

    def choose(self, besides: Node | None = None) -> Node:
        """Favours the wallets without a passphrase, because unlocking is slow by design."""
        nodes = [node for node in self.nodes if not besides or node.wallet is not besides.wallet]
        return self.random.choices(nodes, [1 if it.wallet.passphrase else 6 for it in nodes])[0]

    def payment(self, node: Node, amount: int = 0, source: str | None = None) -> Payment:
        """Plans a payment. Its amount is unique, so that the ledger can count its arrivals."""
        most = self.random.choices([COIN, 10 * COIN, 60 * COIN, 400 * COIN], [20, 20, 5, 1])[0]
        amount = amount or self.random.randrange(most // 100, most)
        while amount in self.amounts:
            amount -= 1
        self.amounts.add(amount)
        address = self.random.choice(self.choose(besides=node).wallet.addresses)
        mempool = self.ledger.read_mempool(node) if node.process else set()
        return Payment(node, address, amount, source, node.tip(), mempool)

    def available_coins(self, node: Node) -> list[Coin]:
        payment = self.payment(node)
        payment.others = set(self.senders)
        return checks.available_coins(payment, self.chain(node), self.senders)

    def send(self, *payments: Payment, interrupt_after: float | None = None) -> None:
        for payment in payments:
            payment.begin()
        if interrupt_after is not None:
            pause(interrupt_after)
            payments[0].interrupt()
        for payment in payments:
            payment.finish()
            self.log.append(f"  {payment}")
            self.outcomes["interrupted"] += payment.is_interrupted
            if payment.txid:
                self.outcomes["reported"] += 1
                self.record(payment.node, payment.txid)
            elif not payment.is_interrupted:
                self.outcomes["refused"] += 1
        for payment in payments:
            payment.others = set(self.senders)
        self.payments += payments

    def record(self, node: Node, txid: str) -> None:
        self.senders[txid] = node
        if node.process and txid not in self.ledger.transactions:
            self.ledger.add(node.rpc("gettransaction", txid, True, True)["decoded"])

    def start(self, node: Node) -> None:
        self.network.start(node)
        for txid in [txid for txid, sender in self.senders.items() if sender is node]:
            self.record(node, txid)
        self.network.link()

    def restore(self, original: Node) -> Node:
        """Restores the recovery phrase in a new data directory, on the same side of any cut."""
        node = self.network.add(original.wallet, self.network.sides[original])
        node.run("restore-wallet", stdin=self.phrases[node.wallet.name])
        return node

    def remove(self, node: Node) -> None:
        if node in self.followers:
            self.followers.pop(node).stop()
        self.network.stop(node, signal.SIGKILL)
        del self.network.sides[node]
        shutil.rmtree(node.path)

    def pay_in_turn(self, node: Node) -> None:
        for _ in range(1 if node.wallet.passphrase else self.random.randint(1, 4)):
            self.send(self.payment(node))

    def pay_at_once(self, node: Node) -> None:
        count = 2 if node.wallet.passphrase else self.random.randint(2, 16)
        self.send(*(self.payment(payer) for payer in [node] * count + [self.choose()]))

    def pay_a_fee(self, node: Node) -> None:
        self.pay_in_turn(node)
        # A fee would replace a payment that the wallet's other copy has made with the same coins.
        if self.twin and self.twin.wallet is node.wallet:
            return
        payment = self.payment(node)
        payment.fee_rate = self.random.randint(1, 10)
        self.send(payment)
        if payment.txid:
            has_peers = len(self.network.group(node)) > 1
            is_deep = checks.check_price(self.chain(node), payment, has_peers=has_peers)
            self.outcomes["priced with deep coins" if is_deep else "priced without"] += 1

    def retry(self, node: Node) -> None:
        """Kills the command or the node at a random moment, and repeats the command with its ID."""
        timed, start = self.payment(node), time.monotonic()
        self.send(timed)
        duration, payment = time.monotonic() - start, self.payment(node)
        payment.flags = [f"--id={payment.amount}"]
        victim = self.random.choice(["command", "node"])
        payment.begin()
        pause(self.random.uniform(0, duration))
        if victim == "command":
            payment.process.kill()
        else:
            node.stop(signal.SIGKILL)
            self.network.allow(self.network.running())
        payment.abandon()
        if victim == "node":
            payment.mempool = set()
            self.start(node)
        self.send(payment)

    def pay_from_address(self, node: Node) -> None:
        self.send(self.payment(node, source=self.random.choice(node.wallet.addresses)))

    def leave_tiny_change(self, node: Node) -> None:
        """Pays a little less than the oldest coins are worth."""
        coins = self.available_coins(node)
        oldest = min((coin.origin for coin in coins if coin.value > COIN), default=0)
        amount = sum(coin.value for coin in coins if coin.origin <= oldest)
        self.send(self.payment(node, max(0, amount - self.random.randint(1, 545))))

    def pay_alone(self, node: Node) -> None:
        self.network.isolate(node)
        self.pay_in_turn(node)

    def pay_stopped(self, node: Node) -> None:
        self.network.stop(node)
        self.pay_in_turn(node)
        self.network.mine(self.choose(besides=node), self.random.randint(1, 4))
        self.start(node)

    def pay_syncing(self, node: Node) -> None:
        """A restored wallet pays as soon as its node has the headers of the chain."""
        if self.twin:
            self.heal()
        # With these blocks, the wallet has the same coins at every tip that counts as synced.
        for _ in range(SYNC_TOLERANCE + 1):
            node.rpc("generateblock", NOBODY, [])
        self.network.sync(node)
        twin = self.twin = self.restore(node)
        self.network.start(twin)
        twin.rpc("setlinks", [{"peer": "*", "latency": 100}])
        payment, height = self.payment(twin), node.header()["height"]
        payment.tip = node.tip()
        self.network.allow(self.network.running())
        wait_for("the headers", lambda: twin.rpc("getblockchaininfo")["headers"] == height)
        self.send(payment)
        twin.rpc("setlinks", [])
        self.network.link()

    def pay_on_two_machines(self, node: Node) -> None:
        if not self.twin:
            self.twin = self.restore(node)
            self.start(self.twin)
        pair = [it for it in self.network.sides if it.wallet is self.twin.wallet]
        self.send(*map(self.payment, pair))

    def interrupt_sends(self, node: Node) -> None:
        """Times one payment, and interrupts two more at random moments of that time."""
        payment, start = self.payment(node), time.monotonic()
        self.send(payment)
        duration = time.monotonic() - start
        for _ in range(2):
            self.send(self.payment(node), interrupt_after=self.random.uniform(0, duration))

    def interrupt(self, node: Node) -> None:
        self.interrupt_sends(node)
        self.interrupt_sends(self.nodes[0 if node.wallet.passphrase else -1])

    def interrupt_stopped(self, node: Node) -> None:
        self.network.stop(node)
        self.interrupt_sends(node)
        self.start(node)

    def merge(self, node: Node) -> None:
        if self.random.random() < 0.3:
            self.network.stop(node)
        limit = f"--up-to={self.random.choice([1, 10, 100])}"
        try:
            txids = node.json("wallet", "consolidate", limit)["txids"]
        except Failure as error:
            # The payment of the wallet's other copy may arrive while this one signs.
            has_twin = self.twin and self.twin.wallet is node.wallet
            if not (has_twin and "has just spent the same coins" in str(error)):
                raise
            history = node.json("wallet", "history", "--count=1000000")["payments"]
            new = (it for it in history if it["txid"] not in self.ledger.transactions)
            txids = [it["txid"] for it in new if it["direction"] == "internal"]
        for txid in txids:
            self.log.append(f"  {node} merges coins ({txid})")
            self.record(node, txid)
        if not node.process:
            self.start(node)

    def mine(self, node: Node) -> None:
        self.network.mine(node, 1, self.random.choice(node.wallet.addresses))

    def cut(self, _: Node) -> None:
        self.network.link({node: self.random.randrange(2) for node in self.network.sides})

    def fork(self, node: Node) -> None:
        """A miner pays after finding a block, which then loses."""
        rival = self.choose(besides=node)
        self.network.link({node: self.network.sides[rival]})
        self.network.isolate(node)
        self.mine(node)
        self.send(self.payment(node))
        self.network.mine(rival, 2)
        self.network.link({node: self.network.sides[rival]})
        self.check_losses(self.chain(node))

    def lose_all_coins(self, node: Node) -> None:
        """A payment needs the reward of a block that loses, and that may win after all."""
        rival, witness = self.random.sample([it for it in self.nodes if it is not node], 2)
        self.network.link(dict.fromkeys(self.nodes, 0))
        self.network.isolate(rival)
        self.mine(node)
        self.network.isolate(witness)
        self.send(self.payment(node, sum(coin.value for coin in self.available_coins(node))))
        self.network.mine(rival, 2)
        self.network.link({rival: 0})
        if self.random.random() < 0.5:
            self.pay_in_turn(node)
        # The first such payment stays lost, so that even the shortest walk has a loss.
        if self.steps["lose_all_coins"] > 1 and self.random.random() < 0.7:
            self.network.mine(witness, 3)
        self.network.link({witness: 0})

    def lower_height(self, node: Node) -> None:
        """A node pays on a slow, easy branch, which loses to a shorter one with more work."""
        rival = self.choose(besides=node)
        self.network.link({node: self.network.sides[rival]})
        self.network.isolate(node)
        self.network.mine(rival, 8)
        self.pay_in_turn(node)
        self.network.wait_for_clock(rival.header()["time"] + 3)
        self.network.mine(node, 9, node.wallet.addresses[0])
        self.pay_in_turn(node)
        height = node.header()["height"]
        self.network.link({node: self.network.sides[rival]})
        self.outcomes["reorgs to a lower height"] += node.header()["height"] < height

    def kill(self, node: Node) -> None:
        self.pay_in_turn(node)
        self.network.stop(node, signal.SIGKILL)
        if self.random.random() < 0.5:
            self.send(self.payment(node))
        self.start(node)

    def move_wallet(self, node: Node) -> None:
        """Moves a wallet with a payment that no other node has."""
        self.pay_alone(node)
        chain = self.chain(node)
        self.network.stop(node)
        old = node.path
        node.use_new_directory(self.network.new_path(node.wallet))
        for name in WALLET_FILES:
            shutil.copy(old / name, node.path)
        self.network.sides[node] = self.network.sides[self.choose(besides=node)]
        node.has_moved = True
        # A new node mines before it meets its network.
        self.network.start(node)
        node.rpc("generateblock", NOBODY, [])
        self.ledger.read_blocks(node, node.tip())
        for entry in node.json("wallet", "history", "--count=1000000")["payments"]:
            if entry["state"] == "lost" and entry["txid"] in chain.heights:
                raise Failure(f"the moved wallet of {node} calls a confirmed payment lost: {entry}")
        self.network.link()

    def restore_phrase(self, node: Node) -> None:
        """Continues with a wallet that has only the recovery phrase of this one."""
        self.heal(replace=node)

    def check_losses(self, chain: Chain) -> None:
        for payment in self.payments:
            if payment.txid and chain.lacks_reward(payment.txid):
                checks.check_loss(self.ledger, payment, self.senders)

    def mine_until_no(self, errors: Callable[[Chain], list[str]]) -> Chain:
        """Lets the nodes confirm what they have, without submitting any transaction again."""
        start = time.monotonic()
        while (elapsed := time.monotonic() - start) < TIMEOUT:
            nodes = self.network.running()
            self.network.mine(max(nodes, key=lambda node: len(node.rpc("getrawmempool"))))
            chain = self.chain(nodes[0])
            if not (remaining := errors(chain)):
                return chain
            pause(elapsed / 10)
        raise Failure("\n".join(remaining))

    def undecided(self, chain: Chain) -> list[str]:
        self.check_losses(chain)
        txids = {txid for node in self.network.sides for txid in node.rpc("getrawmempool")}
        # A wallet may have abandoned a transaction while a reorg had erased its coins. It then must
        # call it lost. No reorg can have erased the coins of the last healed chain.
        safe = (txid for txid in self.senders if self.healed.origin(txid) < math.inf)
        txids |= {txid for txid in safe if txid not in chain.heights and not chain.excludes(txid)}
        return [f"{txid} is valid, but does not confirm" for txid in txids]

    def history_errors(self, chain: Chain) -> list[str]:
        for payment in self.payments:
            checks.check_report(chain, payment, self.senders)
        nodes = self.network.sides
        return [error for it in nodes for error in checks.history_errors(chain, it, self.senders)]

    def heal(self, replace: Node | None = None) -> None:
        """Links all nodes, lets every transaction confirm that can, and checks the invariants."""
        self.log.append("heal")
        self.steps["heal"] += 1
        self.network.link(dict.fromkeys(self.network.sides, 0))
        chain = self.mine_until_no(lambda it: self.undecided(it) or self.history_errors(it))
        for txid in self.senders:
            checks.check_conflict(chain, self.healed, txid, self.senders)
        for payment in (payment for payment in self.payments if payment.txid):
            if payment.txid in chain.heights:
                self.outcomes["arrived"] += 1
            elif chain.conflicts(payment.txid) and not chain.lacks_reward(payment.txid):
                self.outcomes["lost by conflict"] += 1
            else:
                checks.check_loss(self.ledger, payment, self.senders)
                self.outcomes["lost without safer coins"] += 1
        for node in self.network.sides:
            checks.check_balance(chain, node)
        self.check_followers()
        if self.twin:
            self.remove(self.twin)
        self.check_stopped_and_restored(chain, replace or self.random.choice(self.nodes), replace)
        self.healed, self.twin, self.payments, self.senders = chain, None, [], {}

    def check_stopped_and_restored(self, chain: Chain, node: Node, replace: Node | None) -> None:
        self.network.stop(node)
        checks.check_balance(chain, node)
        for error in checks.history_errors(chain, node, self.senders):
            raise Failure(f"without a node, {error}")
        restored = self.restore(node)
        self.start(restored)
        checks.check_balance(chain, restored)
        if replace:
            self.nodes[self.nodes.index(node)] = restored
            self.remove(node)
        else:
            self.remove(restored)
            self.start(node)
