"""The bounding boxes of the dashboard: nothing overlaps, and nothing is cut.

The page is served from the source tree and reads a made-up event log, so no lab runs.
"""

import itertools
import re
from collections.abc import Iterable, Sequence

import pytest
from fake_log import FakeLab, send
from harness import PHONE, PROJECTOR
from lesson_view import assert_legible
from playwright.sync_api import Locator, Page, expect
from variants import variants

NAMES = ["Granite", "Marble", "Slate", "Basalt", "Quartz", "Flint", "Jade", "Onyx", "Pumice"]
COLORS = ["#3b82f6", "#f59e0b", "#10b981", "#ec4899", "#8b5cf6", "#06b6d4", "#ef4444"]
SCREENS = {"projector": PROJECTOR, "phone": PHONE}
ON_A_PHONE = variants(screen=SCREENS, default=[("phone",)])
ON_A_PROJECTOR = variants(screen=SCREENS, default=[("projector",)])
TOPOLOGIES = ["mesh", "ring", "line", "star", "random"]
CAPTION = (
    "The shop has switched to the branch with more work, as every node must. Its block is stale, "
    "and the friend has the coins. Each further confirmation that the shop waits for costs the "
    "buyer another block, which is why shops wait for several."
)
STUDENT = {"online": True, "mining": True, "may_mine": True, "away": False, "released": False}
STUDENT |= {"blocks": 12, "payments_sent": 10, "payments_received": 11, "tasks": []}
STUDENT |= {"balance": "1209.99990000"}
TASK = {"hint": CAPTION[:180], "learner": 1, "goals": 4, "attacks": True, "coins": None}
TASK |= {"plan": [{"name": None}] * 4, "buttons": []}

# Returns a sentence for each pair of things that overlap, and for each thing that is cut. Things
# are lines of text and the shapes below. What a scrolling element hides does not count as cut.
FIND_FAULTS = """(allowsEllipsis) => {
    const SHAPES = `.node .body, .node .branch, .latency, .tree-block, .tree-fold, .tree-badge,
        .tree-marker, .button, .badge, .meter, .plot, select, input`;
    const name = (e) => `${e.getAttribute("class") ?? e.tagName} "${e.textContent.slice(0, 30)}"`;
    const common = (a, b) => new DOMRect(
        Math.max(a.left, b.left), Math.max(a.top, b.top),
        Math.min(a.right, b.right) - Math.max(a.left, b.left),
        Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top));
    const isWithin = (box, outer) => {
        const part = common(box, outer);
        return part.width > box.width - 1 && part.height > box.height - 1;
    };
    const found = [...document.querySelectorAll(SHAPES)].map((e) => [e, e.getBoundingClientRect()]);
    const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
    while (texts.nextNode()) {
        const range = new Range();
        range.selectNode(texts.currentNode);
        const element = texts.currentNode.parentElement;
        if (element.matches(".number")) continue;
        // The box of a line is higher than its letters.
        const size = parseFloat(getComputedStyle(element).fontSize);
        for (const {x, y, width, height} of range.getClientRects())
            found.push([element, new DOMRect(x, y + (height - size) / 2, width, size)]);
    }

    const faults = [];
    const things = [];
    for (let [element, box] of found) {
        const isShown = () => box.width > 0 && box.height > 0;
        for (let outer = element; outer && isShown(); outer = outer.parentElement) {
            const style = getComputedStyle(outer);
            const clips = style.overflow !== "visible" || outer.matches("body, .card, #topology");
            const limit = outer.getBoundingClientRect();
            if (!clips || isWithin(box, limit)) continue;
            const isShortened = allowsEllipsis && style.textOverflow === "ellipsis";
            if (style.overflow !== "auto" && !isShortened) faults.push(`${name(element)} is cut`);
            box = common(box, limit);
        }
        if (isShown()) things.push({element, box});
    }

    const isRound = ({element}) => element.matches(".body, .branch");
    const centre = ({box}) => [box.x + box.width / 2, box.y + box.height / 2];
    for (const [i, a] of things.entries()) {
        for (const b of things.slice(0, i)) {
            const {width, height} = common(a.box, b.box);
            if (width < 1 || height < 1) continue;
            if (a.element.contains(b.element) || b.element.contains(a.element)) continue;
            // A badge sits on the edge of its own node.
            const [first, second] = [a, b].map(({element}) => element.closest(".body, .branch"));
            if (first && first.parentNode === second?.parentNode) continue;
            const [[ax, ay], [bx, by]] = [centre(a), centre(b)];
            const areApart = Math.hypot(ax - bx, ay - by) >= (a.box.width + b.box.width) / 2;
            if (isRound(a) && isRound(b) && areApart) continue;
            faults.push(`${name(a.element)} overlaps ${name(b.element)}`);
        }
    }

    const sides = [...document.querySelectorAll(".side rect")]
        .map((side) => side.getBoundingClientRect());
    for (const {element, box} of sides.length ? things : []) {
        if (element.closest(".node, .latency, .side") && !sides.some((side) => isWithin(box, side)))
            faults.push(`${name(element)} leaves its side`);
    }
    if (document.documentElement.scrollWidth > innerWidth) faults.push("the page scrolls sideways");
    return faults;
}"""


def edges(topology: str, size: int) -> list[tuple[int, int]]:
    nodes = range(1, size + 1)
    pairs = list(itertools.combinations(nodes, 2))
    line = list(itertools.pairwise(nodes))
    return {
        "mesh": pairs,
        "line": line,
        "ring": [*line, (1, size)],
        "star": [(1, b) for b in nodes[1:]],
        "random": [(a, b) for a, b in pairs if b - a == 1 or (7 * a * b + a + b) % size < 3],
    }[topology]


class Log:
    """The event log of a lab whose nodes have agreed on 12 blocks."""

    serials = itertools.count(1)

    def __init__(self, size: int, topology: str = "mesh", has_long_names: bool = False) -> None:
        self.records: list[dict[str, object]] = []
        self.t = 0.0
        self.nodes = list(range(1, size + 1))
        self.has_long_names = has_long_names
        self.heights = {"": 0}
        self.payments: list[str] = []
        self.add("lab", chain="lab", block_time=2, topology=topology, started_at=next(self.serials))
        for node in self.nodes:
            self.set_state(node, "up")
        for a, b in edges(topology, size):
            self.shape(a, b, 100, None)
            self.add("connection", a=a, b=b, connected=True)
        self.add("shares", shares=[1 / size] * size, mining=True)
        self.add("started")
        self.trunk = self.mine("trunk", "", 12, self.nodes)

    def add(self, kind: str, **fields: object) -> None:
        self.records.append({"t": self.t, "type": kind, **fields})

    def set_state(self, node: int, state: str) -> None:
        turn, index = divmod(node - 1, len(NAMES))
        name = NAMES[index] + (f"-{turn + 1}" if turn else "")
        if self.has_long_names:
            name = f"Workstation-of-Mr-Wambamwomba-{node:02}"
        self.add("node", node=node, name=name, color=COLORS[(node - 1) % len(COLORS)], state=state)

    def shape(self, a: int, b: int, latency_ms: int, bandwidth: int | None) -> None:
        self.add("link", a=a, b=b, latency_ms=latency_ms, jitter_ms=0, bandwidth=bandwidth, up=True)

    def mine(self, branch: str, parent: str, count: int, nodes: Sequence[int]) -> str:
        """Lets `nodes` extend `parent`. Returns their tip. A hash is `branch` and the height."""
        for _ in range(count):
            self.t += 2
            height = self.heights[parent] + 1
            block, miner = f"{branch}{height}", nodes[height % len(nodes)]
            self.heights[block] = height
            self.add(
                "block",
                hash=block,
                parent=parent,
                height=height,
                transactions=1,
                size=1,
                payments=self.payments,
            )
            self.add("block_seen", hash=block, node=miner, mined=True)
            self.t += 0.1
            for node in nodes:
                self.add("block_seen", hash=block, node=node, mined=False)
                self.add("tip", hash=block, node=node, height=height)
            parent = block
        return parent

    def fork(self, lengths: Sequence[int], sides: Sequence[Sequence[int]] = ()) -> list[str]:
        """Partitions the nodes, evenly by default, and lets each side mine. Returns the tips."""
        n, parts = len(self.nodes), len(lengths)
        sides = sides or [self.nodes[i * n // parts : (i + 1) * n // parts] for i in range(parts)]
        self.add("partition", groups=sides)
        return [
            self.mine(branch, self.trunk, length, side)
            for branch, length, side in zip("abcdefgh", lengths, sides, strict=False)
        ]

    def caption(self, **fields: object) -> None:
        defaults = {"step": 6, "steps": 7, "waiting": True, "focus": None}
        self.add("caption", title="The payment is gone", text=CAPTION, **defaults | fields)

    def give_balances(self) -> None:
        for node in self.nodes:
            pending = "10.00000000" if node == 2 else "0.00000000"
            self.add("balance", node=node, confirmed=f"{node * 49}.99000000", pending=pending)

    def enrol(self) -> dict[str, object]:
        """Makes students of all nodes but three. Returns the lab's responses about the class."""
        settings = {"locked": False, "paused": False, "attacks": True}
        self.add("class", **settings)
        names = {r["node"]: r["name"] for r in self.records if r["type"] == "node"}
        students = []
        for node in self.nodes[3:]:
            self.add("student", node=node, away=False, removed=False)
            students.append(STUDENT | {"name": names[node], "node": node, "fast": node == 5})
        url = "http://192.168.178.123:7660/join"
        status = {"code": "WM4XKW", "url": url, "join_url": f"{url}?code=WM4XKW", "size": 80}
        return {
            "status": {"class": status | settings | {"students": students}},
            "qr": {"modules": [f"{pow(7, row + 40, 2**33):033b}" for row in range(33)]},
            "lessons": {
                "lessons": [{"name": n, "title": n, "description": CAPTION[:90]} for n in NAMES],
                "current": None,
                "has_home": True,
            },
        }


@pytest.fixture
def dashboard(fake_lab: FakeLab, screen: str) -> Page:
    return fake_lab.visit(SCREENS[screen])


def show(page: Page, log: Log) -> None:
    """Sends `log` as that of a new lab, and waits until the page has drawn it."""
    marker = f"Log {next(log.serials)} ends."
    log.add("note", level="info", text=marker)
    log.add("clock")
    send(page, log.records)
    expect(page.locator("#events")).to_contain_text(marker)
    expect(page.get_by_role("button", name="Add node")).to_be_visible()
    settle(page)


def settle(page: Page) -> None:
    """Waits for the frame in which the graph and the tree adapt to their new sizes."""
    page.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")


def faults(page: Page, log: Log) -> list[str]:
    """Shows `log`. Only long names may be shortened."""
    show(page, log)
    return page.evaluate(FIND_FAULTS, log.has_long_names)


def block(page: Page, name: str) -> Locator:
    return page.locator(f'.tree-block[data-hash="{name}"]')


def assert_in_view(page: Page, blocks: Iterable[str]) -> None:
    page.locator("#tree").scroll_into_view_if_needed()
    for name in blocks:
        expect(block(page, name)).to_be_in_viewport(ratio=1)


def test_check_finds_overlapping_and_cut_things(page: Page, fake_lab: FakeLab) -> None:
    show(fake_lab.visit(PROJECTOR), Log(12))
    add_rule = "(rule) => document.styleSheets[0].insertRule(rule)"
    page.evaluate(add_rule, ".node { translate: 99px 99px !important }")
    page.evaluate(add_rule, "#header .button { overflow: clip; width: 9px }")
    found = page.evaluate(FIND_FAULTS, False)
    assert 'body "" overlaps body ""' in found
    assert any(re.match("name .* overlaps name ", fault) for fault in found)
    assert 'button "Add node" is cut' in found


@variants(screen=SCREENS, size=[3, 12, 50], default=[("projector", 50), ("phone", 12)])
def test_topologies_fit_whole_and_partitioned(dashboard: Page, size: int) -> None:
    for topology in TOPOLOGIES:
        log = Log(size, topology)
        assert faults(dashboard, log) == [], topology
        expect(dashboard.locator(".node .name")).to_have_count(size if size <= 12 else 0)
        expect(dashboard.locator(".node .number")).to_have_count(size)
        log.fork([3, 2])
        assert faults(dashboard, log) == [], topology
        expect(dashboard.locator(".side text")).to_contain_text(["Branch A", "Branch B"])


@variants(
    screen=SCREENS,
    size=[3, 12, 50],
    has_long_names=[False, True],
    default=[("projector", 12, True)],
)
def test_stopped_nodes_a_slow_link_and_a_caption_fit(
    dashboard: Page, size: int, has_long_names: bool
) -> None:
    for topology in TOPOLOGIES:
        log = Log(size, topology, has_long_names)
        log.shape(1, 2, 2000, 10_000)
        log.caption()
        assert faults(dashboard, log) == [], topology
        assert_drawn(dashboard, "2 s", "10 kbit/s")
        log.fork([2, 1], [log.nodes[:-1], log.nodes[-1:]])
        assert faults(dashboard, log) == [], topology
        log.set_state(2, "stopped")
        log.set_state(3, "unresponsive")
        assert faults(dashboard, log) == [], topology
        assert_drawn(dashboard, "stopped", "not responding")
        expect(dashboard.locator(".node .cross")).to_have_count(2)


def assert_drawn(page: Page, *phrases: str) -> None:
    """Asserts that the graph has these phrases as text, and not only as tooltips."""
    drawn = " ".join(page.locator("#topology text").all_text_contents())
    for phrase in phrases:
        assert phrase in drawn


@ON_A_PHONE
def test_many_sides_fit(dashboard: Page) -> None:
    for size, sides in [(3, 3), (12, 3), (12, 5), (12, 12), (50, 4), (50, 50)]:
        log = Log(size, "random")
        log.add("partition", groups=[[node] for node in log.nodes[: sides - 1]])
        assert faults(dashboard, log) == [], (size, sides)
        expect(dashboard.locator(".side")).to_have_count(sides)


@variants(screen=SCREENS, size=[3, 50], default=[("projector", 50), ("phone", 3)])
def test_panels_fit_in_the_dark_theme(dashboard: Page, size: int) -> None:
    dashboard.emulate_media(color_scheme="dark")
    log = Log(size, "random", has_long_names=True)
    log.fork([2, 1])
    log.add("payment", txid="aa" * 32, to=2, amount="1.00000000", label=None, **{"from": 1})
    show(dashboard, log)
    tabs = [dashboard.get_by_role("tab", name=name) for name in ["Nodes", "Payments"]]
    others = [".rows .opener", '[data-node="1"] .body', '[data-link="1-2"]', '[data-hash="a14"]']
    for opener in [*tabs, *map(dashboard.locator, others)]:
        opener.dispatch_event("click")
        settle(dashboard)
        assert dashboard.evaluate(FIND_FAULTS, True) == [], opener


@ON_A_PHONE
def test_lesson_bar_fits_and_warns_when_the_lesson_goes_differently(dashboard: Page) -> None:
    colors = {}
    for status in [None, "pending", "differs", "stopped"]:
        log = Log(3)
        log.caption(step=7, status=status, waiting=status == "differs")
        assert faults(dashboard, log) == [], status
        expect(dashboard.get_by_role("button", name="Restart")).to_be_in_viewport(ratio=1)
        lesson = dashboard.locator("#lesson")
        colors[status] = lesson.evaluate("(bar) => getComputedStyle(bar).backgroundColor")
    assert colors[None] == colors["pending"] != colors["differs"] == colors["stopped"]


def test_link_label_has_the_delay_and_the_bandwidth(page: Page, fake_lab: FakeLab) -> None:
    log = Log(3)
    log.shape(1, 2, 2000, 10_000)
    log.shape(1, 3, 0, 200_000)
    assert faults(fake_lab.visit(PROJECTOR), log) == []
    labels = page.locator("#topology .latency").all_text_contents()
    assert sorted(labels) == ["100 ms", "2 s, 10 kbit/s", "200 kbit/s"]


@ON_A_PHONE
def test_title_with_a_long_usual_shape_fits(dashboard: Page) -> None:
    log = Log(12, "random")
    for a, b in edges("random", 12)[1:]:
        log.add("link", a=a, b=b, latency_ms=250, jitter_ms=120, bandwidth=200_000, up=True)
    assert faults(dashboard, log) == []
    expect(dashboard.locator("#network-title")).to_contain_text("250 ms ± 120 ms, 200 kbit/s")


@variants(
    screen=SCREENS, has_caption=[False, True], default=[("projector", True), ("phone", False)]
)
def test_fork_point_and_all_tips_are_in_view(dashboard: Page, has_caption: bool) -> None:
    for lengths in [[11, 11], [11, 6], [1, 100], [100, 99], [30, 100, 60], [9, 40, 3, 20, 11]]:
        log = Log(12)
        tips = log.fork(lengths)
        if has_caption:
            log.caption()
        assert faults(dashboard, log) == [], lengths
        assert_in_view(dashboard, [log.trunk, *tips])
        expect(dashboard.locator(".tree-stage .tree-marker")).to_have_count(len(tips))


@ON_A_PHONE
def test_nested_fork_and_a_stopped_node_fit(dashboard: Page) -> None:
    log = Log(6)
    first, second = log.fork([40, 20])
    log.set_state(1, "stopped")
    tips = [log.mine("a", first, 40, [2, 3]), log.mine("x", second, 30, [4, 5])]
    tips.append(log.mine("y", second, 5, [6]))
    assert faults(dashboard, log) == []
    assert_in_view(dashboard, [log.trunk, *tips])
    expect(dashboard.locator(".tree-pinned")).to_have_text("Granite down at 52")


@ON_A_PHONE
def test_reorg_keeps_the_abandoned_branch_in_view(dashboard: Page) -> None:
    log = Log(3)
    loser, winner = log.fork([11, 20])
    log.add("partition", groups=[])
    change = {"old_tip": loser, "new_tip": winner, "disconnected": 11, "connected": 20}
    log.add("reorg", node=1, fork_height=12, **change)
    log.add("tip", node=1, hash=winner, height=32)
    assert faults(dashboard, log) == []
    assert_in_view(dashboard, [log.trunk, loser, winner])


@ON_A_PROJECTOR
def test_fold_counts_its_blocks_and_opens(dashboard: Page) -> None:
    log = Log(3)
    tips = log.fork([100, 100])
    show(dashboard, log)
    fold = dashboard.locator(".tree-fold").first
    shown = dashboard.locator('.tree-block[data-hash^="a"]').count()
    expect(fold).to_have_text(f"+{100 - shown}")
    fold.click()
    assert_in_view(dashboard, ["a14", "b14"])
    dashboard.get_by_role("button", name="Fit to view").click()
    assert_in_view(dashboard, [log.trunk, *tips])
    block(dashboard, "a13").press("ArrowRight")
    expect(block(dashboard, "a14")).to_be_focused()


@ON_A_PHONE
def test_markers_of_nodes_that_fell_behind_fit(dashboard: Page) -> None:
    log = Log(12, has_long_names=True)
    log.payments = ["aa" * 32]
    for node, blocks in enumerate([1, 1, 1, 1, 1, 20, 1, 1], start=1):
        log.set_state(node, "stopped")
        log.trunk = log.mine("trunk", log.trunk, blocks, log.nodes[node:])
    assert faults(dashboard, log) == []
    expect(dashboard.locator(".tree-pinned")).to_contain_text("more")


@ON_A_PROJECTOR
def test_class_of_sixty_fits(page: Page, fake_lab: FakeLab, screen: str) -> None:
    log = Log(63, "random")
    log.give_balances()
    fake_lab.visit(SCREENS[screen], log.enrol())
    log.add("student", node=9, away=True, removed=False)
    log.mine("secret", log.trunk, 2, [9])
    show(page, log)
    expect(page.get_by_role("alert")).to_contain_text("Quartz mines far faster")
    expect(page.locator("tr[data-student]")).to_have_count(60)
    expect(page.locator(".node .number")).to_have_count(63)
    for name in ["Manage Basalt", "Remove", "Show the QR code"]:
        page.get_by_role("button", name=name, exact=True).click()
        settle(page)
        assert page.evaluate(FIND_FAULTS, False) == [], name


@pytest.mark.long
@pytest.mark.parametrize("screen", SCREENS)
def test_notices_of_a_returning_class_fit(page: Page, fake_lab: FakeLab, screen: str) -> None:
    log = Log(63, "random")
    api = log.enrol()
    status = api["status"]["class"]
    status |= {"name": "monday", "readmitting": True, "limited_address": "192.168.178.1"}
    for student in status["students"]:
        student |= {"online": False, "fast": False, "waiting": True}
    show(fake_lab.visit(SCREENS[screen], api), log)
    expect(page.locator("#notice bdi")).to_have_count(60)
    expect(page.locator("#invitation .qr")).to_be_visible()
    settle(page)
    assert page.evaluate(FIND_FAULTS, False) == []


def test_qr_code_is_large_and_dark_on_white_with_a_quiet_zone(
    page: Page, fake_lab: FakeLab
) -> None:
    page.emulate_media(color_scheme="dark")
    log = Log(3)
    show(fake_lab.visit(PROJECTOR, log.enrol()), log)
    code = page.get_by_role("region", name="Join the class").get_by_role("img", name="QR code")
    expect(code).to_be_in_viewport(ratio=1)
    expect(code.locator("rect")).to_have_css("fill", "rgb(255, 255, 255)")
    expect(code.locator("path")).to_have_css("fill", "rgb(0, 0, 0)")
    paper, ink = code.locator("rect").bounding_box(), code.locator("path").bounding_box()
    assert paper["width"] > 450
    assert ink["x"] - paper["x"] == pytest.approx(4 * ink["width"] / 33, abs=1)
    assert page.evaluate(FIND_FAULTS, False) == []


@pytest.mark.parametrize("panel", ["block", "mempool", "revenue", "balances"])
def test_task_its_panel_the_tree_and_the_network_fit_a_projector(
    page: Page, fake_lab: FakeLab, panel: str
) -> None:
    log = Log(4)
    log.give_balances()
    log.caption(step=7, waiting=False, show=panel, task=TASK)
    show(fake_lab.visit(PROJECTOR), log)
    for part in ["#lesson", "#lesson-panel", "#tree", "#topology", "#details"]:
        expect(page.locator(part)).to_be_in_viewport(ratio=1)
    assert page.evaluate(FIND_FAULTS, False) == []


@ON_A_PROJECTOR
def test_balances_are_at_the_nodes(dashboard: Page) -> None:
    for size in [3, 4, 6]:
        log = Log(size)
        log.give_balances()
        log.caption()
        assert faults(dashboard, log) == [], size
        assert_drawn(dashboard, "49.99 coins", "98.99 (+10) coins")
        log.fork([2, 1], [log.nodes[:-1], log.nodes[-1:]])
        assert faults(dashboard, log) == [], size
        if size < 6:
            expect(dashboard.locator(".node .balance")).to_have_count(size)


@variants(students=[3, 30, 200], has_long_names=[False, True], default=[(30, True)])
def test_lesson_view_fits_a_class(
    page: Page, fake_lab: FakeLab, students: int, has_long_names: bool
) -> None:
    log = Log(3 + students, "star", has_long_names)
    api = log.enrol()
    for student in api["status"]["class"]["students"]:
        student["fast"] = False
    log.give_balances()
    log.fork([3, 2])
    log.caption(step=1)
    page.route("**/api/action", lambda route: route.fulfill(json={"done": "done"}))
    show(fake_lab.visit(PROJECTOR, api), log)
    page.keyboard.press("d")
    for step, picture in enumerate(["branches", "network", "balances", "revenue", "goals"], 2):
        log.records = []
        log.caption(step=step, **({"task": TASK} if picture == "goals" else {"show": picture}))
        for node in log.nodes[4:]:
            log.add("task", step=step, node=node, met=1 + node % 4, goals=4)
        send(page, log.records)
        expect(page.locator(f"[data-show={picture}]")).to_be_visible()
        assert_legible(page, f"class-{students}-{has_long_names}-{picture}")
        assert page.evaluate(FIND_FAULTS, has_long_names) == [], picture
    board = page.locator(".goal-board")
    assert sum(map(int, board.locator("strong").all_text_contents())) == students
    expect(board.locator("li").first).to_contain_text(api["status"]["class"]["students"][0]["name"])
    if students <= 30:
        expect(board.locator("bdi")).to_have_count(students)
