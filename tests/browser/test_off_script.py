"""The dashboard when its user does something else than a lesson or the manual expects."""

import os
import re
import signal

from harness import load, prefer_dashboard
from playwright.sync_api import expect
from variants import variants

# More rounds repeat the double spend, each on a new lab. They are long variants.
ROUNDS = int(os.environ.get("DOUBLE_SPEND_ROUNDS", "1"))


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def headline(page):
    return page.locator("#headline")


def caption(page):
    return page.locator("#lesson h2")


def go_to_step(page, last):
    for step in range(1, last + 1):
        expect(page.locator("#lesson .progress")).to_contain_text(f"Step {step} of")
        expect(button(page, "Next")).to_be_enabled()
        if step < last:
            button(page, "Next").click()


@variants(
    flag=["--no-mine", "--block-time=1s"],
    mines_first=[False, True],
    _round=range(ROUNDS),
    default=[("--no-mine", False, 0), ("--block-time=1s", True, 0)],
)
def test_split_pay_spend_again(page, start_lab, flag, mines_first, _round):
    lab = start_lab(flag)
    load(page, lab.control_url)
    button(page, "Split in half").click()
    expect(button(page, "Heal")).to_be_visible()
    expect(page.get_by_role("status")).to_contain_text("cut: nodes")
    if mines_first:
        lab.act(action="mine", node=1, count=2)
        lab.act(action="mine", node=3, count=1)
        expect(headline(page)).to_contain_text("The chain has forked")
    page.get_by_role("tab", name="Payments").click()
    button(page, "Pay").click()
    button(page, "Spend again").click()
    rivals = page.get_by_role("tabpanel", name="Double spend").get_by_role("article")
    expect(rivals).to_have_count(2)
    expect(page.get_by_role("status")).not_to_contain_text("Not done")


def test_lesson_that_was_healed_says_so_and_restarts(page, start_lab):
    lab = start_lab("--scenario", "double-spend")
    prefer_dashboard(page)
    load(page, lab.control_url)
    go_to_step(page, 4)
    button(page, "Heal").click()
    expect(page.get_by_role("status")).to_contain_text("healed")
    expect(caption(page)).to_have_text("This went differently")
    button(page, "Next").click()
    expect(caption(page)).to_have_text("The lesson cannot go on")
    expect(page.locator("#lesson")).to_contain_text("has spent these coins already")

    page.keyboard.press("d")
    button(page, "Restart").click()
    expect(caption(page)).to_have_text("Four nodes agree")
    assert [node["height"] for node in lab.nodes()] == [1, 1, 1, 1]
    go_to_step(page, 6)
    button(page, "Next").click()
    expect(caption(page)).to_have_text("The payment is gone")


def test_lesson_waits_for_a_node_that_was_killed(page, start_lab):
    lab = start_lab("--scenario", "double-spend")
    load(page, lab.control_url)
    go_to_step(page, 2)
    lab.act(action="kill", node="shop")
    button(page, "Next").click()
    expect(page.locator("#lesson")).to_contain_text("waits until shop is running again")
    lab.act(action="start", node="shop")
    expect(caption(page)).to_have_text("The buyer pays the shop")


def test_blocks_that_fund_a_split_do_not_count_as_finds(page, start_lab):
    lab = start_lab("--no-mine")
    lab.act(action="cut", fund=True)
    lab.act(action="mine", node=2)
    load(page, lab.control_url)
    expect(page.get_by_role("button", name="found by")).to_have_count(4)
    expect(page.get_by_role("button", name="found by Slate")).to_have_count(1)
    page.get_by_role("tab", name="Nodes").click()
    expect(page.locator("#details td:nth-child(7)")).to_have_text(["0", "1", "0"])


def test_lesson_with_a_tie_says_what_it_waits_for(page, start_lab):
    lab = start_lab("--scenario", "double-spend")
    load(page, lab.control_url)
    go_to_step(page, 6)
    lab.act(action="mine", node="miner")
    expect(caption(page)).to_have_text("This went differently")
    button(page, "Next").click()
    expect(page.locator("#lesson")).to_contain_text(
        "waits until the number of different tips is 1. It is 2."
    )
    lab.act(action="mine", node="buyer")
    expect(caption(page)).to_have_text("The payment is gone")


def test_frozen_node_is_shown_as_not_responding_until_it_returns(page, start_lab):
    lab = start_lab("--no-mine")
    load(page, lab.control_url)
    frozen = lab.nodes()[1]
    os.kill(frozen["pid"], signal.SIGSTOP)
    try:
        expect(headline(page)).to_contain_text(f"{frozen['name']} is not responding")
    finally:
        os.kill(frozen["pid"], signal.SIGCONT)
    expect(headline(page)).to_contain_text(re.compile(r"All 3 nodes are on one chain\.[A-Z]"))
