"""Plays each built-in lesson to its end, and does its task as a lone learner."""

import tomllib

import pytest
from harness import MINING_TIMEOUT_SECONDS, ROOT, TIMEOUT_SECONDS, load, wait_until
from playwright.sync_api import expect

LESSONS = ROOT / "src/sim/scenario/builtin"


class Lesson:
    """A lesson that plays in the dashboard."""

    def __init__(self, page, lab, name, timeout_seconds):
        self.page, self.lab, self._seconds = page, lab, timeout_seconds
        steps = tomllib.loads((LESSONS / f"{name}.toml").read_text())["step"]
        self.titles = [step["title"] for step in steps if "title" in step]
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

    def go_to(self, title):
        """Clicks Next up to a caption. The lab shows each caption only if it is true."""
        for position in range(self._position + 1, self.titles.index(title) + 1):
            self.button("Next").click()
            self.expect_caption(self.titles[position])
            self._position = position

    def go_to_task(self):
        self.go_to(self.titles[-1])
        expect(self.page.locator(".task-progress")).to_be_visible()
        assert not any(record["met"] for record in self.lab.events("task"))

    def wait_until(self, condition):
        wait_until(self.page, condition, seconds=self._seconds)

    def expect_goals(self, met):
        self.wait_until(lambda: any(record["met"] >= met for record in self.lab.events("task")))

    def expect_completion(self):
        expect(self.page.locator("#lesson")).to_contain_text("Lesson complete")
        last = self.lab.events("task")[-1]
        assert last["met"] == last["goals"]

    def submit(self, tab, button, **values):
        """Fills in the form that has `button`. The keys of `values` are the fields' names."""
        if tab:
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

    def cut_off(self, *nodes):
        for node in nodes:
            self.page.locator(f".node[data-node='{self.numbers[node]}']").press("Enter")
        self.page.get_by_role("button", name="Cut off").click()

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
    proof, response = lesson.panel.locator(".lp-proof"), lesson.panel.locator(".lp-response")

    def expect_block(kind):
        inspection = lesson.inspection(kind)
        block = inspection["block"]
        expect(lesson.field("hash")).to_have_text(block["hash"])
        expect(lesson.field("target")).to_have_text(block["target"])
        expect(path.first).to_have_text(inspection["txid"])
        expect(path.last).to_have_text(bytes.fromhex(block["header"])[36:68][::-1].hex())
        expect(proof).to_have_attribute("data-meets-target", str(block["meets_target"]).lower())

    expect_block("original")
    real_path = path.all_text_contents()
    assert len(real_path) == 3
    amount.fill("40")
    expect(path.first).not_to_have_text(real_path[0])
    assert not set(path.all_text_contents()) & set(real_path)
    predicted = lesson.field("hash").text_content()
    amount.fill("ten")
    expect(amount).to_have_attribute("aria-invalid", "true")
    expect(lesson.button("Send it as it is")).to_be_disabled()
    lesson.button("Undo").click()
    expect(amount).to_have_value("10")
    expect_block("original")

    lesson.go_to("A node rejects the changed block")
    expect_block("block")
    assert lesson.inspection("block")["block"]["hash"] == predicted
    expect(response).to_contain_text("rejected it: high-hash")
    lesson.go_to("Mined again, it is only a short branch")
    expect_block("mined_block")
    expect(response).to_contain_text("side branch")
    lesson.button("Back").click()
    expect_block("original")
    lesson.button("Next").click()
    expect_block("mined_block")

    amount.fill("0,5")
    lesson.button("Send it as it is").click()
    expect(response).to_contain_text("rejected it")
    assert lesson.inspection("block")["amount"] == "0.50000000"
    expect_block("block")

    lesson.go_to_task()
    lesson.mine("learner")
    lesson.expect_completion()
    expect(lesson.balance("learner")).to_have_text("50")


def test_signatures(play):
    lesson = play("signatures")
    lesson.expect_balances()
    lesson.go_to("A forged payment is rejected")
    for kind, failure in [("original", None), ("amount", "verifies"), ("key", "key_matches")]:
        inspection = lesson.inspection(kind)
        column = lesson.panel.locator(f"[data-kind={kind}]")
        for name in ["owner", "public_key", "key_address", "digest", "signature"]:
            value = column.locator(f"[data-field={name}] code")
            expect(value).to_have_text(inspection["signature"][name])
        for name in ["key_matches", "verifies"]:
            check = column.locator(f"[data-field={name}]")
            expect(check).to_have_attribute("data-passes", str(name != failure).lower())
        if kind != "original":
            reason = inspection["response"]["reason"]
            assert "script" in reason
            expect(column).to_contain_text(f"rejected it: {reason}")

    lesson.go_to_task()
    lesson.pay("learner", "bob", 2)
    lesson.expect_goals(1)
    lesson.mine("learner")
    lesson.expect_completion()
    expect(lesson.balance("bob")).to_have_text("12")


def test_copy_that_breaks_another_rule_first_is_explained(play):
    lesson = play("signatures")
    lesson.go_to("Alice signs a payment")
    response = lesson.panel.locator("[data-kind=key] .lp-response")
    forge = {"action": "tamper", "payment": "rent", "what": "key", "via": "miner", "amount": 10}
    bump = {"from": "alice", "to": "bob", "via": "miner", "amount": 10, "fee": "0.01"}

    lesson.lab.act(action="pay", double_spend="rent", **bump)
    lesson.lab.act(**forge)
    expect(response).to_contain_text("another rule than the ones shown here (insufficient fee).")
    lesson.lab.act(action="mine", node="miner")
    lesson.lab.act(**forge)
    expect(response).to_contain_text("rejected it: the coin is already spent")
    expect(response.locator("code")).to_have_text("bad-txns-inputs-missingorspent")


@pytest.mark.parametrize(
    ("name", "node"),
    [("selfish", "alice"), ("fees", "miner"), ("signatures", "alice"), ("hashing", "bob")],
)
def test_caption_about_a_stopped_node_gives_way_until_it_runs_again(play, name, node):
    lesson = play(name)
    lesson.lab.act(action="kill", node=node)
    expect(lesson.page.locator("#lesson")).to_contain_text(
        f"This step assumes that {node} is running. But {node} is not running."
    )
    lesson.lab.act(action="start", node=node)
    lesson.expect_caption(lesson.titles[0])


def test_fees(play):
    lesson = play("fees")
    waiting, newest = "[data-state=waiting]", ".lp-block:first-child li"
    lesson.go_to("More payments than a block can hold")
    payments = sorted(lesson.lab.events("payment"), key=lambda p: -float(p["fee"]) / p["size"])
    queue = [payment["txid"] for payment in payments]
    assert len(queue) == 9
    lesson.expect_txids(waiting, queue)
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
    own = lesson.pay("learner", "shop", 1, fee="0.00025")
    lesson.expect_txids(waiting, [*queue[5:7], own, queue[7]])
    lesson.mine("miner")
    lesson.expect_completion()
    lesson.expect_txids(waiting, [queue[7]])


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


def test_partition(play_with_miners):
    lesson = play_with_miners("partition")
    lesson.go_to_task()
    lesson.lab.act(action="mining", on=False)
    lesson.cut_off("dave")
    lesson.expect_goals(1)
    lesson.mine("dave")
    heights = [node["height"] for node in lesson.lab.nodes()]
    lesson.mine("alice", max(heights) - min(heights) + 2)
    lesson.button("Heal").click()
    lesson.expect_completion()
    lesson.expect_balances()


def test_double_spend(play):
    lesson = play("double-spend")
    lesson.go_to("A secret branch with more work")
    expect(lesson.balance("shop")).to_have_text("10")
    expect(lesson.balance("friend")).to_have_text("10")
    lesson.go_to("The payment is gone")
    expect(lesson.balance("shop")).to_have_text("0")
    expect(lesson.panel.locator("li").first).to_contain_text("−10")
    lesson.button("Back").click()
    expect(lesson.balance("shop")).to_have_text("10")
    lesson.button("Next").click()
    lesson.expect_caption("The payment is gone")

    lesson.go_to_task()
    lesson.pay("friend", "shop", 1)
    lesson.expect_goals(1)
    expect(lesson.panel.locator("li").first).to_contain_text("1 unconfirmed")
    lesson.submit(None, "Spend again", to="friend")
    lesson.expect_completion()
    lesson.expect_balances()


def test_eclipse(play):
    lesson = play("eclipse")
    lesson.go_to(lesson.titles[1])
    expect(lesson.page.locator("#headline")).to_contain_text("victim and attacker are cut off")
    lesson.go_to("Three confirmations that only the victim sees")
    expect(lesson.balance("victim")).to_have_text("10")
    lesson.go_to_task()
    expect(lesson.balance("victim")).to_have_text("0")
    lesson.cut_off("victim", "attacker")
    lesson.expect_goals(1)
    lesson.pay("attacker", "victim", 1)
    lesson.mine("attacker")
    lesson.expect_goals(2)
    expect(lesson.balance("victim")).to_have_text("1")
    lesson.mine("alice", 2)
    lesson.button("Heal").click()
    lesson.expect_completion()
    lesson.expect_balances()


def test_selfish(play_with_miners):
    lesson = play_with_miners("selfish")
    withheld = lesson.page.locator(".tree-block[data-state=withheld]")
    expect(withheld).to_have_count(2)
    lesson.go_to("Alice's work is wasted")
    expect(withheld).to_have_count(0)
    lesson.go_to("More than its share")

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
            sample = f"The best chain has {len(chain)} of the {len(miners)} blocks found."
            revenue = float(row.locator("[data-field=revenue] strong").text_content().rstrip("%"))
            if sample in lesson.field("sample").text_content() and revenue == pytest.approx(
                100 * chain.count(selfish) / len(chain), abs=0.51
            ):
                return True
        return False

    lesson.wait_until(shows_a_public_chain)
    lesson.go_to_task()
    lesson.mine("learner")
    lesson.expect_completion()
