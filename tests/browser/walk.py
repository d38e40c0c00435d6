"""A seeded random walk through the dashboard of a real lab (docs/dev/testing.md).

Each step uses one control that the page offers, reloads, or opens, changes or closes a tab. The
page must then come to agree with the nodes.
"""

import argparse
import random
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

import walk_checks as checks
from harness import PROJECTOR, TIMEOUT_SECONDS, Quarry, chromium
from playwright.sync_api import Error as BrowserError
from walk_nodes import Network

# A seed plays the lab at its position, modulo their number.
LABS = [
    ["--no-mine", "--nodes", 3],
    ["--scenario", "double-spend"],
    ["--block-time", "3s", "--nodes", 4, "--topology", "line"],
    ["--scenario", "eclipse"],
    ["--scenario", "partition"],
]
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
}
# How much likelier than other kinds of control these are, so that a walk gets somewhere.
WEIGHTS = {"Next": 8, "Spend again": 8, "Start": 6, "Back to now": 12, "Pay": 4, "node": 4}
WEIGHTS |= {"Heal": 3, "Mine a block": 5, "tab": 3, "Stop": 0.7, "Kill": 0.7, "Restart": 0.7}
WEIGHTS |= {"Add node": 0.4, "reload": 0.5, "new tab": 0.7, "close tab": 0.3, "event": 0.5}

LIST_CONTROLS = """() => {
    const selector = "button, a[href], input[type=range], input[type=checkbox], "
        + ".tree-block, [data-node], [data-link]";
    const kindOf = (control) => {
        if (control.matches(".tree-block")) return "block";
        if (control.matches("[data-node]")) return "node";
        if (control.matches("[data-link]")) return "link";
        if (control.matches("a")) return "explorer";
        if (control.matches("input")) return control.type;
        if (control.role === "tab") return "tab";
        if (control.closest("#events li")) return "event";
        if (control.matches(".opener")) return "opener";
        return (control.ariaLabel ?? control.textContent).replace(/^(Cut off|Link to).*/, "$1");
    };
    window.controls = [...document.querySelectorAll(selector)].filter(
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
    """One lab, the tabs that show it, and the steps so far."""

    def __init__(self, context, lab, seed):
        self.random = random.Random(seed)
        self.context, self.lab = context, lab
        self.history, self.script_errors, self.tabs = [], [], []
        self.page = self.caption = None
        context.add_init_script(EMULATE_TABS)
        context.on("weberror", lambda error: self.script_errors.append(error.error.stack))
        self.open_tab()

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
        self.page.goto(self.lab.control_url)

    def close_tab(self):
        self.tabs.remove(self.page)
        self.page.close()
        self.show(self.tabs[-1])

    def browser_steps(self):
        steps = {"reload": self.page.reload, "Escape": lambda: self.page.keyboard.press("Escape")}
        if len(self.tabs) < MAX_TABS:
            steps["new tab"] = self.open_tab
        if len(self.tabs) > 1:
            steps["other tab"] = lambda: self.show(self.random.choice(self.tabs))
            steps["close tab"] = self.close_tab
        return steps

    def step(self):
        """Takes one step. Returns false if the chosen control was gone before it could be used."""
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
            response = self.context.request.get(control.evaluate("(link) => link.href"))
            # A new block may not have reached the node yet.
            assert response.status in (200, 404), f"{response.url}: {response.status}"
            return True
        try:
            self.use(control, kind)
        except BrowserError:
            self.history[-1] += " (gone)"
            return False
        return True

    def use(self, control, kind):
        if kind == "range":
            control.press(self.random.choice(["ArrowLeft", "Home", "End"]), timeout=2000)
            return
        if kind in ("node", "link", "block"):
            # The middle of a link can be covered by a node, and a block can be out of view.
            self.history[-1] += f" {control.get_attribute('aria-label')}"
            control.dispatch_event("click")
            return
        form = control.evaluate_handle("(control) => control.form ?? null").as_element()
        for field in form.query_selector_all("input, select") if form else []:
            name = field.get_attribute("name")
            # Half of the fields keep what the page proposes.
            if self.random.random() < 0.5:
                continue
            if name in VALUES:
                value = f"{self.random.choice(VALUES[name]):.8f}".rstrip("0").rstrip(".")
                field.fill(value, timeout=2000)
            else:
                value = str(self.random.randint(1, len(field.query_selector_all("option"))))
                field.select_option(value, timeout=2000)
            self.history[-1] += f" {name}={value}"
        control.click(timeout=2000)

    def compare(self, page):
        """Fails unless the page has settled and agrees with the nodes."""
        assert page["connection"] == "live", "the page is not connected"
        assert not page["is_busy"], "an action has not ended"
        network = Network(self.lab)
        assert network.is_ready, "the lab is starting"
        if page["is_replay"]:
            return
        checks.check_headline(page, network)
        checks.check_payments(page, network)
        lesson = page["lesson"]
        if lesson:
            # A tab that has replayed the past may show the ending long after it was new.
            is_new = self.caption not in (None, lesson["title"]) and self.history[-1:] == ["Next"]
            checks.check_lesson(lesson, network, is_new)
        self.caption = lesson and lesson["title"]

    def check(self):
        """Waits until `compare` passes. Errors and raw messages fail at once."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            page = self.page.evaluate(checks.READ_PAGE)
            assert not self.script_errors, self.script_errors
            checks.check_messages(page)
            if page["toast"].startswith("Not done") and page["toast"] not in self.history[-2:]:
                self.history.append(page["toast"])
            try:
                self.compare(page)
            # A node can stop, and the lab restart, between two calls.
            except (AssertionError, KeyError, OSError, RuntimeError, TypeError) as difference:
                if time.monotonic() > deadline:
                    raise AssertionError(f"{difference!r}\npage: {page}") from difference
                self.page.wait_for_timeout(200)
            else:
                return


def walk(browser, seed, steps):
    """Walks one lab, and returns the history. A failure names the steps and a screenshot."""
    with Quarry() as quarry:
        lab = quarry.start_lab(*LABS[seed % len(LABS)])
        context = browser.new_context(viewport=PROJECTOR, reduced_motion="reduce")
        context.set_default_timeout(TIMEOUT_SECONDS * 1000)
        walker, taken = Walk(context, lab, seed), 0
        try:
            walker.check()
            for _ in range(3 * steps):
                taken += walker.step()
                # The page draws an action's effect in its next frame.
                walker.page.evaluate("new Promise(requestAnimationFrame)")
                walker.check()
                if taken == steps:
                    return walker.history
            raise AssertionError("most controls could not be used")
        except (AssertionError, BrowserError) as failure:
            screenshot = Path(tempfile.gettempdir()) / f"quarry-dashboard-walk-{seed}.png"
            walker.page.screenshot(path=screenshot)
            last = "\n  ".join(walker.history[-30:])
            message = f"seed {seed}, step {taken}: {failure}\nsee {screenshot}; after\n  {last}"
            raise AssertionError(message) from failure
        finally:
            context.close()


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
    for name, default in [("seeds", 10), ("steps", 200), ("first", 1), ("jobs", 3)]:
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
