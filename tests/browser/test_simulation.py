"""The dashboard of a simulation: its time, and a network that is too large to show whole."""

import re

from harness import load
from playwright.sync_api import expect


def button(page, name):
    return page.get_by_role("button", name=name, exact=True)


def simulation(lab):
    return lab.request("api/status")["simulation"]


def test_time_is_paused_and_accelerated_from_the_page(page, start_lab):
    lab = start_lab("--simulate", "--nodes", 3, "--latency", "10m", "--no-mine")
    load(page, lab.control_url)
    headline = page.get_by_role("heading", level=1)
    expect(headline).to_have_text("All 3 nodes are on one chain.")
    expect(page.locator(".brand")).to_contain_text("simulation")

    button(page, "Pause time").click()
    expect(page.locator("#header .badge", has_text="Paused")).to_be_visible()
    paused_at = simulation(lab)["time"]
    page.locator('#topology [data-node="1"] .body').click()
    button(page, "Mine a block").click()
    expect(page.get_by_role("tabpanel")).to_contain_text("50 coins")
    expect(page.get_by_role("link", name=re.compile("Explorer"))).to_have_count(0)
    page.get_by_label("Speed").select_option("3600")
    expect(page.locator("#toast")).to_have_text("time is paused at speed 3600")
    assert simulation(lab)["time"] == paused_at
    assert [node["height"] for node in lab.nodes()] == [1, 0, 0]
    minutes, seconds = divmod(int(paused_at), 60)
    expect(page.locator("#scrubber time")).to_have_text(f"{minutes}:{seconds:02}")

    button(page, "Resume time").click()
    expect(page.locator("#headline")).to_contain_text("found block 1, and every node has it")
    expect(page.locator("#scrubber time")).to_have_text(re.compile(r"^\d+:\d\d:\d\d$"))
    lab.act(action="speed", speed=7)
    expect(page.get_by_label("Speed")).to_have_value("7")


def test_real_lab_has_no_controls_for_time(page, start_lab):
    load(page, start_lab("--nodes", 1, "--no-mine").control_url)
    expect(button(page, "Add node")).to_be_visible()
    expect(button(page, "Pause time")).to_have_count(0)
    expect(page.get_by_label("Speed")).to_have_count(0)


def test_ten_thousand_nodes_are_cut_and_healed(page, start_lab):
    flags = ["--nodes", 10_000, "--latency", "50ms", "--block-time", "10m", "--speed", 600]
    lab = start_lab("--simulate", *flags)
    load(page, lab.control_url)
    headline = page.get_by_role("heading", level=1)
    groups = page.get_by_role("tabpanel", name="Groups")
    expect(page.locator(".parameters")).to_have_text("10,000 nodes · a block every 10 min")
    # The miner is almost never in the sample.
    expect(page.get_by_role("button", name=re.compile(r"found by Node \d+")).first).to_be_attached()
    sample = len(lab.nodes())
    assert sample <= 12
    expect(page.locator("#topology .node")).to_have_count(sample)

    button(page, "Split in half").click()
    expect(headline).to_contain_text("The chain has forked")
    expect(page.locator("#topology .side text")).to_contain_text(["50%", "50%"])
    button(page, "Pause mining").click()
    expect(button(page, "Start mining")).to_be_visible()
    # Node 1's branch gets the lead, whatever the miners have found.
    heights = [tip["height"] for tip in simulation(lab)["census"]["tips"]]
    lab.act(action="mine", node=1, count=max(heights) - lab.nodes()[0]["height"] + 2)
    winner = lab.nodes()[0]["tip"]
    expect(groups).to_contain_text(re.compile(r"branch A.*branch B|branch B.*branch A"))
    expect(page.locator("#headline")).to_contain_text(re.compile(r"[\d,]+ nodes on branch A"))

    button(page, "Heal").click()
    expect(groups.locator("li")).to_have_text([re.compile(r"^Block \d+10,000 nodes$")])
    expect(page.locator('.tree-block[data-state="fork"]')).to_have_count(0)
    expect(page.locator("#events")).to_contain_text("Reorg in the sample")
    assert [tip["hash"] for tip in simulation(lab)["census"]["tips"]] == [winner]
    # The page's work for a block depends on the sample, not on the size of the network.
    assert len(lab.events("block_seen")) <= (sample + 1) * len(lab.events("block"))
    assert len(lab.events("node")) == sample


def test_double_spend_goes_through_the_other_side_of_a_sampled_network(page, start_lab):
    lab = start_lab("--simulate", "--nodes", 1_000, "--no-mine")
    load(page, lab.control_url)
    button(page, "Split in half").click()
    expect(button(page, "Heal")).to_be_enabled()
    # Few of the sampled nodes are peers, so the graph shows each side in several pieces.
    for sender in (1, 1_000):
        txid = lab.act(action="pay", to=2, amount=1, **{"from": sender})["txid"]
        page.get_by_role("tab", name="Payments").click()
        page.locator(f'[data-txid="{txid}"] button').click()
        expect(page.get_by_label("To", exact=True)).to_have_value(str(sender))
        through = int(page.get_by_label("Through").input_value())
        assert (through <= 500) != (sender <= 500)


def test_lesson_offers_to_resume_the_time_that_its_next_step_needs(page, start_lab, tmp_path):
    scenario = tmp_path / "wait.toml"
    scenario.write_text(
        '[[step]]\ntitle = "First"\ntext = "Go on."\n'
        '[[step]]\nafter = "1s"\ntitle = "Second"\ntext = "Done."\n'
    )
    lab = start_lab("--simulate", "--scenario", scenario)
    load(page, lab.control_url)
    button(page, "Dashboard (D)").click()
    button(page, "Pause time").click()
    expect(button(page, "Resume time")).to_be_visible()
    button(page, "Lesson view (D)").click()
    expect(page.get_by_text("Simulation paused")).to_be_visible()
    button(page, "Next").click()
    button(page, "Resume time to go on").click()
    expect(page.locator("#lesson h2")).to_have_text("Second")
