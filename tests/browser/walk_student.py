"""A student's phone in the random walk: its steps, and what must be true of its page."""

import walk_checks as checks
from harness import ApiError, call, load
from playwright.sync_api import Error as BrowserError
from playwright.sync_api import expect

AMOUNTS = ["1", "1", "1", "0,5", "9.9", "10", "75", "0", "0.00000001", "", "x"]
WEIGHTS = {"Pay": 6, "tab": 5, "Take it back": 8, "Raise the fee": 4, "Spend again": 8}
WEIGHTS |= {"Start mining": 4, "Leave the network": 3, "Join the class": 8, "reload": 0.5}

LIST_CONTROLS = """() => {
    const kindOf = (control) => {
        if (control.matches("a")) return "link";
        if (control.matches("input")) return control.type;
        if (control.matches("[data-tab]")) return "tab";
        if (control.matches(".chip")) return "recipient";
        return control.ariaLabel ?? control.textContent;
    };
    const selector = "button, a[href], summary, [type=radio], [type=checkbox], #inspection input";
    window.controls = [...document.querySelectorAll(selector)].filter(
        (control) => control.checkVisibility() && !control.matches(":disabled, [aria-disabled=true]"));
    return window.controls.map(kindOf);
}"""

READ_PAGE = """() => {
    const one = (selector) => document.querySelector(selector);
    const data = (selector) => [...document.querySelectorAll(selector)].map(
        (element) => ({...element.dataset}));
    return {
        ...document.body.dataset,
        token: localStorage.getItem("quarry.token"),
        is_joining: one("#join button")?.ariaDisabled === "true",
        overflow: document.documentElement.scrollWidth - document.documentElement.clientWidth,
        name: one("#name")?.textContent,
        caption: one("#lesson h2")?.textContent ?? null,
        status: one("#lesson .caption")?.dataset.status ?? null,
        is_reviewing: one("#reviewing") !== null,
        goals: data("#task [data-met]").map(({met}) => met === "true"),
        has_panels: !one("#panels").hidden,
        has_attacks: one("[data-tab=attack]") !== null,
        banners: data("#banners [data-kind]").map(({kind}) => kind),
        balance: data("#balance")[0],
        blocks: data("#blocks li").map(({hash}) => hash),
        mempool: data("#mempool li").map(({txid}) => txid),
        payments: data("#payments li"),
        reach: one("#reach")?.textContent,
    };
}"""
READ_TEXT = """() => ({
    lines: document.body.innerText.split("\\n"),
    rejections: [...document.querySelectorAll("[data-tone=bad]")].map((p) => p.textContent),
    html: document.documentElement.outerHTML,
})"""


class Phone:
    """A phone that joins a class on creation."""

    def __init__(self, page, lab, name):
        self.page, self._lab, self._name = page, lab, name
        self._code = lab.classroom()["code"]
        self._rejections = set()
        load(page, lab.join_url())
        page.get_by_label("Your name").fill(name)
        page.get_by_role("button", name="Join the class").click()
        expect(page.locator("#name")).to_have_text(name)

    def share_of_steps(self):
        """While a lesson plays, a phone may offer nothing but a reload."""
        return 0.5 if self.page.evaluate(LIST_CONTROLS) else 0.1

    def step(self, random, history):
        """Takes one step. Returns false if the chosen control was gone before it could be used."""
        kinds = self.page.evaluate(LIST_CONTROLS)
        choices = sorted({*kinds, "reload"})
        (kind,) = random.choices(choices, [WEIGHTS.get(kind, 1) for kind in choices])
        history.append(f"{self._name}: {kind}")
        if kind == "reload":
            load(self.page)
            return True
        index = random.choice([at for at, other in enumerate(kinds) if other == kind])
        control = self.page.evaluate_handle("(at) => controls[at]", index).as_element()
        if kind == "link":
            checks.check_link(self.page.context, control)
            return True
        try:
            history[-1] += self._use(control, kind, random)
        except BrowserError as error:
            history[-1] += f" ({checks.obstacle(error)})"
            return False
        return True

    def _use(self, control, kind, random):
        """Returns the values that it has entered, for the history."""
        values = {}
        if kind == "text":
            control.fill(random.choice(AMOUNTS), timeout=2000)
            return ""
        if kind == "radio":
            # The label covers the input.
            control.evaluate("(input) => input.click()")
            return ""
        if kind in ("Pay", "Spend again"):
            names = self.page.locator(".picker bdi").all_text_contents()
            values = {"Pay to": random.choice(names or [""]), "Amount": random.choice(AMOUNTS)}
        elif kind == "Join the class":
            code = random.choice([self._code] * 3 + ["AAAAAA"])
            values = {"Class code": code, "Your name": random.choice([self._name, "Ada", "x" * 99])}
        for label, value in values.items():
            self.page.get_by_label(label, exact=True).fill(value, timeout=2000)
        entered = f" {control.text_content()}" if kind == "tab" else f" {values or ''}".rstrip()
        control.click(timeout=2000)
        return entered

    def check_text(self, history):
        """Fails on a raw message, or on the teacher's token."""
        text = self.page.evaluate(READ_TEXT)
        checks.check_messages(text["lines"])
        assert self._lab.token not in text["html"], "a student's page has the teacher's token"
        rejections = set(filter(None, text["rejections"]))
        history += [f"{self._name} reads: {new}" for new in rejections - self._rejections]
        self._rejections = rejections

    def _has_seat(self, token):
        try:
            call(self._lab.url, "api/class/me", token)
        except ApiError as error:
            if error.status == 403:
                return False
            raise
        return True

    def compare(self, network):
        """Fails unless the page has settled, and agrees with the class and the student's node."""
        page = self.page.evaluate(READ_PAGE)
        try:
            assert page["connection"] == "live", "the page is not connected"
            assert page["overflow"] <= 0, "the page is wider than the phone"
            if page["screen"] == "join":
                assert not page["is_joining"], "a join has not ended"
                assert not self._has_seat(page["token"]), "the page has forgotten its student"
            else:
                check_lesson(page, self._lab)
                check_student(page, network)
        except AssertionError as difference:
            raise AssertionError(f"{self._name}: {difference}\nphone: {page}") from difference


def check_lesson(page, lab):
    lesson = call(lab.url, "api/class/me", page["token"])["lesson"]
    if not lesson:
        assert page["caption"] is None, "no lesson plays"
        return
    assert page["is_reviewing"] == lesson["reviewing"], "wrong review"
    captions = [lesson["caption"]] if lesson["reviewing"] else lab.events("caption")
    assert captions, "the lesson has not begun"
    caption = captions[-1]
    assert page["status"] == caption.get("status"), f"the caption is {caption}"
    if not page["status"]:
        assert page["caption"] == caption["title"], f"the caption is {caption}"
        goals = range((caption.get("task") or {}).get("goals", 0))
        assert page["goals"] == [goal < lesson["met"] for goal in goals], "wrong goals"


def check_student(page, network):
    seats = {student["name"]: student for student in network.students if not student["released"]}
    assert page["name"] in seats, "the class has no such student"
    student, caption = seats[page["name"]], network.latest("caption")
    assert ("paused" in page["banners"]) == network.classroom["paused"], "wrong pause"
    assert ("away" in page["banners"]) == student["away"], "wrong absence"
    # Each task of a built-in lesson has its own screen.
    has_panels = student["node"] is not None and not caption
    assert page["has_panels"] == has_panels, f"the node is {student['node']}"
    task = (caption or {}).get("task") or {}
    if student["node"] is None:
        assert caption and not task.get("learner"), "the student has no node"
        return
    allows_attacks = has_panels and network.classroom["attacks"]
    assert page["has_attacks"] == allows_attacks, f"{allows_attacks=}"
    node = network.by_number.get(student["node"])
    assert ("node" in page["banners"]) == (node is None), "wrong state of the node"
    if node:
        check_node(page, node, network)


def check_node(page, node, network):
    balance = page["balance"] or {}
    shown = tuple(float(balance.get(key, "nan")) for key in ("confirmed", "pending"))
    assert shown == node.balance(), f"the balance is {node.balance()}"
    if not page["has_panels"]:
        return
    assert page["blocks"][:1] == [node.tip], f"the tip is {node.tip}"
    assert all(map(node.has_in_mempool, page["mempool"])), "wrong mempool"
    for payment in page["payments"]:
        txid, states = payment["txid"], ["reversed", "elsewhere"]
        if node.confirmations(txid):
            states = ["confirmed"]
        elif node.has_in_mempool(txid):
            states = ["pending"]
        assert payment["state"] in states, f"{txid} is {states}"
    if "away" not in page["banners"] and not network.private():
        reaches_all = 1 < len(network.reach(node.name)) == len(network.up)
        assert ("reach everyone" in page["reach"]) == reaches_all, f"{reaches_all=}"
