"""The last phase of a walk: some nodes must go on, although the other faults are never healed."""

import signal

import bystanders
from ledger import COIN, NOBODY
from nodes import Failure, Node, Wallet, wait_for
from steps import Walk

# What becomes of a node outside the chosen ones. The seed selects the visitor's in turn.
FAULTS = ["absent", "killed", "frozen", "cut off"]
# With this many hashes per second, a miner runs without finding blocks.
IDLE_RATE = 0.001


def views(node: Node) -> dict[str, bool]:
    """Whether each part of the node says that it is behind."""
    status = node.json("status")["node"]
    return {
        "status": status["sync"]["state"] != "synced",
        "/ready": not node.is_ready(),
        "doctor": not node.json("doctor")["facts"].get("sync", "synced").startswith("synced"),
        "miner": not status["mining"]["miner"]["running"],
    }


def is_downloading(node: Node) -> bool:
    return bool(node.rpc("getblockchaininfo")["sync"]["state"] == "downloading")


def blocks_found(node: Node) -> int:
    return int(node.rpc("getmininginfo")["miner"]["blocks_found"])


class LastPhase:
    def __init__(self, walk: Walk, seed: int) -> None:
        self.walk, self.network, self.random = walk, walk.network, walk.random
        self.chosen = self.random.sample(walk.nodes, self.random.choice([1, 2, 2, 3]))
        self.visitor_fault = FAULTS[seed % len(FAULTS)]

    def run(self) -> None:
        self.walk.log.append(f"last phase of {', '.join(map(str, self.chosen))}")
        early = bystanders.start(self.network) if self.network.lan else None
        if self.visitor_fault != "absent":
            self.visit(self.chosen[0])
        for node in [it for it in self.network.sides if it not in self.chosen]:
            self.leave(node, self.random.choice(FAULTS[1:]))
        self.network.sides = dict.fromkeys(self.chosen, 0)
        if early:
            self.open_to_lan(early)
        else:
            self.network.link()
        for node in self.chosen:
            self.extend(node)
        self.pay()
        # This comes first, because a node whose only peer has another time is rightly not ready.
        self.add_new_node()
        for node in self.chosen:
            self.check_synced(node)

    def leave(self, node: Node, fault: str) -> None:
        self.walk.log.append(f"  {node} is {fault}")
        del self.network.sides[node]
        assert node.process
        if fault == "cut off":
            node.rpc("setallowedpeers", [])
        else:
            node.process.send_signal(signal.SIGSTOP if fault == "frozen" else signal.SIGKILL)

    def visit(self, node: Node) -> None:
        """A visitor sends the headers of a much better chain, and leaves before its blocks."""
        visitor = self.network.add(Wallet("visitor"), self.network.sides[node])
        self.walk.start(visitor)
        self.network.isolate(visitor)
        self.network.mine(visitor, self.random.randint(15, 25))
        if self.random.random() < 0.5:
            self.walk.mine(node)
        tip = visitor.tip()
        visitor.rpc("setlinks", [{"peer": "*", "latency": 300}])
        self.network.sides[visitor] = self.network.sides[node]
        self.network.allow(self.network.running())
        wait_for("the headers", lambda: tip in [it["hash"] for it in node.rpc("getchaintips")])
        self.leave(visitor, self.visitor_fault)
        self.walk.steps["unfinished downloads"] += node.tip() != tip
        if self.visitor_fault == "frozen":
            self.check_behind(node)

    def check_behind(self, node: Node) -> None:
        """The node takes a frozen peer for a slow one at first."""
        node.rpc("sethashrate", IDLE_RATE)
        # The amount exceeds every balance, so that the killed command cannot have paid.
        send = node.spawn("send", f"--to={NOBODY}", "--amount=20000000")
        assert send.stderr
        was_downloading = is_downloading(node)
        # The command ends by itself when the download stalls.
        waits = any(line.startswith("note: behind") for line in send.stderr)
        found = views(node) | {"send": waits}
        send.kill()
        if was_downloading and is_downloading(node):
            self.walk.steps["checks while behind"] += 1
            if not all(found.values()):
                raise Failure(f"the parts of {node} disagree on whether it is behind: {found}")
        node.rpc("sethashrate", 0)

    def open_to_lan(self, early: Node) -> None:
        for node in self.chosen:
            node.rpc("setallowedpeers", None)
        ids = {node.peer_id for node in [*self.chosen, early]}

        def has_met(node: Node) -> bool:
            return ids <= {node.peer_id, *(peer["peerid"] for peer in node.rpc("getpeerinfo"))}

        wait_for("the nodes to meet by mDNS", lambda: all(map(has_met, self.chosen)))
        self.network.sync(self.chosen[0])
        wait_for("the early node to sync", lambda: early.tip() in map(Node.tip, self.chosen))
        early.rpc("generatetoaddress", 10, NOBODY)

    def extend(self, node: Node) -> None:
        """The node's own miner finds a block, which all chosen nodes adopt."""
        before = blocks_found(node)
        node.rpc("sethashrate", 2 * node.block_work())
        wait_for(f"the miner of {node}", lambda: blocks_found(node) > before)
        node.rpc("sethashrate", 0)
        wait_for("one tip", lambda: len({it.tip() for it in self.chosen}) == 1)
        self.network.sync(node)

    def pay(self) -> None:
        for node in self.chosen:
            if sum(coin.value for coin in self.walk.available_coins(node)) >= COIN:
                payment = self.walk.payment(node, COIN)
                self.walk.send(payment)
                if not payment.txid:
                    raise Failure(f"a node that has coins cannot pay: {payment}")
                self.confirm(payment.txid)

    def confirm(self, txid: str) -> None:
        def is_mined() -> bool:
            miner = self.random.choice(self.chosen)
            self.extend(miner)
            return txid in self.walk.chain(miner).heights

        wait_for(f"{txid} to confirm", is_mined)
        self.walk.outcomes["arrived"] += 1

    def check_synced(self, node: Node) -> None:
        node.rpc("sethashrate", IDLE_RATE)
        wait_for(f"no part of {node} to be behind", lambda: not any(views(node).values()))
        node.rpc("sethashrate", 0)

    def add_new_node(self) -> None:
        """It mines at full speed, and so would erase the chain if it started too early."""
        first, new = self.chosen[0], self.network.add(Wallet("new"))
        old = first.header()
        # Loopback has no mDNS. There, the lists of allowed peers keep other tests' nodes out.
        new.start(*([] if new.host else [f"--peer={first.multiaddr}"]))
        if not new.host:
            self.network.allow(self.network.running())
        wait_for("the miner of the new node", lambda: blocks_found(new))
        new.rpc("sethashrate", 0)
        wait_for("its blocks", lambda: {it.tip() for it in self.chosen} == {new.tip()})
        if new.rpc("getblockhash", old["height"]) != old["hash"]:
            raise Failure("the new node has replaced the chain")
