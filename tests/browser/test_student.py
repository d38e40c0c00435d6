"""The student's page: joining, paying, mining, and what it shows when something goes wrong."""

import pytest
from class_support import ScriptedStudent
from harness import FIND_TIMEOUT_MS, free_port, load
from playwright.sync_api import expect

SMALL_PHONE = {"width": 360, "height": 740}
BLOCK_STORAGE = """for (const name of ["localStorage", "sessionStorage"]) {
    Object.defineProperty(window, name, {get() { throw new DOMException("", "SecurityError"); }});
}"""
# A headless browser never hides a tab.
SET_HIDDEN = """(hidden) => {
    Object.defineProperty(document, "hidden", {value: hidden, configurable: true});
    document.dispatchEvent(new Event("visibilitychange"));
}"""
# Firefox's translator rewrites a text node, and Chrome's replaces it with <font> elements.
TRANSLATE = """() => {
    document.querySelector("#wallet h2").firstChild.nodeValue = "Bezahlen";
    const font = Object.assign(document.createElement("font"), {textContent: "10 Münzen"});
    document.querySelector("#balance").firstChild.replaceWith(font);
}"""
OLDER_LESSON = """
title = "Older"
network = { mining = false, block_time = "1s" }
node = [{ name = "shop" }, { name = "learner" }]

[[step]]
title = "Pay and mine"
text = "Use the tabs."
learner = "learner"
coins = 10
task = [
  { metric = "paid", node = "learner", min = 1 },
  { metric = "balance", node = "learner", min = 20 },
]
"""
FULL_WIDTH = 0xFEE0  # From an ASCII character to its full-width form.
FLAGS = ("--nodes", 1, "--block-time", "1s")


@pytest.fixture
def lab(start_class):
    return start_class(*FLAGS)


@pytest.fixture
def phone(open_phone):
    return open_phone(viewport=SMALL_PHONE)


@pytest.fixture
def ada(phone, lab):
    """The phone of a student who has joined and can spend her first coins."""
    join(phone, lab, "Ada")
    return phone


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def banner(page, kind):
    return page.locator(f'#banners [data-kind="{kind}"]')


def submit_name(page, name):
    page.get_by_label("Your name").fill(name)
    button(page, "Join the class").click()


def join(page, lab, name):
    load(page, lab.join_url())
    submit_name(page, name)
    expect(page.locator("#balance")).to_have_text("10 coins")


def fill_payment(page, name, amount):
    page.get_by_label("Pay to").fill(name)
    page.get_by_label("Amount").fill(amount)


def start_mining(page):
    button(page, "Mine").click()
    button(page, "Start mining").click()
    expect(page.locator("#mine")).to_have_attribute("data-state", "mining")


def roster(lab):
    return [student["name"] for student in lab.classroom()["students"]]


def test_each_rejected_join_says_why(phone, start_class):
    lab = start_class(*FLAGS, "--class-size", 2)
    ScriptedStudent(lab, "Bob")
    code, alert = lab.classroom()["code"], phone.get_by_role("alert")
    load(phone, lab.join_url())
    expect(phone.get_by_label("Class code")).to_have_value(code)

    phone.get_by_label("Class code").fill(code + "X")
    submit_name(phone, "Ada")
    expect(alert).to_contain_text("not the class code")

    phone.get_by_label("Class code").fill("".join(chr(ord(c) + FULL_WIDTH) for c in code.lower()))
    submit_name(phone, "Bob")
    expect(alert).to_contain_text("That name is taken")

    submit_name(phone, lab.nodes()[0]["name"])
    button(phone, "This is me").click()
    expect(alert).to_contain_text("one of the teacher’s nodes")

    submit_name(phone, "A" * 200)
    expect(alert).to_have_attribute("data-code", "bad_name")
    expect(alert).to_contain_text("name")

    lab.act(action="class", locked=True)
    submit_name(phone, "Ada")
    expect(alert).to_contain_text("The class is closed")

    lab.act(action="class", locked=False)
    ScriptedStudent(lab, "Carol")
    submit_name(phone, "Ada")
    expect(alert).to_contain_text("full")
    assert roster(lab) == ["Bob", "Carol"]


def test_released_student_gets_the_coins_back_and_removed_student_is_informed(ada, lab):
    lab.act(action="student", student="Ada", release=True)
    expect(ada.get_by_role("alert")).to_contain_text("no longer signed in")
    submit_name(ada, "Ada")
    expect(ada.locator("#balance")).to_have_text("10 coins")
    assert roster(lab) == ["Ada"]

    # The browser has since joined another class at the same address.
    ada.evaluate("localStorage['quarry.token'] = 'ab'.repeat(16)")
    ada.reload()
    expect(ada.locator("#balance")).to_have_text("10 coins")

    lab.act(action="student", student="Ada", remove=True)
    expect(ada.get_by_role("alert")).to_contain_text("has removed you")
    expect(ada.locator("#balance")).to_have_count(0)


def test_pause_and_stopped_node_are_explained_while_they_last(ada, lab):
    lab.act(action="class", paused=True)
    expect(banner(ada, "paused")).to_contain_text("paused the class")
    expect(button(ada, "Pay")).to_be_disabled()
    lab.act(action="class", paused=False)
    expect(button(ada, "Pay")).to_be_enabled()

    node = lab.classroom()["students"][0]["node"]
    lab.act(action="stop", node=node)
    expect(banner(ada, "node")).to_contain_text("Your node is stopped")
    lab.act(action="start", node=node)
    expect(ada.locator("#banners")).to_be_empty()


@pytest.mark.parametrize("is_storage_blocked", [False, True])
def test_reload_keeps_the_student_signed_in(phone, lab, is_storage_blocked):
    if is_storage_blocked:
        phone.add_init_script(BLOCK_STORAGE)
    join(phone, lab, "Ada")
    load(phone)
    expect(phone.locator("#name")).to_have_text("Ada")
    expect(phone.locator("#balance")).to_have_text("10 coins")
    expect(banner(phone, "storage")).to_have_count(int(is_storage_blocked))


def test_join_whose_response_is_lost_completes_after_a_reload(phone, lab):
    def lose_response(route):
        route.fetch()
        route.abort()

    load(phone, lab.join_url())
    phone.route("**/api/class/join", lose_response)
    submit_name(phone, "Ada")
    expect(phone.get_by_role("alert")).to_contain_text("cannot be reached")
    phone.unroute_all(behavior="wait")
    load(phone)
    expect(phone.locator("#balance")).to_have_text("10 coins")
    assert roster(lab) == ["Ada"]


def test_page_recovers_by_itself_when_the_lab_restarts(phone, quarry):
    listen = f"127.0.0.1:{free_port()}"
    join(phone, quarry.start_class(*FLAGS, listen=listen), "Ada")
    phone.get_by_label("Amount").fill("2,5")

    quarry.run("network", "down")
    expect(banner(phone, "lost")).to_contain_text("connection to the class is lost")
    expect(button(phone, "Pay")).to_be_disabled()

    quarry.start_class(*FLAGS, listen=listen)
    expect(button(phone, "Pay")).to_be_enabled()
    expect(phone.locator("#banners")).to_be_empty()
    expect(phone.locator("#balance")).to_have_text("10 coins")
    expect(phone.get_by_label("Amount")).to_have_value("2,5")


def test_browsers_translation_stays_until_the_text_changes(ada, lab):
    ada.evaluate(TRANSLATE)
    lab.act(action="class", attacks=True)
    expect(button(ada, "Attack")).to_be_visible()
    expect(ada.locator("#balance")).to_have_text("10 Münzen")
    lab.act(action="pay", to="Ada", amount=1, **{"from": 1})
    expect(ada.locator("#balance")).to_have_text("11 coins")
    expect(ada.locator("#wallet h2").first).to_have_text("Bezahlen")


@pytest.mark.long
@pytest.mark.parametrize("names", ["", 'goals = ["Pay anyone", "Own 20 coins"]'])
def test_task_without_a_recipient_or_a_control_has_the_form_and_the_tabs(
    phone, start_class, tmp_path, names
):
    file = tmp_path / "older.toml"
    file.write_text(OLDER_LESSON + names)
    join(phone, start_class("--scenario", file), "Ada")
    expect(phone.locator("#tabs")).to_be_visible(visible=not names)
    fill_payment(phone, "shop", "1")
    button(phone, "Pay").click()
    button(phone, "Mine").click()
    button(phone, "Start mining").click()
    expect(phone.locator("#task")).to_have_attribute("data-done", "true", timeout=FIND_TIMEOUT_MS)


def test_hostile_name_stays_text(ada, open_phone, lab):
    name = "<img src=x onerror=a()>"
    mallory = open_phone(viewport=SMALL_PHONE)
    join(mallory, lab, name)
    expect(mallory.locator("#name")).to_have_text(name)
    expect(button(ada, name)).to_be_visible()

    fill_payment(mallory, "Ada", "1")
    button(mallory, "Pay").click()
    expect(ada.locator("#notices")).to_contain_text(f"{name} paid you 1 coin.")
    expect(ada.locator("#payments")).to_contain_text(f"From {name}")
    for page in (ada, mallory):
        for tab in ("Wallet", "Mine", "Chain", "Network"):
            button(page, tab).click()
            assert page.evaluate("document.documentElement.scrollWidth") == SMALL_PHONE["width"]
        expect(page.locator("img")).to_have_count(0)


def test_form_explains_mistakes_keeps_its_text_and_pays_once(ada, lab):
    bob, result = ScriptedStudent(lab, "Bob"), ada.locator("#pay-result")
    expect(button(ada, "Bob")).to_be_visible()
    for name, amount, message in [
        ("Nobody", "1", "Tap the name"),
        ("Bob", "-1", "Enter an amount"),
        ("Bob", "10", "too few"),
        ("Bob", "0.000000001", "Enter an amount"),
    ]:
        fill_payment(ada, name, amount)
        button(ada, "Pay").click()
        expect(result).to_contain_text(message)

    ada.get_by_label("Medium fee").check()
    fill_payment(ada, "bob", "١٫")
    lab.act(action="student", student="Bob", name="Bobby")
    expect(button(ada, "Bobby")).to_be_visible()
    expect(ada.get_by_label("Amount")).to_be_focused()
    ada.keyboard.type("5")
    button(ada, "Bobby").click()
    ada.locator("#wallet form").evaluate("form => { form.requestSubmit(); form.requestSubmit(); }")
    expect(result).to_have_text("You sent 1.5 coins to Bobby.")
    expect(ada.locator('#payments [data-direction="out"][data-state="confirmed"]')).to_have_count(1)
    expect(ada.locator("#balance")).to_have_text("8.499 coins")
    assert [paid["to"] for paid in lab.events("payment") if paid["label"] is None] == [bob.node]


def test_miner_finds_a_block_that_the_network_accepts(ada, lab):
    start_mining(ada)
    find = ada.locator("#finds li").last
    expect(find).to_be_visible(timeout=FIND_TIMEOUT_MS)
    button(ada, "Stop mining").click()
    with ada.context.expect_page() as opened:
        found = find.get_attribute("data-hash")
        find.get_by_role("link").click()
    expect(opened.value.locator("body")).to_contain_text(found)


def test_only_one_visible_tab_mines(ada, lab):
    start_mining(ada)
    ada.evaluate(SET_HIDDEN, True)
    expect(ada.locator("#mine")).to_have_attribute("data-state", "waiting")
    expect(ada.locator("#mine")).to_contain_text("when this page is visible")
    with ada.expect_request("**/api/class/work"):
        ada.evaluate(SET_HIDDEN, False)

    second = ada.context.new_page()
    load(second, lab.join_url())
    start_mining(second)
    expect(ada.locator("#mine")).to_have_attribute("data-state", "off")
    expect(ada.locator("#mine")).to_contain_text("Another tab is mining")


def test_barred_student_sees_why_mining_cannot_start(ada, lab):
    lab.act(action="student", student="Ada", mining=False)
    button(ada, "Mine").click()
    expect(ada.locator("#mine")).to_contain_text("The teacher has stopped your mining.")
    expect(button(ada, "Start mining")).to_be_disabled()

    lab.act(action="student", student="Ada", mining=True)
    expect(button(ada, "Start mining")).to_be_enabled()
    expect(ada.locator("#mine")).not_to_contain_text("stopped your mining")


def test_browser_that_cannot_hash_requests_no_work(ada):
    requested = []
    ada.on("request", lambda request: requested.append(request.url))
    ada.context.route("**/miner-worker.js", lambda route: route.abort())
    button(ada, "Mine").click()
    button(ada, "Start mining").click()
    expect(ada.locator("#mine")).to_contain_text("cannot run the miner")
    assert not [url for url in requested if url.endswith("/work")]


def test_block_mined_in_private_is_shown_as_stale_after_a_deep_reorg(ada, lab):
    lab.act(action="class", attacks=True)
    button(ada, "Attack").click()
    button(ada, "Leave the network").click()
    button(ada, "Mine in private").click()
    expect(ada.locator("#finds li").first).to_contain_text("Private", timeout=FIND_TIMEOUT_MS)
    button(ada, "Stop mining").click()

    # This is more blocks than the page gets of its chain.
    lab.act(action="mine", node=1, count=30)
    button(ada, "Attack").click()
    button(ada, "Return to the network").click()
    expect(ada.locator("#finds li").first).to_have_attribute("data-state", "stale")


def test_recipient_is_notified_of_a_reversal_but_not_alarmed_by_a_higher_fee(ada, lab):
    bob = ScriptedStudent(lab, "Bob")
    expect(button(ada, "Bob")).to_be_visible()
    lab.act(action="class", attacks=True)
    lab.act(action="mining", on=False)
    lab.act(action="mine", node=bob.node, count=2)
    reversal = ada.locator('#notices [data-kind="reversed"]')

    def row(txid):
        return ada.locator(f'#payments [data-txid="{txid}"]')

    first = bob.pay("Ada", "1")
    expect(row(first)).to_contain_text("Waiting for a block")
    second = bob.pay("Ada", "1", double_spend=first)
    expect(row(second)).to_contain_text("Waiting for a block")
    expect(row(first)).to_have_count(0)
    assert "paid you" not in ada.locator("#notices").inner_text()
    expect(reversal).to_have_count(0)

    bob.pay(bob.node, "1", double_spend=second)
    expect(row(second)).to_contain_text("Reversed")
    expect(reversal.last).to_have_text("The payment of 1 coin from Bob was reversed.")
    expect(reversal).to_have_count(1)
