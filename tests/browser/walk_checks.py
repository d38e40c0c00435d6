"""What must be true of the dashboard after every step of the walk."""

import re

from walk_nodes import branch_ends, fork_height

READ_PAGE = """() => {
    const text = (selector, root = document) => root.querySelector(selector)?.textContent ?? "";
    const all = (selector, root = document) => [...root.querySelectorAll(selector)];
    const lesson = document.querySelector("#lesson:not([hidden])");
    const isDashboard = document.body.dataset.view === "dashboard";
    const isUsable = (button) => !button.disabled && button.ariaDisabled !== "true";
    return {
        connection: document.body.dataset.connection,
        is_busy: document.body.classList.contains("busy"),
        is_dashboard: isDashboard,
        is_replay: /Replay at|Looking back/.test(text(isDashboard ? "#headline" : ".conditions")),
        title: text("#headline h1"),
        reason: text("#headline p"),
        toast: text("#toast"),
        messages: all("#toast p, #lesson p, #events li, #details .empty, #details .reason, "
            + "#lesson-panel p, #class-bar, #notice, .roster td")
            .map((element) => element.textContent),
        lesson: lesson && {
            status: lesson.dataset.status,
            title: text("h2", lesson),
            text: text(".caption p", lesson),
            step: Number(lesson.dataset.step),
            is_over: text(".badge", lesson) === "Lesson complete",
            has_task: lesson.querySelector(".task") !== null,
            progress: text(".progress", lesson),
            buttons: all("button", lesson).filter(isUsable).map((button) => button.textContent),
        },
        students: all("tr[data-student]").map((row) => row.dataset.student),
        payments: all("#details [data-txid]").map((payment) => ({
            txid: payment.dataset.txid,
            badge: text(".badge", payment),
            rows: all(".standings li", payment).map((row) => ({
                text: text("span", row),
                names: all("bdi", row).map((name) => name.textContent),
            })),
        })),
    };
}"""

# An RPC error as the lab passes it on, a reject reason, or a value that JavaScript has leaked.
RAW = re.compile(
    r"node \d+: |\b(bad-txns|txn|too-long|missing)-[a-z]|insufficient fee|error code"
    r"|\b(undefined|NaN|null)\b|\[object"
)


def check_messages(messages):
    """A reject reason may follow an explanation in parentheses, but must not replace it."""
    for message in messages:
        assert not RAW.search(re.sub(r"\([^()]*\)", "", message)), f"raw message: {message}"


def obstacle(error):
    """Returns why a control could not be used, for the history."""
    cover = re.search(r"- (<.*) intercepts pointer events", error.message)
    return f"covered by {cover[1]}" if cover else "gone"


def check_link(context, link):
    response = context.request.get(link.evaluate("(link) => link.href"))
    # A new block may not have reached the node yet, and the node may be down.
    assert response.status in (200, 404, 503), f"{response.url}: {response.status}"


def check_withholding(title, private, network):
    public = [node for node in network.up if node not in private]
    withheld = set().union(*(node.withheld(public) for node in private))
    if len(branch_ends(public)) > 1:
        assert title.startswith("The chain has forked")
    elif public and not title.startswith("The chain has forked"):
        claim = re.search(r"withholding (\d+) block", title)
        assert (int(claim[1]) if claim else 0) == len(withheld), f"{len(withheld)} are withheld"


def check_headline(page, network):
    title, reason = page["title"], page["reason"]
    if not network.up:
        assert title == "No node is running."
        return
    if private := network.private():
        check_withholding(title, private, network)
        return
    ends, parts = branch_ends(network.up), network.parts()
    if network.down:
        assert re.search(r"(is|are) down", title + reason), f"{network.down} are down"
    if len(ends) > 1:
        lead = ends[0].height - ends[1].height
        assert title.startswith(f"The chain has forked after block {fork_height(ends)}:")
        race = f"leads by {lead} blocks?\\." if lead > 0 else "has more work"
        assert re.search("are tied" if ends[0].work == ends[1].work else race, title), lead
        is_contested = any(len(branch_ends(part)) > 1 for part in parts)
        assert ("cannot hear each other" in reason) != is_contested, f"{is_contested=}"
        return
    height = ends[0].height
    if len(parts) > 1:
        assert re.search("(is split|cut off), but the chain has not forked", title), len(parts)
        is_behind = any(all(node.height < height for node in part) for part in parts)
        assert (f"cannot receive block {height}." in reason) == is_behind, f"{is_behind=}"
        return
    running, at_tip = len(network.up), sum(node.height == height for node in network.up)
    if at_tip < running:
        assert f"has reached {at_tip} of {running} nodes" in title + reason
    elif not title.startswith("Reorg: "):
        subject = f"All {running}( running)? nodes are" if running > 1 else r"\S+ is"
        assert re.match(f"{subject} on one chain", title), running
        every = "every running node" if network.down else "every node"
        assert re.search(f"block (is )?{height}, and {every} has it", reason), height


def check_payments(page, network):
    for payment in page["payments"]:
        txid = payment["txid"]
        depths = {node.name: node.confirmations(txid) for node in network.up}
        confirmed = sum(depth > 0 for depth in depths.values())
        if not confirmed:
            assert payment["badge"] in ("Unconfirmed", "✕ Lost", "✕ Replaced", "Replaced"), txid
            if payment["badge"] == "✕ Replaced":
                assert not any(node.has_in_mempool(txid) for node in network.up), txid
        elif confirmed < len(depths):
            assert payment["badge"] == f"Confirmed on {confirmed} of {len(depths)}", txid
        else:
            assert payment["badge"] in ("✓ Confirmed", "✓ Winner"), txid
        for row in payment["rows"]:
            for name in row["names"]:
                if name not in depths:
                    expected = "Down"
                elif depths[name]:
                    node = network.by_name[name]
                    expected = f"In block {node.height - depths[name] + 1}, {depths[name]} conf"
                elif network.by_name[name].has_in_mempool(txid):
                    expected = "In the mempool"
                else:
                    expected = "Does not have it|Invalid|Replaced"
                assert re.match(expected, row["text"]), f"{txid} at {name}: {expected}"


def check_roster(page, network):
    if page["students"]:
        assert sorted(page["students"]) == sorted(student["name"] for student in network.students)


def depth(network, label, name):
    return network.by_name[name].confirmations(network.payment(label))


def recorded_depth(network, label):
    """The most confirmations at any node, for a caption that names no node."""
    return max(node.confirmations(network.payment(label)) for node in network.up)


def height(network, name):
    return network.by_name[name].height


def waiting(network, *labels):
    """Returns true if the miner has all of these payments in its mempool."""
    return all(network.by_name["miner"].has_in_mempool(network.payment(label)) for label in labels)


def falsified(network):
    """Returns the latest falsified copy, and the node to which it was submitted."""
    copy = network.latest("inspection")
    return copy, network.by_number[copy["response"]["node"]]


def lacks_falsified_payment(network):
    copy, node = falsified(network)
    return not node.call("getrawtransaction", copy["txid"]) and not copy["response"]["accepted"]


def falsified_block_depth(network):
    """Returns -1 for a block on a side branch, and None for one that its node has not stored."""
    copy, node = falsified(network)
    return (node.call("getblockheader", copy["block"]["hash"]) or {}).get("confirmations")


def has_stale_block(node):
    return len(node.call("getchaintips")) > 1


# What each caption of the built-in lessons says, written apart from their own assertions.
CLAIMS = {
    "Four nodes agree": lambda n: len(n.reach("shop")) == 4 and len(n.tips()) == 1,
    "The buyer leaves the network": lambda n: not n.reach("buyer") & {"shop", "miner"},
    "The buyer pays the shop": lambda n: (
        not any(node.confirmations(n.payment("purchase")) for node in n.up)
    ),
    "One confirmation": lambda n: depth(n, "purchase", "shop") == 1,
    "The same coins, spent again": lambda n: depth(n, "purchase", "buyer") == 0,
    "A secret branch with more work": lambda n: (
        height(n, "buyer") > height(n, "shop") and "shop" not in n.reach("buyer")
    ),
    "The payment is gone": lambda n: not depth(n, "purchase", "shop") and depth(n, "rival", "shop"),
    "The victim has one peer": lambda n: (
        n.by_name["victim"].peer_ids == {n.by_name["attacker"].peer_id} and len(n.tips()) == 1
    ),
    "Three confirmations that only the victim sees": lambda n: (
        depth(n, "bait", "victim") == 3 and n.reach("victim") == {"victim", "attacker"}
    ),
    "The network has never seen the payment": lambda n: (
        not depth(n, "bait", "alice") and height(n, "carol") > height(n, "victim")
    ),
    "One honest peer is enough": lambda n: (
        not depth(n, "bait", "victim") and depth(n, "rival", "victim")
    ),
    "One network, one chain": lambda n: len(n.parts()) == 1,
    "Two networks, two chains": lambda n: not n.reach("alice") & {"carol", "dave"},
    "The branch with more work wins": lambda n: any(map(has_stale_block, n.up)),
    "Everyone keeps a copy": lambda n: len(n.tips()) == 1,
    "A block is a list of payments": lambda n: recorded_depth(n, "rent") >= 1,
    "A node rejects the changed block": lambda n: falsified_block_depth(n) is None,
    "Blocks form a chain": lambda n: recorded_depth(n, "rent") >= 3,
    "Mined again, it is only a short branch": lambda n: falsified_block_depth(n) == -1,
    "Coins come in outputs": lambda n: n.by_name["alice"].balance()[0] >= 50,
    "Alice signs the payment": lambda n: not depth(n, "rent", "miner"),
    "An altered payment is rejected": lacks_falsified_payment,
    "A forged payment is rejected": lacks_falsified_payment,
    "Only the real payment is confirmed": lambda n: depth(n, "rent", "bob") >= 1,
    "A payment waits for a block": lambda n: waiting(n, "ticket"),
    "More payments than a block can hold": lambda n: waiting(n, "ticket", "shoes", "bread"),
    "The highest fees go first": lambda n: depth(n, "shoes", "miner") and waiting(n, "ticket"),
    "Alice raises her fee": lambda n: waiting(n, "ticket-again") and not waiting(n, "ticket"),
    "The fee bump has jumped the queue": lambda n: (
        depth(n, "ticket-again", "miner") and not depth(n, "bread", "miner")
    ),
    "Two secret blocks": lambda n: height(n, "selfish") == height(n, "alice") + 2,
    "Alice’s work is wasted": lambda n: has_stale_block(n.by_name["alice"]),
    "Withholding is a risk": lambda n: has_stale_block(n.by_name["selfish"]),
}
# These explain something, or speak of chance, and so say nothing that a node could contradict.
WITHOUT_CLAIM = {
    "A hash gives every change away",
    "Who keeps the ledger?",
    "Change the block, and its hash changes",
    "Repairing the chain takes work",
    "Bob tries to cheat",
    "The rest comes back as change",
    "An output belongs to a key",
    "Mining is a lottery",
    "The difficulty sets the pace",
    "The hash rate doubles",
    "The difficulty has followed",
    "The new machines leave",
    "The difficulty has come down",
    "Now luck decides",
    "Five times as fast",
    "More than its share, in the long run",
}


def check_lesson(lesson, network, is_new):
    """The last caption is about the past, so it is checked only while it `is_new`."""
    if step := re.fullmatch(r"Step (\d+) of (\d+)", lesson["progress"]):
        assert int(step[1]) <= int(step[2]), lesson["progress"]
    if lesson["status"]:
        assert "Restart" in lesson["buttons"], "the lesson offers no way out"
        assert re.search("waits|assumes that|impossible: ", lesson["text"]), "no reason is given"
        return
    if lesson["has_task"]:
        assert "Restart" in lesson["buttons"], "the task offers no way out"
        return
    assert "Next" in lesson["buttons"] or lesson["is_over"], "the lesson is busy without a word"
    if lesson["title"] not in WITHOUT_CLAIM and ("Next" in lesson["buttons"] or is_new):
        if lesson["title"] not in CLAIMS:
            raise LookupError(f"walk_checks.py lacks the caption '{lesson['title']}'")
        assert CLAIMS[lesson["title"]](network), f"the caption is false: {lesson['title']}"
