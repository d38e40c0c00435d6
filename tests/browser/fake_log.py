"""Replaces the event stream of the dashboard with records that a test provides."""

import json

FAKE_STREAM = """window.EventSource = class {
    constructor() { window.stream = this; }
    close() {}
};
setInterval(() => window.isOpen && stream.onmessage({data: "[]"}), 1000);"""


class Log:
    """Writes records, and sends them to the page in place of the lab's."""

    def __init__(self, page):
        self.page = page
        self.records = []
        self.t = 0
        self.heights = {}

    def add(self, kind, **fields):
        self.records.append({"t": self.t, "type": kind, **fields})

    def start(self, names):
        self.add(
            "lab", chain="lab", block_time=2, seed=1, topology="line", started_at=1, version=""
        )
        self.nodes = range(1, len(names) + 1)
        for node, name in enumerate(names, start=1):
            self.add("node", node=node, name=name, color="#3366cc", state="up", explorer=None)
        for b in self.nodes[1:]:
            self.add("link", a=b - 1, b=b, latency_ms=100, jitter_ms=0, bandwidth=None, up=True)
        self.add("shares", shares=[1 / len(names)] * len(names), mining=True)
        self.add("started")

    def mine(self, block, parent, miner, followers):
        """Adds a block 2 s after the last one. It reaches `followers` 100 ms later."""
        height = self.heights[block] = self.heights.get(parent, 0) + 1
        self.t += 1.9
        self.add(
            "block", hash=block, parent=parent, height=height, transactions=1, size=1, payments=[]
        )
        self.add("block_seen", hash=block, node=miner, mined=True)
        self.add("tip", hash=block, node=miner, height=height)
        self.t += 0.1
        for node in set(followers) - {miner}:
            self.add("block_seen", hash=block, node=node, mined=False)
            self.add("tip", hash=block, node=node, height=height)

    def extend(self, first, last):
        for height in range(first, last + 1):
            self.mine(f"b{height}", f"b{height - 1}", 1, self.nodes)

    def send(self):
        self.add("clock")
        self.page.evaluate(
            """(data) => {
                if (!window.isOpen) stream.onopen();
                window.isOpen = true;
                stream.onmessage({data});
            }""",
            json.dumps(self.records),
        )
        self.records = []
