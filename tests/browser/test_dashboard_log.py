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
    log.add("caption", title=HOSTILE, text=HOSTILE, step=1, steps=2, waiting=True, focus="aa")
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


def test_charts_show_the_values_of_a_known_run(page, log):
    log.start(["Alice", "Bob"])
    log.extend(1, 2)
    log.mine("lost", "b2", 2, [])
    log.extend(3, 4)
    log.send()
    # A block is found every 2 s. The best chain alone would have intervals of 2, 4 and 2 s.
    expect(page.locator("figure strong")).to_have_text(["2 s", "20%", "100 ms", "5"])
    expect(page.locator("figure li")).to_have_text(["Alice80%", "Bob20%"])


def test_first_block_interval_counts_from_the_start_as_in_a_report(page, log):
    log.start(["Alice", "Bob"])
    log.add("block", t=-1, hash="b0", parent="", height=0, transactions=1, size=1, payments=[])
    log.t += 3.1
    log.extend(1, 3)
    log.send()
    # The intervals are 5, 2 and 2 seconds.
    expect(page.locator("figcaption").first).to_contain_text("3 s mean of 3 finds, target 2 s")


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
    expect(page.locator("h1")).to_have_text(
        "The chain has forked after block 3: branch B leads by 55 blocks."
    )
    expect(block(page, "short")).to_be_in_viewport(ratio=1)


def test_node_that_syncs_from_before_the_known_history_is_no_fork(page, log):
    log.start(["Alice", "Bob"])
    log.heights["b500"] = 500
    log.extend(501, 503)
    log.mine("b1", "genesis", 2, [])
    log.send()
    expect(page.locator("h1")).to_have_text("Block 503 has reached 1 of 2 nodes.")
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


def test_branch_with_more_work_leads_although_it_is_shorter(page, log):
    log.start(["Alice", "Bob"])
    log.extend(1, 1)
    log.mine("heavy", "b1", 1, [])
    log.mine("light2", "b1", 2, [])
    log.mine("light3", "light2", 2, [])
    work = {"b1": 10, "heavy": 50, "light2": 20, "light3": 30}
    for record in log.records:
        if record["type"] == "block":
            record["chain_work"] = work[record["hash"]]
    log.send()
    expect(page.locator("h1")).to_have_text(
        "The chain has forked after block 1: branch A has more work."
    )


def test_attacker_is_no_partition_and_its_blocks_are_withheld_until_published(page, log):
    log.start(["Alice", "Bob", "Mallory"])
    log.records = [record for record in log.records if record.get("b") != 3]
    log.add("attackers", nodes=[3])
    log.extend(1, 1)
    log.send()
    expect(page.locator("h1")).to_have_text("All 3 nodes are on one chain.")

    log.mine("b2", "b1", 3, [])
    log.send()
    expect(page.locator("h1")).to_have_text("Mallory is withholding 1 block.")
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
    expect(page.locator("h1")).to_have_text(
        "All 2 connected nodes are on one chain. Dana is away from the network."
    )
    expect(page.locator("#topology .side")).to_have_count(0)
    expect(page.get_by_role("button", name="Split in half")).to_be_visible()

    log.add("student", node=3, away=False, removed=True)
    log.add("node", node=3, name="Dana", color="#3366cc", state="stopped")
    log.send()
    expect(page.locator("h1")).to_have_text("All 2 nodes are on one chain.")
    expect(page.locator("#topology .node")).to_have_count(2)
