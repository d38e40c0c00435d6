"""Takes the README's screenshot: a real lab during a fork. `make screenshot` runs this."""

import re

from harness import PROJECTOR, ROOT, Quarry, chromium
from playwright.sync_api import expect

IMAGE = ROOT / "docs/images/dashboard.png"
# Enough for the charts to take shape.
BLOCKS_BEFORE_THE_FORK = 60
ATTEMPTS = 20


def mine_until(page, lab, blocks):
    while sum(node["blocks_found"] for node in lab.nodes()) < blocks:
        page.wait_for_timeout(200)


def fork(page, lab):
    """Partitions the network. Returns true if that gave two branches that fit the picture."""
    lab.act(action="cut", groups=[[1, 2, 3], [4, 5]])
    before = max(node["height"] for node in lab.nodes())
    while True:
        nodes = lab.nodes()
        short, long = sorted([nodes[0]["height"] - before, nodes[4]["height"] - before])
        if long > 4:
            return False
        if 2 <= short < long:
            return True
        page.wait_for_timeout(50)


def main():
    with Quarry() as quarry, chromium() as browser:
        lab = quarry.start_lab(
            *["--nodes", 5, "--block-time", "2s", "--latency", "100ms"],
            *["--hash-shares", "25,20,10,25,20"],
        )
        page = browser.new_page(viewport=PROJECTOR, device_scale_factor=2, reduced_motion="reduce")
        page.goto(lab.control_url)
        mine_until(page, lab, BLOCKS_BEFORE_THE_FORK)
        for _ in range(ATTEMPTS):
            if fork(page, lab):
                expect(page.locator("h1")).to_have_text(re.compile("has forked.*leads"))
                # Lets the block reach the rest of its side.
                page.wait_for_timeout(400)
                IMAGE.parent.mkdir(exist_ok=True)
                page.screenshot(path=IMAGE)
                print(f"wrote {IMAGE}")
                return
            lab.act(action="heal")
            mine_until(page, lab, sum(node["blocks_found"] for node in lab.nodes()) + 10)
        raise SystemExit(f"none of {ATTEMPTS} partitions gave two short branches")


if __name__ == "__main__":
    main()
