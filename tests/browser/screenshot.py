"""Takes the screenshots of the README and the manual from real labs. `make screenshot` runs this."""

import re
import sys
from base64 import b64encode
from itertools import pairwise

from class_support import ScriptedStudent
from harness import PROJECTOR, ROOT, Quarry, chromium, load, new_context, new_phone
from playwright.sync_api import expect

# Enough for the charts to take shape.
BLOCKS_BEFORE_THE_FORK = 60
ATTEMPTS = 20

CLASSMATES = ["Ben", "Chloe", "Dev", "Emma", "Farid", "Grace", "Hiro"]
# The lab listens on loopback, and only shows this address.
CLASS_URL = "http://192.168.1.20:7660"
# What a phone's browser leaves to the page.
PHONE_SCREEN = {"width": 390, "height": 780}
FRAMES = """
<style>
  main {{ display: inline-flex; gap: 24px; padding: 4px; }}
  img {{ height: 720px; border: 10px solid #23272f; outline: 1px solid #6b7280; }}
</style>
<main>
  <img src="{}" style="border-radius: 16px"><img src="{}" style="border-radius: 40px">
</main>"""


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


def take_dashboard(browser, quarry):
    """A lab of five miners during a fork."""
    lab = quarry.start_lab(
        *["--nodes", 5, "--block-time", "2s", "--latency", "100ms"],
        *["--hash-shares", "25,20,10,25,20"],
    )
    page = browser.new_page(viewport=PROJECTOR, device_scale_factor=2, reduced_motion="reduce")
    load(page, lab.control_url)
    mine_until(page, lab, BLOCKS_BEFORE_THE_FORK)
    for _ in range(ATTEMPTS):
        if fork(page, lab):
            expect(page.locator("h1")).to_have_text(re.compile("has forked.*leads"))
            # Lets the block reach the rest of its side.
            page.wait_for_timeout(400)
            return page.screenshot()
        lab.act(action="heal")
        mine_until(page, lab, sum(node["blocks_found"] for node in lab.nodes()) + 10)
    raise SystemExit(f"none of {ATTEMPTS} partitions gave two short branches")


def mine_in_turn(page, students):
    """Lets each student find one block, after the previous block has spread."""
    for student in students:
        student.mine()
        page.wait_for_timeout(1500)


def same_moment(lab, page, phone, others):
    """Returns screenshots of the dashboard and the phone, between which no block was found."""
    for _ in range(ATTEMPTS):
        tips = [node["tip"] for node in lab.nodes()]
        for student in others:
            # A request keeps a student online.
            student.me()
        page.wait_for_timeout(2000)
        expect(phone.locator("#notices > *")).to_have_count(0)
        pictures = page.screenshot(), phone.screenshot()
        if tips == [node["tip"] for node in lab.nodes()]:
            return pictures
    raise SystemExit(f"a block was found during each of {ATTEMPTS} attempts")


def side_by_side(browser, dashboard, phone):
    """Returns one picture of two screenshots, each in the frame of its device."""
    sources = [f"data:image/png;base64,{b64encode(png).decode()}" for png in (dashboard, phone)]
    page = browser.new_page(viewport={"width": 1800, "height": 900}, device_scale_factor=1.5)
    page.set_content(FRAMES.format(*sources))
    return page.locator("main").screenshot(omit_background=True)


def take_classroom(browser, quarry):
    """A class during a fork, beside the phone of a student who mines."""
    lab = quarry.start_class("--nodes", 2, "--class-url", CLASS_URL)
    problems = []
    page = new_context(browser, problems, device_scale_factor=2).new_page()
    load(page, lab.control_url)
    page.get_by_role("button", name="Hide the QR code").click()
    phone = new_phone(browser, problems, viewport=PHONE_SCREEN, device_scale_factor=2)
    load(phone, lab.join_url())
    phone.get_by_label("Your name").fill("Ada")
    phone.get_by_role("button", name="Join the class").click()
    expect(phone.locator("#balance")).to_be_visible()
    others = [ScriptedStudent(lab, name) for name in CLASSMATES]
    lab.act(action="mine", node=1)
    expect(phone.locator("#balance")).to_have_text("10 coins")
    mine_in_turn(page, others[:2])
    for student, recipient in pairwise(others):
        student.pay(recipient.node, len(student.name))
    mine_in_turn(page, others[2:4])
    phone.get_by_role("button", name="Mine", exact=True).click()
    phone.get_by_role("button", name="Start mining").click()

    lab.act(action="cut", groups=[[2, *(student.node for student in others[-3:])]], fund=False)
    mine_in_turn(page, [others[-1], others[0], others[-2], others[1], others[-3]])
    expect(page.locator("h1")).to_contain_text("has forked")
    expect(phone.locator("#hashes li")).to_have_count(5)
    picture = side_by_side(browser, *same_moment(lab, page, phone, others))
    if problems:
        raise SystemExit("\n".join(problems))
    return picture


def main():
    """Takes the pictures that the arguments name, or all."""
    pictures = {"classroom": take_classroom, "dashboard": take_dashboard}
    for name in sys.argv[1:] or pictures:
        with Quarry() as quarry, chromium() as browser:
            path = ROOT / f"docs/images/{name}.png"
            path.write_bytes(pictures[name](browser, quarry))
            print(f"wrote {path}")


if __name__ == "__main__":
    main()
