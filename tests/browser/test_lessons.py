"""Plays each built-in lesson in the lesson view, and does its task there as a lone learner."""

import tomllib

import pytest
from class_support import ScriptedStudent
from harness import (
    MINING_TIMEOUT_SECONDS,
    PHONE,
    PROJECTOR,
    ROOT,
    TIMEOUT_SECONDS,
    load,
    wait_until,
)
from lesson_view import assert_legible
from playwright.sync_api import expect
from variants import variants

LESSONS = ROOT / "src/sim/scenario/builtin"
COURSE = ["hashing", "signatures", "fees", "difficulty"]
COURSE += ["partition", "double-spend", "eclipse", "selfish"]


class Lesson:
    """A lesson that plays in the lesson view. Each caption that it passes must fit the screen."""

    def __init__(self, page, lab, name, timeout_seconds):
        self.page, self.lab, self.name, self._seconds = page, lab, name, timeout_seconds
        steps = tomllib.loads((LESSONS / f"{name}.toml").read_text())["step"]
        self.captions = [step for step in steps if "title" in step]
        self.titles = [caption["title"] for caption in self.captions]
        self.numbers = {node["name"]: number for number, node in enumerate(lab.nodes(), start=1)}
        self.panel = page.locator("#lesson-panel")
        self._position = 0
        load(page, lab.control_url)
        self.expect_caption(self.titles[0])

    def button(self, name):
        return self.page.get_by_role("button", name=name, exact=True)

    def field(self, name):
        return self.panel.locator(f"[data-field={name}]")

    def expect_caption(self, title):
        expect(self.page.locator("#lesson h2")).to_have_text(title, timeout=self._seconds * 1000)
        assert_legible(self.page, f"{self.name}-{self.titles.index(title) + 1:02}")

    def go_to(self, title):
        """Clicks Next up to a caption. The lab shows each caption only if it is true."""
        for position in range(self._position + 1, self.titles.index(title) + 1):
            self.button("Next").click()
            self.expect_caption(self.titles[position])
            self._position = position

    def go_to_task(self):
        self.go_to(self.titles[-1])
        expect(self.page.locator(".task-goal")).to_contain_text(self.captions[-1]["goals"])
        assert not any(record["met"] for record in self.lab.events("task"))

    def wait_until(self, condition):
        wait_until(self.page, condition, seconds=self._seconds)

    def expect_goals(self, met):
        self.wait_until(lambda: any(record["met"] >= met for record in self.lab.events("task")))

    def expect_completion(self):
        expect(self.page.locator("#lesson")).to_contain_text("Lesson complete")
        last = self.lab.events("task")[-1]
        assert last["met"] == last["goals"]
        self.button("Hint").click()
        expect(self.page.locator(".hint")).to_be_visible()
        assert_legible(self.page, f"{self.name}-done")

    def press(self, *names):
        """Uses buttons of the task, and returns the lab's last response."""
        for name in names:
            with self.page.expect_response("**/api/action") as response:
                self.button(name).click()
            assert response.value.ok, response.value.text()
            expect(self.page.locator("body.busy")).to_have_count(0)
        return response.value.json()

    def switch_to(self, view):
        self.page.keyboard.press("d")
        expect(self.page.locator("body")).to_have_attribute("data-view", view)

    def expect_lanes(self, *texts):
        lanes = self.panel.locator(".lp-followers")
        expect(lanes).to_have_text(texts, use_inner_text=True, ignore_case=True)

    def submit(self, tab, button, **values):
        """Fills in the form that has `button`. The keys of `values` are the fields' names."""
        self.page.get_by_role("tab", name=tab).click()
        form = self.page.locator("#details form").filter(has=self.button(button))
        for name, value in values.items():
            field = form.locator(f"[name={name}]")
            if value in self.numbers:
                field.select_option(label=value)
            else:
                field.fill(str(value))
        with self.page.expect_response("**/api/action") as response:
            form.get_by_role("button").click()
        assert response.value.ok, response.value.text()
        return response.value.json()

    def pay(self, sender, recipient, amount, **options):
        values = {"from": sender, "to": recipient, "amount": amount, **options}
        return self.submit("Payments", "Pay", **values)["txid"]

    def mine(self, node, count=1):
        return self.submit("Mining", "Mine", node=node, count=count)["blocks"]

    def txid(self, label):
        return next(p["txid"] for p in self.lab.events("payment") if p["label"] == label)

    def inspection(self, kind):
        return [record for record in self.lab.events("inspection") if record["kind"] == kind][-1]

    def balance(self, node):
        return self.panel.locator(f"li[data-node='{self.numbers[node]}'] > strong")

    def expect_balances(self):
        """Waits until the panel has the latest balance of every node."""
        read = "rows => rows.map((row) => [Number(row.dataset.node), row.dataset.confirmed])"

        def agree():
            logged = {record["node"]: record["confirmed"] for record in self.lab.events("balance")}
            shown = dict(self.panel.locator("li[data-node]").evaluate_all(read))
            return shown == logged and len(shown) == len(self.numbers)

        self.wait_until(agree)

    def expect_txids(self, selector, txids):
        rows = self.panel.locator(selector)
        expect(rows).to_have_count(len(txids))
        for position, txid in enumerate(txids):
            expect(rows.nth(position)).to_have_attribute("data-txid", txid)


@pytest.fixture
def play(page, start_lab):
    return lambda name: Lesson(page, start_lab("--scenario", name), name, TIMEOUT_SECONDS)


@pytest.fixture(params=["simulated", pytest.param("real", marks=pytest.mark.long)])
def play_with_miners(page, start_lab, request):
    """Plays a lesson that waits for many blocks, which takes real miners up to minutes."""
    flags, seconds = {
        "simulated": (["--simulate", "--speed", 6], TIMEOUT_SECONDS),
        "real": ([], MINING_TIMEOUT_SECONDS),
    }[request.param]
    return lambda name: Lesson(page, start_lab("--scenario", name, *flags), name, seconds)


def test_hashing(play):
    lesson = play("hashing")
    amount = lesson.page.get_by_label("Amount in the block")
    path = lesson.panel.locator("[data-path] code")
    response = lesson.panel.locator(".pic-verdict")
    block_hash = lesson.field("hash").locator("code")

    def values(codes):
        return codes.evaluate_all("codes => codes.map((code) => code.dataset.value)")

    def expect_block(kind):
        inspection = lesson.inspection(kind)
        block = inspection["block"]
        expect(block_hash).to_have_attribute("data-value", block["hash"])
        root = bytes.fromhex(block["header"])[36:68][::-1].hex()
        assert values(path)[::2] == [inspection["txid"], root]
        passes = str(block["meets_target"]).lower()
        expect(lesson.field("valid")).to_have_attribute("data-passes", passes)

    lesson.go_to("A block is a list of payments")
    lesson.button("Nothing").click()
    lesson.go_to("Change the block, and its hash changes")
    expect(lesson.page.locator(".resolution > :not(small)")).to_have_text(
        ["Answer: It changes completely", "You chose: Nothing"]
    )
    lesson.go_to("Bob tries to cheat")
    expect_block("original")
    real_path = values(path)
    assert len(real_path) == 3
    amount.fill("40")
    expect(path.first).not_to_have_attribute("data-value", real_path[0])
    assert not set(values(path)) & set(real_path)
    predicted = block_hash.get_attribute("data-value")
    amount.fill("ten")
    expect(amount).to_have_attribute("aria-invalid", "true")
    lesson.button("Undo").click()
    expect(amount).to_have_value("10")
    expect_block("original")

    lesson.go_to("A node rejects the changed block")
    expect_block("block")
    assert lesson.inspection("block")["block"]["hash"] == predicted
    expect(response).to_contain_text("too few zeros")
    expect(response.locator("code")).to_contain_text("high-hash")
    lesson.go_to("Mined again, it is only a short branch")
    expect_block("mined_block")
    expect(response).to_contain_text("keeps its chain")
    lesson.button("Back").click()
    expect_block("block")
    lesson.button("Next").click()
    expect_block("mined_block")

    amount.fill("ten")
    expect(lesson.button("Send it as it is")).to_be_disabled()
    amount.fill("0,5")
    lesson.button("Send it as it is").click()
    expect(response).to_contain_text("rejects the block")
    assert lesson.inspection("block")["amount"] == "0.50000000"
    expect_block("block")

    lesson.go_to_task()
    lesson.press("Mine a block")
    lesson.expect_completion()
    expect(lesson.balance("learner")).to_have_text("50")


def test_signatures(play):
    lesson = play("signatures")
    lesson.expect_balances()
    for title, kind, failure in [
        ("Alice signs the payment", "original", None),
        ("An altered payment is rejected", "amount", "verifies"),
        ("A forged payment is rejected", "key", "key_matches"),
    ]:
        lesson.go_to(title)
        inspection = lesson.inspection(kind)
        column = lesson.panel.locator(f"[data-kind={kind}]")
        for name, start in [("public_key", 0), ("digest", 0), ("signature", 8)]:
            value = column.locator(f"[data-field={name}] code")
            expect(value).to_have_attribute("data-value", inspection["signature"][name][start:])
        for name in ["key_matches", "verifies"]:
            check = column.locator(f"[data-field={name}]")
            expect(check).to_have_attribute("data-passes", str(name != failure).lower())
        if kind != "original":
            reason = inspection["response"]["reason"]
            assert "script" in reason
            expect(column).to_contain_text(f"rejects the payment.{reason}")

    lesson.go_to_task()
    txid = lesson.press("Pay Bob 2 coins")["txid"]
    expect(lesson.field("change")).to_contain_text("47.9")
    own = lesson.inspection("original")
    assert own["txid"] == txid
    address = lesson.field("address").locator("code")
    expect(address).to_have_attribute("data-value", own["signature"]["owner"])
    lesson.expect_goals(1)
    lesson.press("Mine a block")
    lesson.expect_completion()
    expect(lesson.field("verifies")).to_have_attribute("data-passes", "true")


def test_copy_that_breaks_another_rule_first_is_explained(play):
    lesson = play("signatures")
    lesson.go_to("Alice signs the payment")
    response = lesson.panel.locator("[data-kind=key] .pic-verdict").last
    forge = {"action": "tamper", "payment": "rent", "what": "key", "via": "miner", "amount": 10}
    bump = {"from": "alice", "to": "bob", "via": "miner", "amount": 10, "fee": "0.01"}

    lesson.lab.act(action="pay", double_spend="rent", **bump)
    lesson.lab.act(**forge)
    expect(response).to_contain_text("another rule than those shown here")
    expect(response.locator("code")).to_contain_text("insufficient fee")
    lesson.lab.act(action="mine", node="miner")
    lesson.lab.act(**forge)
    expect(response).to_contain_text("rejects it: the output is already spent")
    expect(response.locator("code")).to_contain_text("bad-txns-inputs-missingorspent")


@pytest.mark.parametrize(
    ("name", "node"),
    [
        ("selfish", "alice"),
        ("fees", "miner"),
        ("signatures", "alice"),
        pytest.param("hashing", "bob", marks=pytest.mark.long),
    ],
)
def test_caption_about_a_stopped_node_gives_way_until_it_runs_again(play, name, node):
    lesson = play(name)
    title = next(
        caption["title"] for caption in lesson.captions if node in str(caption.get("holds"))
    )
    lesson.go_to(title)
    lesson.lab.act(action="kill", node=node)
    expect(lesson.page.locator("#lesson")).to_contain_text(
        f"This step assumes that {node} is running. But {node} is not running."
    )
    lesson.lab.act(action="start", node=node)
    lesson.expect_caption(title)


@pytest.mark.long
def test_typing_goes_to_the_picture_without_a_click(play):
    lesson = play("hashing")
    lesson.go_to("A hash gives every change away")
    lesson.page.keyboard.type("Ada and Dan")
    expect(lesson.panel.locator("input")).to_have_value("Ada and Dan")
    lesson.expect_caption("A hash gives every change away")


def test_fees(play):
    lesson = play("fees")
    waiting, newest = "[data-state=waiting]", ".lp-block:first-child li"
    lesson.go_to("More payments than a block can hold")
    payments = sorted(lesson.lab.events("payment"), key=lambda p: -float(p["fee"]) / p["size"])
    queue = [payment["txid"] for payment in payments]
    assert len(queue) == 9
    lesson.expect_txids(waiting, [payment["txid"] for payment in lesson.lab.events("payment")])
    lesson.go_to("The highest fees go first")
    lesson.expect_txids(newest, queue[:3])
    lesson.expect_txids(waiting, queue[3:])

    lesson.go_to("Alice raises her fee")
    bump = lesson.txid("ticket-again")
    lesson.expect_txids(waiting, [bump, *queue[3:8]])
    lesson.expect_txids("[data-state=replaced]", [lesson.txid("ticket")])
    lesson.go_to("The fee bump has jumped the queue")
    lesson.expect_txids(newest, [bump, *queue[3:5]])
    lesson.button("Back").click()
    lesson.expect_txids(newest, queue[:3])
    lesson.button("Next").click()
    lesson.expect_txids(waiting, queue[5:8])

    lesson.go_to_task()
    own = lesson.press("Pay with a high fee")["txid"]
    lesson.expect_txids(waiting, [own, *queue[5:8]])
    lesson.press("Mine a block")
    lesson.expect_completion()
    lesson.expect_txids(waiting, [queue[7]])

    lesson.switch_to("dashboard")
    own = lesson.pay("learner", "shop", 1, fee="0.00025")
    lesson.expect_txids(waiting, [own, queue[7]])
    lesson.mine("miner")
    lesson.expect_txids(waiting, [])


def test_difficulty(play_with_miners):
    lesson = play_with_miners("difficulty")
    lesson.go_to_task()
    marks = lesson.field("difficulty").locator("path.change")
    lesson.wait_until(lambda: marks.get_attribute("d").count("M") == 2)
    for button, factors, goal in [("Double", [2, 4, 8], 1), ("Halve", [4, 2, 1, 0.5], 2)]:
        for factor in factors:
            expect(lesson.page.locator("body.busy")).to_have_count(0)
            lesson.button(button).click()
            expect(lesson.field("difficulty")).to_contain_text(f"now {factor}×")
        lesson.expect_goals(goal)
    lesson.expect_completion()

    lesson.lab.act(action="mining", on=False)

    def shows_the_tip():
        blocks = {block["hash"]: block for block in lesson.lab.events("block")}
        tip = max(blocks.values(), key=lambda block: block["chain_work"])
        work = tip["chain_work"] - blocks[tip["parent"]]["chain_work"]
        shown = float(lesson.field("difficulty").locator("strong").text_content().rstrip("×"))
        return shown == pytest.approx(work / lesson.lab.events("difficulty")[0]["work"], abs=0.006)

    lesson.wait_until(shows_the_tip)
    assert marks.get_attribute("d").count("M") == len(lesson.lab.events("hash_rate"))


@variants(wins=[False, True], default=[(True,)])
def test_partition(play_with_miners, wins):
    lesson = play_with_miners("partition")
    lesson.go_to("Two networks, two chains")
    lesson.expect_lanes("alice bob", "carol dave")
    lesson.go_to("The branch with more work wins")
    expect(lesson.panel).to_contain_text("Left behind")
    lesson.go_to_task()
    lesson.lab.act(action="mining", on=False)
    lesson.press("Leave the network")
    lesson.expect_goals(1)
    lesson.press("Mine a block", "Mine a block")
    lesson.expect_goals(2)
    if not wins:
        lesson.lab.act(action="mine", node="alice", count=4)
    lesson.press("Return to the network")
    lesson.expect_completion()
    last = lesson.panel.locator(".lp-link[data-state=active] bdi").last
    expect(last).to_have_text("dave" if wins else "alice")
    if not wins:
        lesson.expect_lanes("alice bob carol dave", "Left behind")
    lesson.switch_to("dashboard")
    lesson.expect_balances()


def test_double_spend(play):
    lesson = play("double-spend")
    lesson.go_to("The buyer pays the shop")
    lesson.expect_lanes("shop miner purchase waiting", "buyer friend purchase not seen")
    lesson.go_to("The same coins, spent again")
    expect(lesson.panel.locator("[data-state=mempool]")).to_have_text("rivalwaiting")
    lesson.go_to("A secret branch with more work")
    lesson.expect_lanes(
        "shop miner purchase 1 confirmation rival not seen",
        "buyer friend purchase not seen rival 2 confirmations",
    )
    lesson.go_to("The payment is gone")
    lesson.expect_lanes(
        "Left behind", "shop miner buyer friend purchase gone rival 2 confirmations"
    )
    lesson.switch_to("dashboard")
    expect(lesson.balance("shop")).to_have_text("0")
    expect(lesson.panel.locator("li").first).to_contain_text("−10")
    lesson.button("Back").click()
    expect(lesson.balance("shop")).to_have_text("10")
    expect(lesson.balance("friend")).to_have_text("10")
    lesson.switch_to("lesson")
    lesson.button("Next").click()
    lesson.expect_caption("The payment is gone")

    lesson.go_to_task()
    lesson.press("Pay the shop 1 coin")
    lesson.expect_goals(1)
    # If a block comes first, the hint says to pay again.
    lesson.lab.act(action="mine", node="shop")
    expect(lesson.balance("shop")).to_have_text("51")
    lesson.press("Pay the shop 1 coin")
    expect(lesson.panel.locator("li").first).to_contain_text("1 waiting")
    lesson.press("Take the money back")
    lesson.expect_completion()
    lesson.expect_balances()


@variants(attacker_wins_first=[False, True], default=[(False,)])
def test_eclipse(play, attacker_wins_first):
    lesson = play("eclipse")
    lesson.go_to("Three confirmations that only the victim sees")
    lesson.expect_lanes("victim attacker bait 3 confirmations", "alice bob carol bait not seen")
    lesson.switch_to("dashboard")
    expect(lesson.page.locator("#headline")).to_contain_text("victim and attacker are cut off")
    expect(lesson.balance("victim")).to_have_text("10")
    lesson.switch_to("lesson")
    lesson.go_to_task()
    expect(lesson.button("Spend it again")).to_be_disabled()
    for honest_blocks in [0, 2] if attacker_wins_first else [2]:
        lesson.press("Cut them off")
        lesson.expect_goals(1)
        lesson.press("Pay the victim", "The attacker mines")
        lesson.expect_goals(2)
        lesson.expect_lanes(
            "victim attacker bait 1 confirmation", "alice bob carol bait not seen"
        )
        lesson.press("Spend it again", *["Alice mines"] * honest_blocks, "Reconnect")
    lesson.expect_completion()
    expect(lesson.panel).to_contain_text("Left behind")
    lesson.switch_to("dashboard")
    lesson.expect_balances()


def test_selfish(play_with_miners):
    lesson = play_with_miners("selfish")
    withheld = lesson.page.locator(".lp-link[data-state=withheld]")
    expect(withheld).to_have_count(2)
    lesson.switch_to("dashboard")
    expect(lesson.page.locator(".tree-block[data-state=withheld]")).to_have_count(2)
    lesson.switch_to("lesson")
    lesson.go_to("Alice’s work is wasted")
    expect(withheld).to_have_count(0)
    stale = lesson.panel.locator(".lp-link[data-state=stale] bdi")
    expect(stale).to_have_text("alice")
    lesson.go_to("Withholding is a risk")
    expect(stale).to_have_text("selfish")
    lesson.go_to("More than its share, in the long run")
    lesson.lab.act(action="mining", on=False)

    selfish = lesson.numbers["selfish"]
    row = lesson.panel.locator(f"li[data-node='{selfish}']")
    expect(row.locator("[data-field=share] strong")).to_have_text("45%")

    def shows_a_public_chain():
        parents = {block["hash"]: block["parent"] for block in lesson.lab.events("block")}
        miners = {s["hash"]: s["node"] for s in lesson.lab.events("block_seen") if s["mined"]}
        tips = {tip["node"]: tip["hash"] for tip in lesson.lab.events("tip")}
        # Mining may have stopped in a tie, in which either public chain is the best.
        for block in set(tips.values()):
            chain = []
            while block in miners:
                chain.append(miners[block])
                block = parents[block]
            sample = f"Blocks in the chain: {len(chain)} of {len(miners)} found."
            revenue = float(row.locator("[data-field=revenue] strong").text_content().rstrip("%"))
            if sample in lesson.field("sample").text_content() and revenue == pytest.approx(
                100 * chain.count(selfish) / len(chain), abs=0.51
            ):
                return True
        return False

    lesson.wait_until(shows_a_public_chain)
    lesson.go_to_task()
    lesson.press("Mine a block")
    lesson.expect_completion()


@pytest.mark.long
@pytest.mark.parametrize("name", COURSE)
def test_every_step_of_a_class_fits_each_screen_in_spanish(page, start_class, name):
    """Spanish is longer than English, and a class adds its code and its answers."""
    lab = start_class("--scenario", name)
    student = ScriptedStudent(lab, "Ada")
    lesson = Lesson(page, lab, name, TIMEOUT_SECONDS)
    page.get_by_label("Language").select_option("es")
    expect(page.locator("html")).to_have_attribute("lang", "es")
    for step, caption in enumerate(lesson.captions, start=1):
        shown = page.locator(f'#lesson[data-step="{step}"][data-status=""]')
        expect(shown).to_be_visible(timeout=MINING_TIMEOUT_SECONDS * 1000)
        if "question" in caption:
            student.answer(step, 2)
            expect(page.locator("#question footer")).to_contain_text("1 respuesta")
        expect(page.locator(".lesson-bar .join-url")).to_contain_text("/join")
        for screen in [PHONE, {"width": 1920, "height": 1080}, PROJECTOR]:
            page.set_viewport_size(screen)
            assert_legible(page, f"es-{name}-{step:02}")
        page.keyboard.press("PageDown")
