"""The playground of `make site`, from a plain file server."""

import json
import re
import tomllib

import pytest
from harness import MINING_TIMEOUT_SECONDS, ROOT, load, wait_until
from lesson_view import assert_legible
from playwright.sync_api import expect
from static_site import THOUSAND_NODES, compressed_size, link

pytestmark = pytest.mark.site

# The buttons that meet each goal of a lesson's task.
TASKS = {
    "hashing": [["Mine a block"]],
    "signatures": [["Pay Bob 2 coins"], ["Mine a block"]],
    "fees": [["Pay with a low fee", "Pay with a high fee"], ["Mine a block"]],
    "difficulty": [["Double"] * 3, ["Halve"] * 4],
    "partition": [["Leave the network"], ["Mine a block"], ["Return to the network"]],
    "double-spend": [["Pay the shop 1 coin"], ["Take the money back"]],
    "eclipse": [
        ["Cut them off"],
        ["Pay the victim", "The attacker mines"],
        ["Spend it again", "Alice mines", "Alice mines", "Reconnect"],
    ],
    "selfish": [["Mine a block"]],
}
# These have what could differ on 32 bits: random graphs, jitter, ties, retargeting and signatures.
COMPARED = {
    "attack": """
        network = { nodes = 12, topology = "random:3", block_time = "20ms", jitter = "3ms", \
            latency = "4ms", bandwidth = "10mbit", traffic = 20, seed = 7 }
        model = { ties = "uniform" }
        node = [{}, { strategy = "selfish", share = 0.3 }]
        step = [{ at = "1s", action = "cut" }, { after = "500ms", action = "heal" }]
        end = { blocks = 200 }""",
    "retargeting": """
        network = { nodes = 4, block_time = "1s", seed = 3 }
        chain = { retarget = "quarry" }
        step = [{ action = "hash_rate", factor = 30 }]
        end = { blocks = 40 }""",
    "signed": """
        network = { nodes = 3, block_time = "100ms" }
        step = [
          { action = "pay", from = 1, to = 2, amount = 5, fee = "0.01", label = "rent" },
          { action = "tamper", payment = "rent", what = "key", amount = 9, via = 1 },
          { height = 5, action = "tamper", payment = "rent", what = "block", amount = 9, via = 1 },
        ]
        end = { blocks = 8 }""",
}
SLOW = {"timeout": MINING_TIMEOUT_SECONDS * 1000}


def press(page, *names):
    for name in names:
        button = page.get_by_role("button", name=name, exact=True).last
        folded = page.locator("#menu").get_by_text(name, exact=True)
        expect(button.or_(folded).first).to_be_attached()
        if folded.count():
            page.locator("[popovertarget=menu]").click()
        button.click()
        expect(page.locator("body.busy")).to_have_count(0)


def save(page, directory):
    with page.expect_download() as download:
        press(page, "Save the run")
    download.value.save_as(directory / "run.html")
    return directory / "run.html"


def test_size():
    assert compressed_size() <= 1_500_000


@pytest.mark.parametrize("name", TASKS)
@pytest.mark.parametrize("screen", ["projector", "phone"])
def test_lesson_is_completed_and_handed_in(page, open_phone, site, tmp_path, name, screen):
    page = open_phone() if screen == "phone" else page
    lesson = tomllib.loads((ROOT / f"src/sim/scenario/builtin/{name}.toml").read_text())
    load(page, site + "#scenario=free-play")
    press(page, "Lessons")
    page.locator(f"[data-lesson={name}]").click()
    for number, step in enumerate((step for step in lesson["step"] if "title" in step), start=1):
        if number > 1:
            press(page, "Next")
        expect(page.locator("#lesson h2")).to_have_text(step["title"], **SLOW)
        assert_legible(page, f"site-{name}-{number:02}")
    expect(page.get_by_text("to hand it in")).to_be_hidden()
    for met, buttons in enumerate(TASKS[name], start=1):
        press(page, *buttons)
        expect(page.locator(".task-goal[data-met=true]")).to_have_count(met, **SLOW)
    expect(page.locator("#lesson")).to_contain_text("Lesson complete")
    assert_legible(page, f"site-{name}-done")
    expect(page.get_by_text("to hand it in")).to_be_visible()
    expect(page.get_by_role("link", name="Run a real node")).to_have_count(int(name == "selfish"))
    assert page.url.endswith(f"#scenario={name}")
    page.goto(save(page, tmp_path).as_uri())
    expect(page.locator("#lesson")).to_contain_text("Lesson complete")


@pytest.mark.parametrize("language", ["en", "es"])
def test_every_question_is_in_sight_on_a_small_phone(open_phone, site, language):
    phone = open_phone(viewport={"width": 390, "height": 664}, locale=language)
    for name in TASKS:
        lesson = tomllib.loads((ROOT / f"src/sim/scenario/builtin/{name}.toml").read_text())
        load(phone, f"{site}#scenario={name}")
        for number, step in enumerate((s for s in lesson["step"] if "title" in s), start=1):
            shown = phone.locator(f'#lesson[data-step="{number}"][data-status=""]')
            expect(shown).to_be_visible(**SLOW)
            expect(shown).to_have_attribute("lang", language)
            assert_legible(phone, f"small-{language}-{name}-{number:02}")
            if "question" in step:
                card, bar = (phone.locator(s).bounding_box() for s in ("#question", ".lesson-bar"))
                assert phone.evaluate("scrollY") == 0
                assert card["y"] + card["height"] <= bar["y"], (name, number)
                # The longest wrong answer takes the most space in the next step.
                choices = phone.locator(".choice").all()
                wrong = [c for at, c in enumerate(choices, start=1) if at != step.get("answer")]
                max(wrong, key=lambda choice: len(choice.inner_text())).click()
            phone.keyboard.press("PageDown")


def test_progress_survives_a_reload_and_free_play_and_is_handed_in(page, site, tmp_path):
    load(page, site)
    expect(page.locator("#front")).to_contain_text("proof-of-work blockchain")
    expect(page.locator(".primary:visible")).to_have_text("Start the first lesson")
    page.get_by_role("link", name="Signatures").click()
    press(page, "The miner gets them", "Next", "A secret that only Alice has")

    def expect_answers():
        expect(page.locator("#question")).to_be_visible()
        expect(page.locator(".resolution")).to_contain_text("You chose: The miner gets them")
        expect(page.locator(".choice[aria-pressed=true]")).to_contain_text("A secret")

    expect_answers()
    load(page)
    expect_answers()
    press(page, "Free play")
    expect(page.locator("#header")).to_contain_text("6 nodes")
    page.go_back()
    expect_answers()
    page.goto(save(page, tmp_path).as_uri())
    expect_answers()
    expect(page.locator("#lesson")).to_contain_text("Right answers: 0 of 1")

    load(page, site)
    page.get_by_role("link", name="Continue: Signatures").click()
    for step in range(2, 8):
        expect(page.locator("#lesson")).to_have_attribute("data-step", str(step))
        press(page, "Next")
    press(page, "Pay Bob 2 coins", "Mine a block")
    expect(page.locator("[data-lesson=signatures]")).to_contain_text("Done!")
    page.once("dialog", lambda dialog: dialog.accept())
    press(page, "Restart")
    expect(page.locator(".choice[aria-pressed=false]")).to_have_count(3)
    load(page, site)
    expect(page.locator("#front li:has(b)")).to_have_text("Signatures ✓")


@pytest.mark.parametrize("name", COMPARED)
def test_records_are_those_of_the_native_simulator(page, site, quarry, tmp_path, name):
    file, out = tmp_path / "scenario.toml", tmp_path / "out"
    file.write_text(COMPARED[name])
    quarry.run("network", "run", file, "--simulate", "--record", "events", "--out", out)
    native = [json.loads(line) for line in (out / "events.jsonl").read_text().splitlines()]

    load(page, site + link(COMPARED[name]))
    expect(page.locator("#events")).to_contain_text("scenario has ended", **SLOW)
    text = save(page, tmp_path).read_text().partition('id="records">')[2]
    records = json.loads(text.partition("</script>")[0])
    records[0]["started_at"] = 0

    def of_network(log):
        return [record for record in log if record["type"] not in ("speed", "clock", "note")]

    assert len(native) > 50
    assert of_network(records) == of_network(native)


def test_scenario_is_edited_and_shared_as_text(page, open_phone, site):
    markup = "<img src=x onerror=alert(1)> é"
    load(page, site + "#scenario=hashing")
    expect(page.locator("#lesson h2")).to_have_text("Who keeps the ledger?")
    press(page, "Edit or share")
    editor = page.get_by_label("Scenario", exact=True)
    editor.fill("title = 1 2")
    press(page, "Get a link")
    expect(page.locator("#editor .refusal")).to_contain_text("line 1")
    editor.fill("[network]\n\nnodes = 'many'\n")
    press(page, "Run")
    expect(page.locator("#editor .refusal")).to_contain_text("line 3")
    selected = "field => field.value.slice(field.selectionStart, field.selectionEnd)"
    assert editor.evaluate(selected) == "nodes = 'many'"
    expect(page.locator("#lesson h2")).to_have_text("Who keeps the ledger?")

    editor.fill(f"[[step]]\ntitle = '{markup}'")
    press(page, "Get a link")
    phone = open_phone(page.get_by_label("Link", exact=True).input_value())
    press(page, "Run")
    for screen in (page, phone):
        expect(screen.locator("#lesson h2")).to_have_text(markup)
        expect(screen.locator("#playground")).to_contain_text("Edited scenario")
    page.go_back()
    expect(page.locator("#lesson h2")).to_have_text("Who keeps the ledger?")


def test_bad_links_are_refused(page, site):
    for address, cause in [
        (link("#" * 50_000_000), "larger than 64 KB"),
        (link(THOUSAND_NODES)[:-8], "incomplete or damaged"),
        (link(THOUSAND_NODES.replace("1000", "20000")), "at most 10000 nodes"),
        (link("[network]\nlinks = 'links.csv'"), "line 2"),
        ("#scenario=<b>", "no scenario “<b>”"),
    ]:
        load(page, site + address)
        expect(page.locator("#playground .refusal")).to_contain_text(cause)
    page.get_by_role("link", name="Go to the first lesson").click()
    expect(page.locator("#lesson h2")).to_have_text("Who keeps the ledger?")
    press(page, "Menu")
    with page.expect_popup() as manual:
        page.get_by_role("link", name="Get real nodes").click()
    expect(manual.value.locator("#real-nodes")).to_be_visible()
    manual.value.get_by_role("link", name="Open the playground").click()
    expect(manual.value).to_have_url(site)


def test_thousands_of_branches_are_counted_and_not_drawn(page, site):
    network = "network = { nodes = 10000, block_time = '1ms', latency = '1s' }"
    load(page, site + link(network + "\nend = { time = '1h' }"))
    expect(page.locator("#tree")).to_contain_text(re.compile(r"not drawn: \d{4}"), **SLOW)
    assert page.locator("#tree .tree-block").count() < 1000
    press(page, "Stop")
    expect(page.locator("#playground")).to_contain_text("The run has stopped.")


def test_busy_worker_is_stopped(page, site):
    """One step mines 1,000 real blocks, during which the worker reads no message."""
    steps = "{ title = 'Ready' }, { action = 'mine', node = 1, count = 1000 }, "
    steps += "{ action = 'pay', from = 1, to = 2, amount = 1, fee = 1, title = 'Done' }"
    load(page, site + link(f"step = [{steps}]"))
    page.get_by_role("button", name="Next").click()
    press(page, "Stop")
    wait_until(page, lambda: not page.workers)
    expect(page.locator("#playground")).to_contain_text("The run has stopped.")
    press(page, "Free play")
    expect(page.locator("#header")).to_contain_text("6 nodes")


def test_thousand_nodes_at_full_speed_are_stopped_and_saved(page, site, tmp_path):
    load(page, site + link(THOUSAND_NODES))
    page.get_by_label("Speed").select_option("3600")
    expect(page.locator("#events")).to_contain_text("found")
    press(page, "Stop", "Run again")
    expect(page.get_by_label("Speed")).to_have_value("1")
    press(page, "Pause mining")
    expect(page.locator("#header")).to_contain_text("mining paused")
    press(page, "Stop")
    page.goto(save(page, tmp_path).as_uri())
    expect(page.locator("#header")).to_contain_text("1,000 nodes")


def test_free_play_takes_a_fee(page, site):
    load(page, site + "#scenario=free-play")
    page.get_by_role("tab", name="Payments").click()
    page.locator("input[name=fee]").fill("0.25")
    press(page, "Pay")
    expect(page.locator("#details")).to_contain_text("0.25")
