"""The dashboard of a real lab, used by mouse and keyboard."""

import re

import pytest
from class_support import ScriptedStudent
from harness import PHONE, load, wait_until
from playwright.sync_api import expect


@pytest.fixture
def lab(start_lab):
    """Three nodes that mine only on request."""
    return start_lab("--nodes", 3, "--no-mine", "--traffic", 0)


def visit(page, url):
    load(page, url)
    expect(page.get_by_role("heading", level=1)).to_contain_text("nodes are on one chain")


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def node(page, number):
    return page.locator(f'#topology [data-node="{number}"]')


def blocks(page, state):
    return page.locator(f'.tree-block[data-state="{state}"]')


def links(page, state):
    return page.locator(f'#topology .link .wire[data-state="{state}"]')


def wait_for_peers(page, lab, peers):
    """Waits until the nodes themselves report these peers."""
    wait_until(page, lambda: [status["peers"] for status in lab.nodes()] == peers, lab.nodes)


def fork(page, lab):
    """Gives node 3 a branch of one block, and nodes 1 and 2 a branch of two."""
    lab.act(action="cut", groups=[[1, 2], [3]])
    wait_for_peers(page, lab, [[2], [1], []])
    lab.act(action="mine", node=3, count=1)
    lab.act(action="mine", node=1, count=2)
    expect(blocks(page, "fork")).to_have_count(3)


def test_reorg_from_the_form_keeps_a_payment_and_from_its_panel_takes_it_back(page, lab):
    lab.act(action="mine", node=2, count=2)
    lab.act(action="pay", to=3, amount=10, **{"from": 2})
    lab.act(action="mine", node=2, count=1)
    lab.act(action="wait")
    visit(page, lab.control_url)

    page.get_by_role("tab", name="Mining").click()
    page.get_by_label("Depth").fill("1")
    button(page, "Replace").click()
    expect(page.locator("#toast")).to_contain_text("node 1 replaced 1 block after block 2 with 2")
    expect(blocks(page, "stale")).to_have_count(1)

    page.get_by_role("tab", name="Payments").click()
    page.get_by_role("tabpanel").get_by_role("button", name="Tx 1").click()
    payment = page.locator("article.transaction").first
    expect(payment).to_contain_text("✓ Confirmed")
    button(page, "Double-spend by a reorg").click()
    expect(page.locator("#toast")).to_contain_text("node 2 replaced 2 blocks after block 2 with 3")
    expect(payment).to_contain_text("✕ Lost")


def test_dashboard_links_to_the_page_connect(page, lab):
    visit(page, lab.url)
    with page.expect_popup() as popup:
        page.get_by_role("link", name="How to connect").click()
    expect(popup.value.get_by_role("heading", level=1)).to_contain_text("Connect")


def test_partition_by_clicking_forks_the_chain_and_healing_reorganises_it(page, lab):
    visit(page, lab.control_url)
    headline = page.get_by_role("heading", level=1)
    height = lab.nodes()[0]["height"]
    name = lab.nodes()[2]["name"]

    node(page, 3).locator(".body").click()
    button(page, f"Cut off {name}").click()
    expect(headline).to_contain_text("The network is split")
    expect(links(page, "cut")).to_have_count(2)
    wait_for_peers(page, lab, [[2], [1], []])

    for total, miner in enumerate([3, 1, 1], start=1):
        page.keyboard.press("Escape")
        node(page, miner).locator(".body").click()
        expect(page.get_by_role("tabpanel", name=lab.nodes()[miner - 1]["name"])).to_be_visible()
        button(page, "Mine a block").click()
        expect(page.get_by_role("button", name=re.compile("found by"))).to_have_count(total)
    expect(headline).to_have_text(
        f"The chain has forked after block {height}: branch B leads by 1 block."
    )
    expect(blocks(page, "fork")).to_have_count(3)
    expect(page.locator(".tree-marker", has_text="Branch A · 1 block")).to_contain_text(name)
    loser = lab.nodes()[2]["tip"]

    button(page, "Heal").click()
    expect(headline).to_have_text(f"Reorg: {name} abandoned 1 block.")
    expect(blocks(page, "stale")).to_have_attribute("data-hash", loser)
    expect(blocks(page, "fork")).to_have_count(0)
    expect(links(page, "connected")).to_have_count(3)


def test_timeline_scrubs_back_to_a_fork_that_has_ended(page, lab):
    visit(page, lab.control_url)
    fork(page, lab)
    lab.act(action="heal")
    expect(blocks(page, "stale")).to_have_count(1)

    page.locator("#events li", has_text="The network was split").get_by_role("button").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text("The network is split")
    expect(button(page, "Heal")).to_be_disabled()
    for _ in range(10):
        page.get_by_role("slider", name="Time").press("ArrowRight")
        page.evaluate("new Promise(requestAnimationFrame)")
        if blocks(page, "fork").count() == 3:
            break
    expect(blocks(page, "fork")).to_have_count(3)

    button(page, "Back to now").click()
    expect(blocks(page, "stale")).to_have_count(1)


def test_double_spend_lesson_needs_only_next_and_its_task_only_the_page(page, start_lab):
    load(page, start_lab("--scenario", "double-spend").control_url)
    button(page, "Dashboard (D)").click()
    lesson = page.get_by_role("region", name="Lesson")
    task = lesson.locator(".task")
    rivals = page.get_by_role("tabpanel", name="Double spend").get_by_role("article")
    for step in range(1, 8):
        expect(lesson).to_have_attribute("data-step", str(step))
        expect(button(page, "Next")).to_be_enabled()
        for part in ["#lesson", "#lesson-panel", "#tree", "#topology"]:
            expect(page.locator(part)).to_be_in_viewport(ratio=1)
        if step == 7:
            expect(rivals).to_contain_text(["Lost", "Winner"])
        button(page, "Next").click()

    expect(task).to_contain_text("0 of 2 done")
    page.get_by_label("To", exact=True).select_option(label="shop")
    button(page, "Pay").click()
    expect(task).to_contain_text("1 of 2 done")
    button(page, "Spend again").click()
    expect(lesson.get_by_text("Lesson complete")).to_be_visible()


def test_controls_fail_without_the_token(page, lab):
    for url in [lab.url, f"{lab.url}#token=0123"]:
        page.goto("about:blank")
        visit(page, url)
        expect(page.get_by_text("Read-only")).to_be_visible()
        node(page, 1).locator(".body").click()
        expect(page.get_by_text("Balance")).to_be_visible()
        expect(page.get_by_role("button", name=re.compile("Mine|Cut|Split|Add"))).to_have_count(0)

    statuses = page.evaluate("""() => Promise.all([{}, {Authorization: "Bearer 0123"}].map(
        (headers) => fetch("api/action", {
            method: "POST",
            headers: {"Content-Type": "application/json", ...headers},
            body: '{"action": "stop", "node": 1}',
        }).then((response) => response.status)))""")
    assert statuses == [403, 403]
    assert lab.nodes()[0]["up"]


def test_token_leaves_the_address_bar_and_survives_a_reload(page, lab):
    visit(page, lab.control_url)
    assert page.url == lab.url
    load(page)
    expect(button(page, "Split in half")).to_be_enabled()


def test_keyboard_partitions_heals_and_walks_the_tree(page, lab):
    lab.act(action="mine", node=1, count=2)
    visit(page, lab.control_url)
    expect(button(page, "Split in half")).to_be_enabled()
    expect(page.locator(".tree-marker")).to_have_text([re.compile("Tip of all nodes")])
    status = lab.nodes()

    def tab_to(target):
        for _ in range(40):
            page.keyboard.press("Tab")
            if target.evaluate("(element) => element === document.activeElement"):
                return
        pytest.fail(f"Tab does not reach {target}")

    tab_to(page.locator(f'[data-hash="{status[0]["tip"]}"]'))
    page.keyboard.press("ArrowLeft")
    page.keyboard.press("Enter")
    expect(page.get_by_role("tabpanel", name=f"Block {status[0]['height'] - 1}")).to_be_visible()

    tab_to(node(page, 1))
    page.keyboard.press("ArrowRight")
    page.keyboard.press("Space")
    tab_to(button(page, f"Cut off {status[1]['name']}"))
    page.keyboard.press("Enter")
    wait_for_peers(page, lab, [[3], [], [1]])
    expect(button(page, "Heal")).to_be_focused()
    page.keyboard.press("Enter")
    wait_for_peers(page, lab, [[2, 3], [1, 3], [1, 2]])


def test_phone_shows_both_branches_without_scrolling_sideways(page, lab):
    page.set_viewport_size(PHONE)
    visit(page, lab.control_url)
    fork(page, lab)
    for block in blocks(page, "fork").all():
        expect(block).to_be_in_viewport(ratio=1)

    def assert_fits():
        assert page.evaluate("document.documentElement.scrollWidth") == PHONE["width"]

    blocks(page, "fork").first.click()
    expect(page.get_by_text("Block reward")).to_be_visible()
    assert_fits()
    node(page, 1).locator(".body").click()
    for tab in [lab.nodes()[0]["name"], "Charts", "Nodes", "Payments"]:
        page.get_by_role("tab", name=tab).click()
        expect(page.get_by_role("tabpanel", name=tab)).to_be_visible()
        assert_fits()


def test_link_is_shaped_and_taken_down_from_its_panel(page, lab):
    visit(page, lab.control_url)
    page.locator('[data-link="1-2"]').click()
    page.get_by_label("Latency (ms)").fill("250")
    page.get_by_label("Bandwidth (kbit/s)").fill("2000")
    button(page, "Apply").click()
    expect(page.get_by_role("tabpanel")).to_contain_text("250 ms, 2 Mbit/s")
    expect(page.locator("#topology .latency")).to_have_text("250 ms, 2 Mbit/s")
    button(page, "Take down").click()
    wait_for_peers(page, lab, [[3], [3], [1, 2]])


def test_node_is_given_a_share_stopped_and_started_from_its_panel(page, start_lab):
    lab = start_lab("--nodes", 3, "--no-mine", "--block-time", "5s", "--traffic", 0)
    visit(page, lab.control_url)
    node(page, 2).locator(".body").click()
    page.get_by_label("Hash share (%)").fill("50")
    button(page, "Set").click()
    expect(page.get_by_role("tabpanel")).to_contain_text("50% of the hash rate")
    assert [status["hash_share"] for status in lab.nodes()] == pytest.approx([0.25, 0.5, 0.25])

    button(page, "Stop").click()
    expect(page.get_by_role("heading", level=1)).to_contain_text(
        f"{lab.nodes()[1]['name']} is down"
    )
    button(page, "Start").click()
    expect(links(page, "connected")).to_have_count(3)


def test_payment_is_followed_from_the_mempool_into_a_block(page, lab):
    visit(page, lab.control_url)
    page.get_by_role("tab", name="Payments").click()
    page.get_by_label("Coins").fill("0")
    button(page, "Pay").click()
    expect(page.get_by_role("status")).to_contain_text("Not done")

    page.get_by_label("Coins").fill("1.5")
    button(page, "Pay").click()
    payment = page.get_by_role("article")
    expect(payment).to_contain_text("sends 1.5 coins")
    expect(payment.locator('[data-state="mempool"] button')).to_have_count(3)
    lab.act(action="mine", node=3, count=1)
    expect(payment).to_contain_text("✓ Confirmed")
    expect(page.locator(".tree-badge")).to_have_count(1)


def test_payment_is_spent_again_across_a_partition(page, lab):
    lab.act(action="fund", node=1)
    visit(page, lab.control_url)
    expect(page.locator(".tree-marker")).to_have_text([re.compile("Tip of all nodes")])
    lab.act(action="cut", groups=[[1, 2], [3]])
    wait_for_peers(page, lab, [[2], [1], []])
    page.get_by_role("tab", name="Payments").click()
    button(page, "Pay").click()
    button(page, "Spend again").click()

    rivals = page.get_by_role("tabpanel", name="Double spend").get_by_role("article")
    expect(rivals.first.locator('[data-state="mempool"] button')).to_have_count(2)
    expect(rivals.last.locator('[data-state="mempool"] button')).to_have_count(1)
    lab.act(action="mine", node=3, count=1)
    button(page, "Heal").click()
    expect(rivals).to_contain_text(["Lost", "Winner"])


def test_page_keeps_the_last_state_of_a_lab_that_is_gone(page, quarry, lab):
    visit(page, lab.control_url)
    fork(page, lab)
    quarry.run("network", "down")
    expect(page.get_by_role("heading", level=1)).to_contain_text("The lab has stopped")
    expect(blocks(page, "fork")).to_have_count(3)
    expect(button(page, "Heal")).to_be_disabled()


def test_address_selects_a_node_and_loses_only_the_token(page, lab):
    visit(page, f"{lab.control_url}&node=2")
    expect(page.get_by_role("tabpanel", name=lab.nodes()[1]["name"])).to_be_visible()
    assert page.url == f"{lab.url}#node=2"
    load(page, f"{lab.url}#node=3")
    expect(node(page, 3)).to_have_attribute("aria-pressed", "true")


def test_payment_has_the_chosen_fee_which_can_be_raised(page, lab):
    visit(page, lab.control_url)
    page.get_by_role("tab", name="Payments").click()
    page.get_by_label("Fee").fill("0.0001")
    button(page, "Pay").click()
    page.get_by_label("New fee").fill("٠٫٠٠٠٥")
    button(page, "Raise the fee").click()
    expect(page.get_by_role("article")).to_contain_text(["fee 0.0001 coins", "fee 0.0005 coins"])
    expect(page.locator("body")).not_to_contain_text("Double spend")


def test_hash_rate_is_multiplied_from_the_mining_tab(page, start_lab):
    lab = start_lab("--no-mine", "--block-time", "5s")
    visit(page, lab.control_url)
    page.get_by_role("tab", name="Mining").click()
    page.get_by_label("Factor").fill("0.5")
    button(page, "Multiply").click()
    expect(page.get_by_role("tabpanel")).to_contain_text("The total is 0.5 times")


def test_teacher_invites_and_manages_a_class(page, start_class):
    lab = start_class()
    load(page, lab.control_url)
    invitation = page.get_by_role("region", name="Join the class")
    expect(invitation).to_contain_text(lab.classroom()["code"])
    dana = ScriptedStudent(lab, "Dana")
    expect(invitation).to_contain_text("1 student has joined.")
    button(page, "Hide the QR code").click()

    for on, off, setting in [
        ("Lock joining", "Unlock joining", "locked"),
        ("Pause the class", "Resume the class", "paused"),
        ("Allow attacks", "Forbid attacks", "attacks"),
    ]:
        button(page, on).click()
        expect(button(page, off)).to_be_visible()
        assert lab.classroom()[setting]

    node(page, dana.node).locator(".body").click()
    expect(button(page, "Mine a block")).to_be_visible()
    expect(page.get_by_label(re.compile("share", re.IGNORECASE))).to_have_count(0)
    page.get_by_role("tab", name="Class").click()
    button(page, "Manage Dana").click()
    page.get_by_label("Name").fill("Dora")
    button(page, "Rename").click()
    button(page, "Manage Dora").click()
    row = page.locator('[data-student="Dora"]')
    button(page, "Stop mining").click()
    expect(row).to_contain_text("stopped")
    button(page, "Release").click()
    expect(row).to_contain_text("released")
    with page.expect_download() as download:
        button(page, "Export CSV").click()
    assert "Dora" in download.value.path().read_text()
    assert lab.token not in page.content() + page.url

    button(page, "Remove").click()
    button(page, "Cancel").click()
    button(page, "Remove").click()
    assert len(lab.classroom()["students"]) == 1
    button(page, "Remove Dora").click()
    expect(row).to_have_count(0)
    expect(page.locator("#topology .node")).to_have_count(3)
