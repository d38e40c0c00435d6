"""What the nodes of a lab report over their own RPC, against which the walk checks the page."""

import base64
import json
import urllib.error
import urllib.request
from pathlib import Path

DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))
TIMEOUT_SECONDS = 30


class Node:
    """A running node, with its tip and peers at the moment of creation."""

    def __init__(self, status, chain):
        self.name, self.number = status["name"], status["node"]
        self._url = f"http://{status['rpc']}/"
        directory = Path(status["datadir"]) / chain
        self._cookie = base64.b64encode((directory / ".cookie").read_bytes().strip()).decode()
        self.peer_id = json.loads((directory / "node.json").read_text())["p2p"][0].split("/")[-1]
        info = self.call("getblockchaininfo")
        self.tip, self.height = info["bestblockhash"], info["blocks"]
        self.work = int(info["chainwork"], 16)
        self.peer_ids = {peer["peerid"] for peer in self.call("getpeerinfo")}

    def call(self, method, *params):
        """Returns the result, or None if the node responds with an error."""
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params})
        headers = {"Authorization": f"Basic {self._cookie}", "Content-Type": "application/json"}
        request = urllib.request.Request(self._url, body.encode(), headers)
        with DIRECT.open(request, timeout=TIMEOUT_SECONDS) as response:
            return json.load(response).get("result")

    def extends(self, other):
        """Returns true if the other node's tip is in this node's chain."""
        return other.height <= self.height and self.call("getblockhash", other.height) == other.tip

    def confirmations(self, txid):
        transaction = self.call("getrawtransaction", txid, 1) or {}
        return max(0, transaction.get("confirmations", 0))

    def has_in_mempool(self, txid):
        return self.call("getmempoolentry", txid) is not None

    def balance(self):
        """Returns the coins that the wallet can rely on, and its unconfirmed incoming coins."""
        coins = (self.call("getbalances") or {}).get("mine", {})
        return coins.get("trusted", 0), coins.get("untrusted_pending", 0)

    def withheld(self, others):
        """Returns the blocks of this node's chain that none of the `others` has."""
        blocks, block = set(), self.tip
        while block and not any(other.call("getblock", block) for other in others):
            blocks.add(block)
            block = self.call("getblockheader", block).get("previousblockhash")
        return blocks


class Network:
    """The nodes of a lab. Only their addresses, their roles and whether they run come from it."""

    def __init__(self, lab):
        self._lab = lab
        status = lab.request("api/status")
        self.is_ready = status["ready"]
        self.up = [Node(node, status["chain"]) for node in status["nodes"] if node["up"]]
        self.down = [node["name"] for node in status["nodes"] if not node["up"]]
        self.by_name = {node.name: node for node in self.up}
        self.by_number = {node.number: node for node in self.up}
        self.classroom = status.get("class")
        self.students = self.classroom["students"] if self.classroom else []

    def private(self):
        """Returns the running nodes that mine in private: attackers, and students who have left."""
        numbers = {student["node"] for student in self.students if student["away"]}
        numbers.update((self.latest("attackers") or {}).get("nodes", []))
        return [node for node in self.up if node.number in numbers]

    def latest(self, kind):
        """Returns the lab's latest record of one type, or None."""
        return next(reversed(self._lab.events(kind)), None)

    def parts(self):
        """Returns the sets of nodes that connections join."""
        parts = []
        for node in self.up:
            joined = [p for p in parts if any(other.peer_id in node.peer_ids for other in p)]
            parts = [part for part in parts if part not in joined] + [{node}.union(*joined)]
        return parts

    def reach(self, name):
        """Returns the names of the nodes that one can reach, with its own."""
        parts = ({node.name for node in part} for part in self.parts())
        return next((part for part in parts if name in part), set())

    def tips(self):
        return {node.tip for node in self.up}

    def payment(self, label):
        """Returns the txid of a lesson's payment."""
        payments = self._lab.events("payment")
        return next((found["txid"] for found in payments if found["label"] == label), None)


def branch_ends(nodes):
    """Returns one node for each tip that no other of `nodes` has extended, the most work first."""
    ends = []
    for node in sorted(nodes, key=lambda node: -node.work):
        if not any(end.extends(node) for end in ends):
            ends.append(node)
    return ends


def fork_height(ends):
    """Returns the height of the last block that all branches share."""
    for height in range(min(end.height for end in ends), 0, -1):
        if len({end.call("getblockhash", height) for end in ends}) == 1:
            return height
    return 0
