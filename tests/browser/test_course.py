"""A class plays the course, with a projector, one phone, and classmates who use the class's API.

QUARRY_COURSE_STUDENTS sets the size of the class. QUARRY_SHOTS=DIR saves both screens at each step.
"""

import json
import os
import re
import string
import tomllib
from pathlib import Path

import pytest
from class_support import ScriptedStudent
from harness import (
    ASSET_DIRECTORIES,
    FIND_TIMEOUT_MS,
    MINING_TIMEOUT_SECONDS,
    ROOT,
    call,
    load,
    wait_until,
)
from playwright.sync_api import expect

COURSE = ["hashing", "signatures", "fees", "difficulty"]
COURSE += ["partition", "double-spend", "eclipse", "selfish"]
LESSONS = {
    name: tomllib.loads((ROOT / f"src/sim/scenario/builtin/{name}.toml").read_text())
    for name in COURSE
}
# The projector's buttons for each goal of a task of the whole class.
CLASS_TASKS = {
    "difficulty": [["Double"] * 2, ["Halve"] * 2],
    "eclipse": [
        ["Cut them off"],
        ["Pay the victim", "The attacker mines"],
        ["Spend it again", "Alice mines", "Alice mines", "Reconnect"],
    ],
}
STUDENTS = int(os.environ.get("QUARRY_COURSE_STUDENTS", "3"))
SHOTS = os.environ.get("QUARRY_SHOTS")
# What the browser of a small phone leaves to the page.
SCREEN = {"width": 360, "height": 660}

# The generated language has a private-use code, and a Cyrillic letter for each Latin one.
GENERATED = "qaa"
LETTERS = "абцдефгхийклмнопщрстувшжыз"
CIPHER = str.maketrans(string.ascii_letters, LETTERS + LETTERS.upper())
TEXT_KEYS = {
    "title",
    "description",
    "text",
    "question",
    "choices",
    "goals",
    "hint",
    "label",
    "name",
}
# The product, the first node of a class, a URL, a hash or an address, and a key of the keyboard.
NOT_ENGLISH = r"Quarry|Granite|http\S+|\S*/join|\b[0-9a-f]{6,}\b|\b1\w{9}…|\b[A-Z]\b"

# The start of each word that a screen may show only once a caption has used it.
TERMS = r"""node hash block chain nonce min(?:e|ing) miner reward branch wallet output fee key address
    signature confirmed mempool bump difficulty hash\srate partition reorg stale fork confirmation
    double.spend peer eclipse withh revenue txid digest target header tip height transaction byte
    merkle coinbase"""

# Returns the visible texts and attributes, and whatever a disclosure hides if `withDetails` is set.
READ_TEXTS = """(withDetails) => {
    const texts = [document.title];
    const isShown = (element) => element.checkVisibility() || (withDetails &&
        element.lang !== "en" && element.closest("details")?.checkVisibility());
    for (const element of document.body.querySelectorAll(":not(option, noscript)")) {
        if (!isShown(element.matches("title") ? element.parentNode : element)) continue;
        if (element.matches("code")) texts.push(element.textContent);
        else for (const node of element.childNodes) texts.push(node.nodeValue);
        for (const name of ["aria-label", "aria-valuetext", "title", "placeholder", "alt"])
            texts.push(element.getAttribute(name));
    }
    return texts.filter(Boolean);
}"""
CONTROLS = "#lesson :is(input, button[aria-disabled=false])"


def captions(lesson):
    return [step for step in LESSONS[lesson]["step"] if "title" in step]


def lesson_texts(value, key=None):
    if isinstance(value, dict):
        return [text for name, item in value.items() for text in lesson_texts(item, name)]
    if isinstance(value, list):
        return [text for item in value for text in lesson_texts(item, key)]
    return [value] if key in TEXT_KEYS else []


def encipher(text):
    parts = re.split(r"(\{\w+\})", text)
    return "".join(part if at % 2 else part.translate(CIPHER) for at, part in enumerate(parts))


def write_language(directory):
    source = "".join(path.read_text() for path in ASSET_DIRECTORIES[0].rglob("*.js"))
    literals = re.findall(r'\btr(?:Parts|Count|Later)?\(\s*("(?:[^"\\]|\\.)*")', source)
    texts = {*map(json.loads, literals), *lesson_texts(LESSONS)}
    lines = [f"{json.dumps(text)} = {json.dumps(encipher(text))}" for text in texts]
    (directory / "languages").mkdir()
    file = directory / f"languages/{GENERATED}.toml"
    file.write_text("\n".join(['name = "Тест"', "[strings]", *lines]))


def unknown_terms(lesson, step):
    """Returns a pattern for the terms that no caption up to this one has used."""
    read = [caption for name in COURSE[: COURSE.index(lesson)] for caption in captions(name)]
    text = " ".join(f"{each['title']} {each['text']}" for each in read + captions(lesson)[:step])
    terms = [term for term in TERMS.split() if not re.search(rf"(?i)\b{term}", text)]
    return rf"(?i)\b({'|'.join(terms)})"


class Room:
    """A class and its two screens. `faults` collects what they must not show."""

    def __init__(self, lab, projector, phone, language):
        self.lab, self.projector, self.phone, self.language = lab, projector, phone, language
        self.lesson, self.step, self.faults, self.active_steps = None, 0, {}, 0
        self.code = lab.classroom()["code"]
        self.task = phone.locator("#task")
        projector.add_init_script(f"localStorage['quarry.language'] = '{language}'")
        load(projector, lab.control_url)
        load(phone, lab.join_url())
        phone.get_by_label("Language").select_option(language)
        name = phone.get_by_label(self.tr("Your name"))
        name.fill("12")
        self.press("Join the class")
        expect(phone.get_by_role("alert")).to_have_attribute("data-code", "bad_name")
        self.check("join")
        name.fill(self.tr("Ada"))
        self.press("Join the class")
        expect(phone.locator("#name")).to_have_text(self.tr("Ada"))
        self.token = phone.evaluate("localStorage['quarry.token']")
        self.others = [
            ScriptedStudent(lab, self.tr(f"Student {n + 1}")) for n in range(1, STUDENTS)
        ]

    def tr(self, text):
        return text if self.language == "en" else encipher(text)

    def me(self):
        return call(self.lab.url, "api/class/me", self.token)

    def wait_until(self, condition):
        wait_until(self.phone, condition, self.me, MINING_TIMEOUT_SECONDS)

    def press(self, name, page=None):
        (page or self.phone).get_by_role("button", name=self.tr(name), exact=True).click()

    def is_fault(self, text):
        if self.language != "en":
            return re.search("[A-Za-z]", re.sub(f"{self.code}|{NOT_ENGLISH}", "", text))
        # A lesson's title announces its terms.
        return self.lesson and re.search(
            unknown_terms(self.lesson, self.step), text.replace(LESSONS[self.lesson]["title"], "")
        )

    def check(self, moment):
        screens, place = {"phone": self.phone}, "0"
        if self.lesson:
            screens["projector"] = self.projector
            place = f"{COURSE.index(self.lesson) + 1}-{self.lesson}-{self.step:02}"
        for screen, page in screens.items():
            name = f"{place}-{moment}-{screen}"
            for text in filter(self.is_fault, page.evaluate(READ_TEXTS, self.language != "en")):
                self.faults.setdefault(text, name)
            if page.evaluate("document.documentElement.scrollWidth") > page.viewport_size["width"]:
                self.faults[name] = "the page is too wide"
            if SHOTS:
                page.screenshot(path=Path(SHOTS, self.language, f"{name}.png"), full_page=True)

    def expect_step(self, step):
        title = self.tr(captions(self.lesson)[step - 1]["title"])
        for page in (self.projector, self.phone):
            heading = page.locator("#lesson h2")
            expect(heading).to_have_text(title, timeout=MINING_TIMEOUT_SECONDS * 1000)
        self.step = step

    def play_steps(self, lesson):
        """Plays a lesson that has started, up to its task."""
        self.lesson, previous = lesson, {}
        for step, caption in enumerate(captions(lesson), start=1):
            if previous:
                self.projector.keyboard.press("PageDown")
            self.expect_step(step)
            if "question" in previous:
                self.expect_resolution(previous)
            if "question" in caption:
                self.answer(caption["choices"])
            controls = self.phone.locator(CONTROLS)
            if "learner" in caption:
                self.wait_until(controls.count)
                expect(self.phone.locator("#tabs")).to_be_hidden()
            if controls.count():
                self.active_steps += 1
                self.phone.evaluate("scrollTo(0, 0)")
                expect(controls.first).to_be_in_viewport(ratio=1)
            self.check("begin")
            if caption["show"] in ("chain", "mining"):
                self.break_chain(repair=caption["show"] == "mining")
            previous = caption

    def answer(self, choices):
        """The phone always ends with the second choice."""
        for number, student in enumerate(self.others):
            student.answer(self.step, number % len(choices) + 1)
        self.press(choices[0])
        self.press(choices[1])
        expect(self.phone.locator("#question [aria-pressed=true]")).to_have_text(
            self.tr(choices[1])
        )

    def expect_resolution(self, asked):
        answer, resolution = asked.get("answer"), self.phone.locator("#resolution")
        for number in (2, answer or 2):
            expect(resolution).to_contain_text(self.tr(asked["choices"][number - 1]))
        assert resolution.get_attribute("data-right") == (answer and json.dumps(answer == 2))

    def break_chain(self, repair):
        broken = self.phone.locator(".pic-block[data-fault]")
        expect(broken).to_have_count(0)
        for page in (self.phone, self.projector):
            field = page.get_by_label(self.tr("Amount in the block"))
            expect(field).to_have_value("10")
            field.fill("10.00000001")
            expect(page.locator(".pic-block[data-fault]")).to_have_count(3 if repair else 2)
            assert field.evaluate("field => field.scrollWidth <= field.clientWidth")
        self.check("edited")
        for left in (2, 1, 0) if repair else ():
            broken.first.get_by_role("button", name=self.tr("Mine")).click()
            expect(broken).to_have_count(left, timeout=FIND_TIMEOUT_MS)

    def expect_goals(self, met):
        goals = self.task.locator("[data-met=true]")
        expect(goals.nth(met - 1)).to_be_visible(timeout=MINING_TIMEOUT_SECONDS * 1000)
        self.check(f"goal{met}")

    def follow_screen(self, met):
        """Reaches a goal with the only main button that the phone offers."""
        if (self.lesson, met) == ("fees", 2):
            self.press("Raise the fee")
            expect(self.phone.locator("#queue li").first).to_have_attribute("data-own", "")
        self.task.locator(".primary").click()
        self.wait_until(self.task.locator(f".race, [data-met=true]:nth-child({met})").count)
        if self.task.locator(".race").count():
            self.check("mining")
        self.expect_goals(met)

    def do_task(self):
        caption = captions(self.lesson)[-1]
        if self.lesson in CLASS_TASKS:
            for met, buttons in enumerate(CLASS_TASKS[self.lesson], start=1):
                for name in buttons:
                    with self.projector.expect_response("**/api/action"):
                        self.press(name, self.projector)
                self.expect_goals(met)
        else:
            self.begin_for_classmates()
            # Someone else's block can meet a goal too.
            while (met := self.task.locator("[data-met=true]").count()) < len(caption["goals"]):
                self.follow_screen(met + 1)
        expect(self.task).to_have_attribute("data-done", "true")
        self.wait_until(lambda: not self.phone.workers)

    def begin_for_classmates(self):
        """Every other classmate reaches the first goal, so that the projector has progress to show."""
        goal = self.me()["lesson"]["caption"]["task"]["plan"][0]
        for student in self.others[::2]:
            self.wait_until(lambda student=student: student.is_ready(goal["amount"]))
            if goal["control"] == "pay":
                student.pay(goal["to"], goal["amount"])
            elif goal["control"] == "leave":
                student.act(action="leave", node=student.me()["node"])
            else:
                student.mine()

    def review(self):
        """Goes one step back and returns, which leaves a finished task as it was."""
        for key, step, tasks in [("PageUp", self.step - 1, 0), ("PageDown", self.step, 1)]:
            self.phone.locator("#notices button").evaluate_all("all => all.map((b) => b.click())")
            self.projector.keyboard.press(key)
            self.expect_step(step)
            assert self.phone.locator("#task[data-done=true]").count() == tasks
            assert not self.phone.locator("#notices [data-kind=task]").count()
            if not tasks:
                self.check("review")


@pytest.fixture
def open_room(page, open_phone, start_class, tmp_path):
    rooms = []

    def open_one(language, *flags):
        write_language(tmp_path)
        lab = start_class("--lessons", tmp_path, *flags)
        rooms.append(Room(lab, page, open_phone(viewport=SCREEN), language))
        return rooms[0]

    yield open_one
    for room in rooms:
        assert not room.faults, json.dumps(room.faults, indent=1, ensure_ascii=False)


def test_lesson_in_another_language_has_no_english(open_room):
    room = open_room(GENERATED, "--scenario", "double-spend")
    room.play_steps("double-spend")
    room.do_task()
    room.review()
    room.phone.locator("#name").evaluate("name => name.title = 'Your name'")
    assert list(filter(room.is_fault, room.phone.evaluate(READ_TEXTS, True))) == ["Your name"]


@pytest.mark.long
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("language", ["en", GENERATED])
def test_whole_course(open_room, language):
    early = re.findall(unknown_terms("hashing", 3), "A hash, Blocks and a stale tip")
    assert early == ["Block", "stale", "tip"]
    room = open_room(language, "--nodes", 1)
    for lesson in COURSE:
        room.lab.act(action="lesson", name=lesson)
        room.play_steps(lesson)
        room.do_task()
    steps = sum(len(captions(lesson)) for lesson in COURSE)
    print(f"Phones have something to do in {room.active_steps} of {steps} steps.")
    assert 3 * room.active_steps >= 2 * steps


@pytest.mark.long
def test_tabs_in_another_language_have_no_english(open_room):
    room = open_room(GENERATED, "--nodes", 1, "--block-time", "1s")
    phone = room.phone
    room.lab.act(action="class", attacks=True)
    expect(phone.locator("#balance")).to_have_text(room.tr("10 coins"))
    room.press("Mine")
    room.check("introduction")
    room.press("Start mining")
    expect(phone.locator("#finds li").first).to_be_visible(timeout=FIND_TIMEOUT_MS)
    room.lab.act(action="mining", on=False)
    expect(phone.locator("#mine details [lang=en]")).to_contain_text("paused mining")
    room.check("error")
    room.press("Wallet")
    room.press("Student 2")
    for amount, tone in [("x", "bad"), ("9999", "bad"), ("1", "good")]:
        phone.locator("#pay-amount").fill(amount)
        room.press("Pay")
        expect(phone.locator("#pay-result")).to_have_attribute("data-tone", tone)
        room.check(f"pay-{amount}")
    room.press("Attack")
    room.press("Pay someone else")
    room.lab.act(action="class", paused=True)
    expect(phone.locator("#banners [data-kind=paused]")).to_be_visible()
    for tab in ("Wallet", "Mine", "Chain", "Network", "Attack"):
        room.press(tab)
        room.check(tab)


@pytest.mark.long
@pytest.mark.parametrize("wins", [True, False])
def test_partition_task_survives_a_heal_and_reloads_whichever_branch_wins(open_room, wins):
    room = open_room("en", "--scenario", "partition")
    room.play_steps("partition")
    node = room.me()["node"]
    room.follow_screen(1)
    with room.projector.expect_response("**/api/action"):
        room.press("Return to the network", room.projector)
    assert room.me()["away"]
    room.lab.act(action="heal")
    room.lab.act(action="return", node=node)
    room.press("Leave the network")
    expect(room.task).to_have_attribute("data-move", "mine")
    room.follow_screen(2)
    expect(room.task).to_contain_text("Only your node knows")
    load(room.phone)
    room.lab.act(action="mining", on=False)
    count = max(each["height"] for each in room.lab.nodes()) + 15
    room.lab.act(action="mine", node=node if wins else "alice", count=count)
    room.follow_screen(3)
    room.wait_until(lambda: len({each["tip"] for each in room.lab.nodes()}) == 1)
    load(room.phone)
    expect(room.phone.locator("#fate")).to_contain_text("is yours" if wins else "is gone")


@pytest.mark.long
def test_student_pays_again_if_a_block_came_first(open_room):
    room = open_room("en", "--scenario", "double-spend")
    room.play_steps("double-spend")
    room.follow_screen(1)
    room.lab.act(action="mine", node="shop")
    expect(room.task).to_contain_text("A block came first")
    room.task.locator(".primary").click()
    room.press("Take it back")
    room.expect_goals(2)
