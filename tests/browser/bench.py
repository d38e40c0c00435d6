"""Measures the time from a block being found to its appearance on the dashboard.

`make bench-dashboard` runs this. The start is the miner's own timestamp, and the end is the end of
the first frame that contains the block. Both are read from this machine's clock.
"""

import argparse
import statistics

from harness import PROJECTOR, Quarry, chromium
from playwright.sync_api import expect

PROBE = """
window.found = new Map();
window.shown = new Map();
let start = 0;
window.EventSource = class extends EventSource {
    constructor(url) {
        super(url);
        this.addEventListener("message", ({data}) => {
            for (const record of JSON.parse(data)) {
                if (record.type === "lab") start = record.started_at;
                if (record.mined) found.set(record.hash, 1000 * (start + record.t));
            }
        });
    }
};
new MutationObserver((changes) => {
    const hashes = changes.map((change) => change.target.dataset.hash);
    // The page draws inside a frame, so a task that is queued now runs after that frame's paint.
    setTimeout(() => {
        for (const hash of hashes) if (!shown.has(hash)) shown.set(hash, Date.now());
    });
}).observe(document, {subtree: true, attributeFilter: ["data-hash"]});
"""
DELAYS = """(since) => [...found].filter(([hash, time]) => time > since && shown.has(hash))
    .map(([hash, time]) => shown.get(hash) - time)"""
BATCH = 100


def measure(browser, nodes, history, blocks):
    with Quarry() as quarry:
        topology = "mesh" if nodes < 6 else "random:4"
        lab = quarry.start_lab("--nodes", nodes, "--topology", topology, "--block-time", "1s")
        lab.act(action="mining", on=False)
        while (missing := history - lab.nodes()[0]["height"]) > 0:
            lab.act(action="mine", node=1, count=min(missing, BATCH))
        page = browser.new_page(viewport=PROJECTOR)
        page.add_init_script(PROBE)
        page.goto(lab.url)
        expect(page.locator(".tree-marker")).to_have_count(1)
        since = page.evaluate("Date.now()")
        lab.act(action="mining", on=True)
        while len(delays := page.evaluate(DELAYS, since)) < blocks:
            page.wait_for_timeout(2000)
        page.close()
    print(
        f"{nodes} nodes, {history} earlier blocks: median {statistics.median(delays):.0f} ms, "
        f"maximum {max(delays):.0f} ms over {len(delays)} blocks"
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=8)
    parser.add_argument("--history", type=int, default=0, help="blocks to mine first")
    parser.add_argument("--blocks", type=int, default=60, help="blocks to measure")
    options = parser.parse_args()
    with chromium() as browser:
        measure(browser, options.nodes, options.history, options.blocks)


if __name__ == "__main__":
    main()
