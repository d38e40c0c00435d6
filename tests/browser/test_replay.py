"""A saved run, opened from a file with the network off."""

import json

import pytest
from harness import load, new_context, wait_until
from playwright.sync_api import expect

READ_TREE = """(blocks) => blocks
    .map((block) => [block.dataset.hash, block.dataset.state, block.title, block.style.translate])
    .sort()"""
SCENARIO = """
[network]
nodes = 2
mining = false

[[step]]
title = "First"
text = "Nothing has happened."

[[step]]
action = "mine"
node = 1
count = 2

[[step]]
after = "1s"
title = "Second"
text = "Two blocks."
"""


@pytest.fixture
def open_offline(browser):
    """Opens a file in a browser without a network. Any request besides the file fails the test."""
    problems, files = [], []
    context = new_context(browser, problems, offline=True)

    def check(request):
        if request.url not in files and not request.url.startswith(("data:", "blob:")):
            problems.append(f"request: {request.url}")

    def open_file(path):
        files.append(path.as_uri())
        page = context.new_page()
        load(page, path.as_uri())
        expect(page.get_by_text("Saved run")).to_be_visible()
        return page

    context.on("request", check)
    yield open_file
    context.close()
    assert not problems


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def tree(page):
    return page.locator(".tree-block").evaluate_all(READ_TREE)


def test_saved_run_shows_the_same_tree_as_the_live_page(page, start_lab, open_offline, tmp_path):
    lab = start_lab("--nodes", 3, "--no-mine", "--traffic", 0)
    load(page, lab.control_url)
    lab.act(action="pay", to=2, amount=1.5, **{"from": 1})
    lab.act(action="cut", groups=[[1, 2], [3]])
    lab.act(action="mine", node=3)
    lab.act(action="mine", node=1, count=2)
    lab.act(action="heal")
    expect(page.locator('.tree-block[data-state="stale"]')).to_have_count(1)
    expect(page.locator(".tree-marker")).to_contain_text(["Tip of all nodes"])
    with page.expect_download() as download:
        page.get_by_role("link", name="Save").click()
    path = tmp_path / "run.html"
    download.value.save_as(path)
    assert lab.token not in path.read_text()

    saved = open_offline(path)
    expect(saved.locator(".tree-block")).to_have_count(page.locator(".tree-block").count())
    assert tree(saved) == tree(page)
    expect(saved.locator("h1")).to_have_text(page.locator("h1").inner_text())
    expect(saved.locator("#topology .node")).to_have_count(3)

    saved.get_by_role("tab", name="Payments").click()
    expect(saved.get_by_role("tabpanel")).to_contain_text("sends 1.5 coins")
    saved.locator('.tree-block[data-state="active"]:has(.tree-badge)').click()
    expect(saved.get_by_role("tabpanel")).to_contain_text("1.5 coins to")
    expect(saved.locator("a, form")).to_have_count(0)
    saved.locator('[data-node="2"] .body').click()
    expect(saved.get_by_role("tabpanel")).to_contain_text("Mempool")
    expect(saved.locator("a, form")).to_have_count(0)

    saved.locator("#events").get_by_text("The network was split").click()
    expect(saved.locator("#topology .side")).to_have_count(2)
    button(saved, "To the end").click()
    expect(saved.locator("#topology .side")).to_have_count(0)


def test_saved_names_and_labels_stay_text(quarry, start_lab, open_offline, page, tmp_path):
    hostile = "</script><!--<img src=x>"
    scenario = tmp_path / "hostile.toml"
    scenario.write_text(f"[[step]]\ntitle = {json.dumps(hostile)}\ntext = 'Text.'\n")
    lab = start_lab("--scenario", scenario)
    # The first step starts only after the lab is ready.
    wait_until(page, lambda: lab.events("caption"))
    quarry.run("network", "save", tmp_path / "run.html")
    expect(open_offline(tmp_path / "run.html").locator("#lesson h2")).to_have_text(hostile)


def test_replay_of_a_run_steps_through_its_captions(quarry, open_offline, tmp_path):
    scenario, out = tmp_path / "two.toml", tmp_path / "out"
    scenario.write_text(SCENARIO)
    quarry.run("network", "run", scenario, "--out", out, "--record", "events")
    saved = open_offline(out / "replay.html")
    expect(saved.locator(".lp-link strong")).to_have_text(["1", "2"])
    button(saved, "Dashboard (D)").click()
    for name, title, blocks in [("Back", "First", 1), ("Next", "Second", 3)]:
        button(saved, name).click()
        expect(saved.locator("#lesson h2")).to_have_text(title)
        expect(saved.locator(".tree-block")).to_have_count(blocks)
    expect(button(saved, "Restart")).to_have_count(0)
