"""The dashboard without a lab: its files come from the source, and its records from the test."""

import json
import mimetypes
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import POLICY, load, source_file

FAKE_STREAM = r"""{
    if (location.host) sessionStorage.view = "dashboard";
    const request = fetch;
    const start = (stream) => {
        window.sendData = (data) => stream.enqueue(new TextEncoder().encode(`data: ${data}\n\n`));
    };
    window.fetch = async (url, options) => url.startsWith("api/events")
        ? {ok: true, body: new ReadableStream({start})}
        : request(url, options);
    setInterval(() => window.sendData?.("[]"), 1000);
}"""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        if file := source_file(self.path):
            status, kind, body = 200, mimetypes.guess_type(file)[0], file.read_bytes()
        else:
            response = self.server.responses.get(self.path.rpartition("/")[2])
            status = 404 if response is None else 200
            kind, body = "application/json", json.dumps(response).encode()
        self.send_response_only(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", len(body))
        self.send_header("Content-Security-Policy", POLICY)
        self.send_header("Cache-Control", "max-age=3600" if file else "no-store")
        self.end_headers()
        self.wfile.write(body)


class FakeLab(ThreadingHTTPServer):
    """Serves the dashboard to one page, with the lab's content security policy."""

    request_queue_size = 64

    def __init__(self, page):
        super().__init__(("127.0.0.1", 0), Handler)
        self.page, self.responses = page, {}
        page.add_init_script(FAKE_STREAM)

    def visit(self, viewport, api=None):
        """Loads the full dashboard. `api` has the lab's responses, by the last part of their paths."""
        self.responses = {"access": {}, **(api or {})}
        self.page.set_viewport_size(viewport)
        load(self.page, f"http://127.0.0.1:{self.server_port}/#token=0")
        return self.page


def send(page, records):
    page.evaluate("(data) => sendData(data)", json.dumps(records))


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
        send(self.page, self.records)
        self.records = []
