"""The dashboard's reading of event logs that a real lab would take too long to produce."""

from playwright.sync_api import expect

HOSTILE = '<img src=x onerror="alert(1)"></text><script>alert(2)</script>&amp;'


def block(page, name):
    return page.locator(f'[data-hash="{name}"]')


def test_hostile_names_and_captions_stay_text(page, log):
    log.start([HOSTILE, HOSTILE])
    log.extend(1, 2)
    log.add("note", level="warning", text=HOSTILE)
    log.add("payment", txid="aa", to=2, amount="1.00000000", label=HOSTILE, **{"from": 1})
    question = {"text": HOSTILE, "choices": [HOSTILE], "step": 0, "answer": 1}
    texts = {"title": HOSTILE, "text": HOSTILE, "question": question, "resolution": question}
    log.add("caption", **texts, step=1, steps=2, waiting=True, focus="aa")
    log.add("node", node=2, name=HOSTILE, color="#3366cc", state="failed", reason=HOSTILE)
    log.send()

    def assert_text(selector):
        expect(page.locator(selector).first).to_contain_text(HOSTILE)
        assert page.locator('img[src="x"], body script').count() == 0

    for selector in ["h1", "#lesson h2", "#lesson p", ".tree-tag", ".tree-marker", "#topology"]:
        assert_text(selector)
    assert_text("#events")
    assert_text("article")
    for tab in ["Charts", "Nodes", "Payments"]:
        page.get_by_role("tab", name=tab).click()
        assert_text(f'[role="tabpanel"][aria-label="{tab}"]')
    page.locator('[data-node="2"] .body').click()
    assert_text(".reason")
    assert page.evaluate("document.documentElement.scrollWidth") == page.viewport_size["width"]
    page.keyboard.press("d")
    for selector in [".lp-link", ".lp-names", ".lp-tag", "#question h3", ".choice", ".resolution"]:
        assert_text(selector)
    assert page.evaluate("document.documentElement.scrollWidth") == page.viewport_size["width"]


def test_tree_has_a_column_for_each_height_and_a_row_for_each_branch(page, log):
    log.start(["Alice", "Bob"])
    log.extend(1, 1)
    log.mine("x2", "b1", 2, [])
    log.mine("x3", "x2", 2, [])
    log.mine("y2", "b1", 1, [])
    log.extend(2, 4)
    log.send()
    expect(page.locator('.tree-block[data-state="stale"]')).to_have_count(3)
    expect(page.locator("figure strong")).to_have_text(["2 s", "43%", "100 ms", "7"])
    boxes = page.locator(".tree-block").evaluate_all(
        "(blocks) => blocks.map((block) => [block.dataset.hash, block.getBoundingClientRect()])"
    )
    columns, rows = (sorted({box[axis] for _, box in boxes}) for axis in "xy")
    assert {name: (columns.index(box["x"]), rows.index(box["y"])) for name, box in boxes} == {
        name: (height - 1, "bxy".index(name[0])) for name, height in log.heights.items()
    }


def test_tree_follows_the_tip_until_the_user_scrolls(page, log):
    log.start(["Alice", "Bob"])
    log.extend(1, 100)
    log.send()
    expect(block(page, "b100")).to_be_in_viewport()
    log.extend(101, 120)
    log.send()
    expect(block(page, "b120")).to_be_in_viewport()

    page.locator("#tree").hover()
    page.mouse.wheel(0, -100_000)
    expect(block(page, "b1")).to_be_in_viewport()
    log.extend(121, 140)
    log.send()
    expect(page.locator("#headline")).to_contain_text("block 140")
    expect(block(page, "b1")).to_be_in_viewport()
    page.get_by_role("button", name="Latest block").click()
    expect(block(page, "b140")).to_be_in_viewport()


def test_short_branch_of_a_long_fork_stays_in_view(page, log):
    log.start(["Alice", "Bob"])
    log.extend(1, 3)
    log.mine("short", "b3", 2, [])
    for height in range(4, 60):
        log.mine(f"b{height}", f"b{height - 1}", 1, [])
    log.send()
    expect(block(page, "short")).to_be_in_viewport(ratio=1)


def test_node_that_syncs_from_before_the_known_history_is_pinned(page, log):
    log.start(["Alice", "Bob"])
    log.heights["b500"] = 500
    log.extend(501, 503)
    log.mine("b1", "genesis", 2, [])
    log.send()
    expect(page.get_by_text("← Bob at 1")).to_be_in_viewport()


def test_long_run_keeps_the_document_and_the_history_bounded(page, log):
    log.start([f"node-{number}" for number in range(1, 11)])
    log.extend(1, 6000)
    log.send()
    expect(block(page, "b6000")).to_be_in_viewport()
    assert page.locator(".tree-block").count() < 20
    assert page.locator("*").count() < 1500

    block(page, "b6000").press("Home")
    expect(page.locator(".tree-block:focus")).to_have_attribute("data-hash", "b1001")


def test_two_hundred_nodes_can_each_be_selected(page, log):
    log.start([f"node-{number}" for number in range(1, 201)])
    log.extend(1, 3)
    log.send()
    for number in [1, 100, 200]:
        page.locator(f'[data-node="{number}"] .body').click()
        expect(page.get_by_role("tabpanel", name=f"node-{number}", exact=True)).to_be_visible()
    expect(page.get_by_role("button", name="Cut off 3 nodes")).to_be_enabled()


def test_idle_page_requests_no_frames(page, log):
    log.start(["Alice", "Bob"])
    log.extend(1, 3)
    log.send()
    expect(page.get_by_role("button", name="Split in half")).to_be_enabled()
    page.evaluate("""() => {
        window.requests = 0;
        window.requestAnimationFrame = () => { requests++; };
    }""")
    for _ in range(60):
        log.t += 1
        log.send()
    expect(page.locator("#scrubber time")).to_have_text("1:06")
    assert page.evaluate("[requests, document.getAnimations().length]") == [0, 0]


def test_blocks_of_an_attacker_are_withheld_until_published(page, log):
    log.start(["Alice", "Bob", "Mallory"])
    log.records = [record for record in log.records if record.get("b") != 3]
    log.add("attackers", nodes=[3])
    log.extend(1, 1)
    log.mine("b2", "b1", 3, [])
    log.send()
    expect(block(page, "b2")).to_have_attribute("data-state", "withheld")
    expect(page.get_by_role("list", name="Legend").get_by_text("Withheld")).to_be_visible()

    for node in (1, 2):
        log.add("block_seen", hash="b2", node=node, mined=False)
        log.add("tip", hash="b2", node=node, height=2)
    log.send()
    expect(block(page, "b2")).to_have_attribute("data-state", "active")


def test_student_who_is_away_is_no_partition_and_a_removed_one_vanishes(page, log):
    log.start(["Alice", "Bob", "Dana"])
    log.add("class", locked=False, paused=False, attacks=True)
    log.extend(1, 1)
    log.add("student", node=3, away=True, removed=False)
    log.send()
    expect(page.locator("#topology .node")).to_have_count(3)
    expect(page.locator("#topology .side")).to_have_count(0)
    expect(page.get_by_role("button", name="Split in half")).to_be_visible()

    log.add("student", node=3, away=False, removed=True)
    log.add("node", node=3, name="Dana", color="#3366cc", state="stopped")
    log.send()
    expect(page.locator("#topology .node")).to_have_count(2)
