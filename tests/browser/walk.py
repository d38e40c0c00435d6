"""A seeded random walk through the dashboard of a real lab (docs/dev/testing.md).

Each step uses one control that the page offers, reloads, or opens, changes or closes a tab. In a
class, half of the steps are those of a student's phone. Every page must then come to agree with
the nodes.
"""

import argparse
import functools
import random
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import walk_checks as checks
from harness import (
    MINING_TIMEOUT_SECONDS,
    Quarry,
    chromium,
    load,
    new_context,
    new_phone,
)
from playwright.sync_api import Error as BrowserError
from playwright.sync_api import expect
from walk_nodes import Network
from walk_student import Phone

# A seed plays the lab at its position, modulo their number.
LABS = [
    ["--no-mine", "--nodes", 3],
    ["--scenario", "double-spend"],
    ["--block-time", "3s", "--nodes", 4, "--topology", "line"],
    ["--scenario", "eclipse"],
    ["--class", "--nodes", 2, "--block-time", "3s"],
    ["--scenario", "partition"],
    ["--class", "--scenario", "hashing"],
    ["--scenario", "signatures"],
    ["--class", "--scenario", "fees"],
    ["--scenario", "difficulty"],
    ["--scenario", "selfish"],
]
STUDENTS = ["Ada", "<b>Bo</b>"]
MAX_NODES = 6
# One more than the connections that a browser opens to one server.
MAX_TABS = 7
VALUES = {
    "amount": [1, 1, 1, 0.5, 10, 49.99, 75, 0, 0.00000001],
    "rate": [0, 0, 1, 3],
    "share": [0, 10, 50, 90, 100],
    "latency": [0, 0, 20, 200, 3000],
    "jitter": [0, 0, 10],
    "bandwidth": [0, 0, 200, 10000],
    "fee": [0.00000001, 0.00001, 0.001, 0.01, 100],
    "factor": [0.5, 1, 2],
    "count": [1, 1, 3],
}
NAMES = ["Cy", "Ada", "<i>Di</i>", "Émile", "shop", "7", " "]
# How much likelier than other kinds of control these are, so that a walk gets somewhere.
WEIGHTS = {"Next": 8, "Spend again": 8, "Start": 6, "Back to now": 12, "Pay": 4, "node": 4}
WEIGHTS |= {"Heal": 3, "Mine a block": 5, "tab": 3, "Stop": 0.7, "Kill": 0.7, "Restart": 0.7}
WEIGHTS |= {"Add node": 0.4, "reload": 0.5, "new tab": 0.7, "close tab": 0.3, "event": 0.5}
WEIGHTS |= {"Back": 2, "Allow attacks": 6, "Resume the class": 6, "Unlock joining": 6}
WEIGHTS |= {"Hide the QR code": 12, "Back to the class": 4, "Lessons": 0.3, "Next lesson": 0.5}
WEIGHTS |= {"Dashboard (D)": 12}

FIELDS = "input:not([type=checkbox]), select"
LIST_CONTROLS = """() => {
    const selector = "button, a[href], input[type=range], input[type=checkbox], "
        + "#lesson-panel input, .tree-block, [data-node], [data-link]";
    const kindOf = (control) => {
        if (control.matches(".tree-block")) return "block";
        if (control.matches("[data-node]")) return "node";
        if (control.matches("[data-link]")) return "link";
        if (control.matches("a")) return "explorer";
        if (control.matches("[data-lesson]")) return "lesson";
        if (control.matches("input")) return control.type;
        if (control.role === "tab") return "tab";
        if (control.closest("#events li")) return "event";
        if (control.matches(".opener")) return "opener";
        const label = control.ariaLabel ?? control.textContent;
        return label.replace(/^(Cut off|Link to|Remove).*/, "$1");
    };
    // An open list covers the page.
    const root = document.querySelector(":popover-open") ?? document;
    window.controls = [...root.querySelectorAll(selector)].filter(
        (control) => control.checkVisibility() && !control.matches(":disabled, [aria-disabled=true]"));
    return window.controls.map(kindOf);
}"""

# A headless browser shows all of its tabs at once.
EMULATE_TABS = """{
    let isHidden = false;
    Object.defineProperty(document, "hidden", { get: () => isHidden });
    Object.defineProperty(document, "visibilityState", {
        get: () => (isHidden ? "hidden" : "visible"),
    });
    window.setHidden = (hidden) => {
        isHidden = hidden;
        document.dispatchEvent(new Event("visibilitychange"));
    };
}"""


class Walk:
    """One lab, the tabs and phones that show it, and the steps so far."""

    def __init__(self, browser, lab, seed, timeout_seconds):
        self.timeout_seconds = timeout_seconds
        self.random = random.Random(seed)
        self.history, self.problems, self.tabs = [], [], []
        self.context, self.lab = new_context(browser, self.problems), lab
        self.page = self.caption = None
        self.context.add_init_script(EMULATE_TABS)
        self.open_tab()
        names = STUDENTS if "class" in lab.status else []
        self.phones = [Phone(new_phone(browser, self.problems), lab, name) for name in names]

    def close(self):
        for page in [self.page, *(phone.page for phone in self.phones)]:
            page.context.close()

    def show(self, page):
        if self.page in self.tabs:
            self.page.evaluate("setHidden(true)")
        self.page = page
        page.evaluate("setHidden(false)")

    def open_tab(self):
        if self.page in self.tabs:
            self.page.evaluate("setHidden(true)")
        self.page = self.context.new_page()
        self.tabs.append(self.page)
        load(self.page, self.lab.control_url)

    def close_tab(self):
        self.tabs.remove(self.page)
        self.page.close()
        self.show(self.tabs[-1])

    def browser_steps(self):
        steps = {"reload": lambda: load(self.page)}
        for key in ("Escape", "PageDown", "PageUp", "d"):
            steps[key] = functools.partial(self.page.keyboard.press, key)
        if len(self.tabs) < MAX_TABS:
            steps["new tab"] = self.open_tab
        if len(self.tabs) > 1:
            steps["other tab"] = lambda: self.show(self.random.choice(self.tabs))
            steps["close tab"] = self.close_tab
        return steps

    def step(self):
        """Takes one step. Returns false if the chosen control was gone before it could be used."""
        phone = self.phones and self.random.choice(self.phones)
        if phone and self.random.random() < phone.share_of_steps():
            return phone.step(self.random, self.history)
        kinds, own = self.page.evaluate(LIST_CONTROLS), self.browser_steps()
        choices = sorted({*kinds, *own})
        if kinds.count("node") >= MAX_NODES and "Add node" in choices:
            choices.remove("Add node")
        (kind,) = self.random.choices(choices, [WEIGHTS.get(kind, 1) for kind in choices])
        self.history.append(kind)
        if kind in own:
            own[kind]()
            return True
        index = self.random.choice([at for at, other in enumerate(kinds) if other == kind])
        control = self.page.evaluate_handle("(at) => controls[at]", index).as_element()
        if kind == "explorer":
            checks.check_link(self.context, control)
            return True
        try:
            self.use(control, kind)
        except BrowserError as error:
            self.history[-1] += f" ({checks.obstacle(error)})"
            return False
        return True

    def use(self, control, kind):
        if kind == "range":
            control.press(self.random.choice(["ArrowLeft", "Home", "End"]), timeout=2000)
            return
        if kind == "text":
            control.fill(
                str(self.random.choice([*VALUES["amount"], "", "x", "1e99"])), timeout=2000
            )
            return
        if kind == "lesson":
            self.history[-1] += f" {control.get_attribute('data-lesson')}"
        if kind in ("node", "link", "block"):
            # The middle of a link can be covered by a node, and a block can be out of view.
            self.history[-1] += (
                f" {control.get_attribute(f'data-{kind}') or control.text_content()}"
            )
            control.dispatch_event("click")
            return
        form = control.evaluate_handle("(control) => control.form ?? null").as_element()
        for field in form.query_selector_all(FIELDS) if form else []:
            name = field.get_attribute("name")
            # Half of the fields keep what the page proposes.
            if self.random.random() < 0.5:
                continue
            if name in VALUES:
                value = f"{self.random.choice(VALUES[name]):.8f}".rstrip("0").rstrip(".")
                field.fill(value, timeout=2000)
            elif name == "name":
                field.fill(value := self.random.choice(NAMES), timeout=2000)
            else:
                options = field.evaluate("(list) => [...list.options].map(({value}) => value)")
                value = self.random.choice(options)
                field.select_option(value, timeout=2000)
            self.history[-1] += f" {name}={value}"
        control.click(timeout=2000)

    def press(self, name):
        """Uses a button of the lesson."""
        self.history.append(name)
        self.page.locator("#lesson").get_by_role("button", name=name, exact=True).click()
        self.check()

    def start_lesson(self, captions):
        """Plays up to `captions` captions. Back and Next must then lead through them again."""
        lesson = self.page.locator("#lesson")
        expect(lesson).to_have_attribute("data-step", "1")
        last = self.lab.events("caption")[-1]["steps"]
        reached = self.random.randint(2, max(2, min(last, captions)))
        for step in range(2, reached + 1):
            self.press("Next")
            expect(self.page.locator(f'#lesson[data-step="{step}"][data-status=""]')).to_be_visible(
                timeout=self.timeout_seconds * 1000
            )
            self.check()
        self.press("Dashboard (D)")
        titles = {c["step"]: c["title"] for c in self.lab.events("caption") if "status" not in c}
        earliest = self.random.randint(max(1, reached - 2), reached - 1)
        moves = [("Back", step) for step in range(reached - 1, earliest - 1, -1)]
        for name, step in moves + [("Next", step) for step in range(earliest + 1, reached + 1)]:
            self.press(name)
            expect(lesson.locator("h2")).to_have_text(titles[step])

    def restart_lesson(self):
        """Restart must lead to the first caption of a new run, from wherever the walk has ended."""
        load(self.page)
        self.check()
        if not self.lab.request("api/lessons")["current"]:
            return
        before = self.lab.events("lab")
        self.page.on("dialog", lambda dialog: dialog.accept())
        self.press("Restart")
        self.check(lambda page: self.lab.events("lab") != before and page["lesson"]["step"] == 1)

    def compare(self, page):
        """Fails unless the pages have settled and agree with the nodes."""
        assert page["connection"] == "live", "the page is not connected"
        assert not page["is_busy"], "an action has not ended"
        network = Network(self.lab)
        assert network.is_ready, "the lab is starting"
        for phone in self.phones:
            phone.compare(network)
        if page["is_replay"]:
            return
        if page["is_dashboard"]:
            checks.check_roster(page, network)
            checks.check_headline(page, network)
            checks.check_payments(page, network)
        lesson = page["lesson"]
        if lesson:
            # A tab that has replayed the past may show the ending long after it was new.
            is_new = self.caption not in (None, lesson["title"]) and self.history[-1:] == ["Next"]
            checks.check_lesson(lesson, network, is_new)
        self.caption = lesson and lesson["title"]

    def check(self, condition=None):
        """Waits until `compare` and `condition` pass. Errors and raw messages fail at once."""
        # The page draws an action's effect in its next frame.
        self.page.evaluate("new Promise(requestAnimationFrame)")
        deadline = time.monotonic() + self.timeout_seconds
        while True:
            page = self.page.evaluate(checks.READ_PAGE)
            assert not self.problems, self.problems
            checks.check_messages([page["title"], page["reason"], *page["messages"]])
            for phone in self.phones:
                phone.check_text(self.history)
            if page["toast"].startswith("Not done") and page["toast"] not in self.history[-2:]:
                self.history.append(page["toast"])
            try:
                assert not condition or condition(page), "the step has had no effect"
                self.compare(page)
            # A node can stop, and the lab restart, between two calls.
            except (AssertionError, KeyError, OSError, RuntimeError, TypeError) as difference:
                if time.monotonic() > deadline:
                    raise AssertionError(f"{difference!r}\npage: {page}") from difference
                self.page.wait_for_timeout(200)
            else:
                return


def walk(browser, seed, steps, timeout_seconds=MINING_TIMEOUT_SECONDS):
    """Walks one lab, and returns the history. A failure names the steps and a screenshot."""
    with Quarry() as quarry:
        flags = LABS[seed % len(LABS)]
        walker, taken = Walk(browser, quarry.start_lab(*flags), seed, timeout_seconds), 0
        try:
            walker.check()
            if "--scenario" in flags:
                walker.start_lesson(captions=steps // 4)
            for _ in range(3 * steps):
                taken += walker.step()
                walker.check()
                if taken == steps:
                    walker.restart_lesson()
                    return walker.history
            raise AssertionError("most controls could not be used")
        except (AssertionError, BrowserError) as failure:
            screenshot = Path(tempfile.gettempdir()) / f"quarry-dashboard-walk-{seed}.png"
            walker.page.screenshot(path=screenshot)
            for number, phone in enumerate(walker.phones, start=1):
                phone.page.screenshot(path=screenshot.with_suffix(f".phone-{number}.png"))
            last = "\n  ".join(walker.history[-30:])
            message = f"seed {seed}, step {taken}: {failure}\nsee {screenshot}; after\n  {last}"
            raise AssertionError(message) from failure
        finally:
            walker.close()


def walk_in_own_browser(seed, steps, is_verbose):
    with chromium() as browser:
        try:
            history = walk(browser, seed, steps)
        except AssertionError as failure:
            print(failure, flush=True)
            return False
    lab = " ".join(map(str, LABS[seed % len(LABS)]))
    print(f"seed {seed} ({lab}): {steps} steps", *history * is_verbose, sep="\n  ", flush=True)
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in [("seeds", len(LABS)), ("steps", 200), ("first", 1), ("jobs", 3)]:
        parser.add_argument(f"--{name}", type=int, default=default)
    parser.add_argument("--verbose", action="store_true", help="print every step")
    args = parser.parse_args()
    with ProcessPoolExecutor(args.jobs) as pool:
        walks = [
            pool.submit(walk_in_own_browser, seed, args.steps, args.verbose)
            for seed in range(args.first, args.first + args.seeds)
        ]
        passed = sum(result.result() for result in walks)
    print(f"{passed} of {args.seeds} walks of {args.steps} steps passed")
    return int(passed < args.seeds)


if __name__ == "__main__":
    sys.exit(main())
