"""A whole class: the teacher's dashboard and the students' phones, on one lab."""

import csv
import io
import re
from collections.abc import Callable

import pytest
from class_support import ScriptedStudent
from harness import FIND_TIMEOUT_MS, Quarry, free_port, load, wait_until
from playwright.sync_api import Page, expect

NAMES = ["Ada", "Ben", "Cleo"]
# Some responses have no body that Playwright can read afterwards, so the page collects them.
RECORD_RESPONSES = """{
    const send = fetch;
    window.fetch = async (...request) => {
        const response = await send(...request);
        response.clone().text().then((text) => recordResponse([...response.headers] + text), () => {});
        return response;
    };
}"""


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def join(phone, url, name):
    load(phone, url)
    phone.get_by_label("Your name").fill(name)
    button(phone, "Join the class").click()
    expect(phone.locator("#balance")).to_have_text("10 coins")
    return phone


def pay(phone, name, amount):
    """Pays, and returns the txid."""
    phone.get_by_label("Pay to").fill(name)
    # A classmate who has just joined is listed only after the page's next poll.
    expect(phone.locator('.picker [aria-pressed="true"] bdi')).to_have_text(name)
    phone.get_by_label("Amount", exact=True).fill(str(amount))
    with phone.expect_response("**/api/action") as response:
        button(phone, "Pay").click()
    assert response.value.ok, response.value.text()
    return response.value.json()["txid"]


def expect_payment(phone, txid, state):
    expect(phone.locator(f'#payments [data-txid="{txid}"]')).to_have_attribute("data-state", state)


def mine_in_browser(phone):
    """Mines until the student's own chain has a new block of the student."""
    kept = phone.locator('#finds [data-state="kept"]')
    before = kept.count()
    button(phone, "Mine").click()
    button(phone, "Start mining").click()
    expect(kept.nth(before)).to_be_attached(timeout=FIND_TIMEOUT_MS)
    button(phone, "Stop mining").click()
    button(phone, "Wallet").click()


def roster(lab):
    return {student["name"]: student for student in lab.classroom()["students"]}


def expect_one_chain(page, lab):
    wait_until(page, lambda: len({node["tip"] for node in lab.nodes()}) == 1, lab.nodes)


def export(page):
    """Returns the rows of the CSV file by the students' names."""
    with page.expect_download() as download:
        button(page, "Export CSV").click()
    text = download.value.path().read_text(encoding="utf-8")
    assert text[0] == "\ufeff"
    return {row["name"]: row for row in csv.DictReader(io.StringIO(text[1:]))}


def test_three_students_mine_pay_and_double_spend_across_a_split(page, open_phone, start_class):
    lab = start_class("--nodes", 2, "--block-time", "1s")
    load(page, lab.control_url)
    headline = page.get_by_role("heading", level=1)
    expect(page.get_by_role("img", name="QR code")).to_be_visible()
    code = page.locator("#invitation .join-code").inner_text()
    button(page, "Hide the QR code").click()
    ada, ben, cleo = (join(open_phone(), f"{lab.url}join?code={code}", name) for name in NAMES)
    expect(page.locator("#class-bar")).to_contain_text("3 students")
    node = {name: student["node"] for name, student in roster(lab).items()}

    mine_in_browser(cleo)
    gift = pay(cleo, "Ada", 2)
    expect_payment(ada, gift, "confirmed")
    expect(ada.locator("#balance")).to_have_text("12 coins")

    # From here on, the test decides which side finds a block.
    button(page, "Pause mining").click()
    expect(button(page, "Start mining")).to_be_visible()
    lab.act(action="mine", node=1, count=3)
    button(page, "Allow attacks").click()
    expect_one_chain(page, lab)
    page.locator(f'#topology [data-node="{node["Ada"]}"] .body').click()
    button(page, "Cut off Ada").click()
    expect(ada.locator("#reach")).to_contain_text("cannot reach any other node")
    expect(ben.locator("#reach")).to_contain_text("only 3 of the 4 other nodes")

    ada.get_by_label("Hand it directly to the recipient").check()
    purchase = pay(ada, "Ben", 5)
    expect_payment(ben, purchase, "pending")
    lab.act(action="mine", node=node["Ben"])
    expect_payment(ben, purchase, "confirmed")
    button(ada, "Attack").click()
    button(ada, "Take it back").click()
    expect(ada.locator("#attack-result")).to_have_attribute("data-tone", "good")
    lab.act(action="mine", node=node["Ada"], count=2)
    expect(headline).to_have_text(re.compile("The chain has forked.*leads by 1 block"))

    button(page, "Heal").click()
    expect_payment(ben, purchase, "reversed")
    expect(ben.locator("#balance")).to_have_text("10 coins")
    expect(headline).to_contain_text("Reorg")
    expect_one_chain(page, lab)

    rows = export(page)
    assert list(rows) == NAMES
    assert {name: int(row["node"]) for name, row in rows.items()} == node
    assert int(rows["Cleo"]["blocks"]) >= 1
    assert [rows[name]["payments_sent"] for name in ("Ben", "Cleo")] == ["0", "1"]
    for name, phone in zip(NAMES, (ada, ben, cleo)):
        expect(phone.locator("#balance")).to_have_attribute("data-confirmed", rows[name]["balance"])


@pytest.mark.long
def test_student_completes_a_lessons_task_and_returns_with_the_same_coins(
    page, open_phone, start_class
):
    lab = start_class("--nodes", 1, "--block-time", "1s")
    ada = join(open_phone(), lab.join_url(), "Ada")
    ben = ScriptedStudent(lab, "Ben")
    expect_payment(ada, pay(ada, "Ben", 3), "confirmed")
    expect(ada.locator("#balance")).to_have_text(re.compile(r"^6\.9"))
    coins = ada.locator("#balance").get_attribute("data-confirmed")

    load(page, lab.control_url)
    button(page, "Lessons").click()
    page.locator('[data-lesson="signatures"]').click()
    lesson = page.locator("#lesson")
    expect(lesson).to_have_attribute("data-step", "1")
    expect(ada.locator("#panels")).to_be_hidden()
    for step in range(2, lab.events("caption")[-1]["steps"] + 1):
        expect(ada.locator("#lesson h2")).to_have_text(lesson.locator("h2").inner_text())
        button(lesson, "Next").click()
        expect(page.locator(f'#lesson[data-step="{step}"][data-status=""]')).to_be_visible()

    expect(ada.locator("#balance")).to_have_text("10 coins")
    expect(ada.locator("#task")).to_have_attribute("data-done", "false")
    address = ada.locator("[data-field=address] code")
    before = address.get_attribute("data-value")
    button(ada, "Pay 2 coins to Bob").dblclick()
    expect(ada.locator("[data-field=change]")).to_contain_text("7.9")
    expect(address).to_have_attribute("data-value", before)
    button(ada, "Start mining").click()
    expect(ada.locator("#task")).to_have_attribute("data-done", "true", timeout=FIND_TIMEOUT_MS)
    expect(lesson.locator(".task-class")).to_contain_text("1 of 2 students")

    button(page, "Lessons").click()
    button(page, "Back to the class").click()
    expect(ada.locator("#lesson")).to_be_hidden()
    expect(ada.locator("#balance")).to_have_attribute("data-confirmed", coins)
    assert ben.me()["class_balance"] == "13.00000000"
    rows = export(page)
    assert [rows[name]["tasks_completed"] for name in ("Ada", "Ben")] == ["1", "0"]
    assert rows["Ada"]["balance"] == coins


def test_teachers_token_reaches_neither_a_student_nor_the_projector(page, open_phone, start_class):
    lab = start_class("--nodes", 1, "--block-time", "1s")
    phone, texts = open_phone(), []
    phone.context.expose_function("recordResponse", lambda text: texts.append(text))
    phone.context.add_init_script(RECORD_RESPONSES)
    join(phone, lab.join_url(), "Ada")
    expect_payment(phone, pay(phone, lab.nodes()[0]["name"], 1), "confirmed")
    mine_in_browser(phone)
    token = phone.evaluate("localStorage['quarry.token']")
    texts += [phone.content(), phone.evaluate("JSON.stringify([localStorage, sessionStorage])")]
    assert any('"payments"' in text for text in texts)

    node = roster(lab)["Ada"]["node"]
    paths = ["", "join", "api/status", "api/lessons", "api/replay", "api/class/qr"]
    paths += ["api/class/export", "api/access", "api/node/1", f"explorer/{node}/"]
    for path in paths:
        response = phone.request.get(lab.url + path, headers={"Authorization": f"Bearer {token}"})
        texts.append(f"{response.headers} {response.text()}")
    load(phone, f"{lab.url}#node={node}")
    expect(phone.get_by_text("Read-only")).to_be_attached()
    texts.append(phone.content())

    load(page, lab.control_url)
    expect(page.locator(".join-code").first).to_have_text(lab.classroom()["code"])
    texts += [page.url, page.title(), page.content(), lab.classroom()["join_url"]]
    assert [text for text in texts if lab.token in text] == []
    assert token not in page.content()


def test_class_is_private_until_a_browser_has_its_code(
    page: Page, open_phone: Callable[..., Page], quarry: Quarry
) -> None:
    flags, listen = ["--nodes", 1, "--block-time", "1s"], f"127.0.0.1:{free_port()}"
    lab = quarry.start_class(*flags, listen=listen)
    phone = join(open_phone(), lab.join_url(), "Zenobia")
    button(phone, "Chain").click()
    with phone.context.expect_page() as opened:
        phone.get_by_role("link", name="Open your node’s explorer").click()
    expect(opened.value.locator("header .node")).to_have_text("student-1")

    load(page, lab.url)
    private = page.get_by_role("heading", name="This class is private")
    expect(page.get_by_role("link", name="Join the class")).to_be_visible()
    page.get_by_label("Class code").fill("AAAAAA")
    button(page, "Only watch").click()
    expect(page.get_by_role("alert")).to_contain_text("That is not the class code")
    assert "Zenobia" not in page.content()
    page.get_by_label("Class code").fill(f" {lab.classroom()['code'].lower()}")
    button(page, "Only watch").click()
    expect(page.locator("#topology")).to_contain_text("Zenobia")
    expect(private).to_be_hidden()
    load(page)
    expect(page.get_by_text("Read-only")).to_be_visible()
    assert page.url == lab.url

    # After a restart, the teacher's old tab still watches. Another class is closed to it.
    teacher = open_phone(lab.control_url)
    expect(teacher.locator(".join-code").first).to_have_text(lab.classroom()["code"])
    with teacher.expect_download() as download:
        teacher.locator("a.save").dispatch_event("click")
    assert "Zenobia" in download.value.path().read_text()
    quarry.run("network", "down")
    quarry.start_class(*flags, listen=listen)
    expect(teacher.get_by_text("Read-only")).to_be_attached()
    quarry.run("network", "down")
    other = quarry.start_class(*flags, "--class-name", "other", listen=listen)
    expect(private).to_be_visible()
    page.goto(other.control_url)
    expect(page.get_by_role("img", name="QR code")).to_be_visible()
