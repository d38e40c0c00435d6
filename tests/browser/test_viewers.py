"""The dashboard and its explorers in many tabs, over slow links, and while the lab changes."""

import json
import re
import subprocess
from collections.abc import Callable
from urllib.parse import parse_qs, urlsplit

import pytest
from bench import start_lab as start_lab_with_history
from bench import visit_slowly
from harness import Lab, Quarry, load, wait_until
from playwright.sync_api import Browser, Page, expect

# A headless browser never hides a tab.
SET_HIDDEN = """(hidden) => {
    Object.defineProperty(document, "hidden", {value: hidden, configurable: true});
    document.dispatchEvent(new Event("visibilitychange"));
}"""


@pytest.fixture
def lab(start_lab: Callable[..., Lab]) -> Lab:
    return start_lab("--nodes", 2, "--no-mine", "--block-time", "1s")


def expect_live(page: Page) -> None:
    expect(page.locator("body")).to_have_attribute("data-connection", "live")


def test_explorer_link_leads_to_working_pages_on_the_dashboards_port(page: Page, lab: Lab) -> None:
    lab.act(action="mine", node=2, count=2)
    load(page, lab.url)
    page.locator('#topology [data-node="2"] .body').click()
    requested: list[str] = []
    with page.context.expect_page() as opened:
        page.context.on("request", lambda request: requested.append(request.url))
        page.get_by_role("link", name="Explorer").click()
    explorer, root = opened.value, f"{lab.url}explorer/2/"
    expect(explorer).to_have_url(root)

    lab.act(action="mine", node=2, count=1)
    expect(explorer.locator("#status strong").first).to_have_text("3")
    tip = lab.nodes()[1]["tip"]
    explorer.locator(f'.tree-block[data-hash="{tip}"]').click()
    expect(explorer).to_have_url(f"{root}block/{tip}")
    explorer.get_by_role("searchbox").fill("1")
    explorer.keyboard.press("Enter")
    expect(explorer).to_have_url(f"{root}block/1")
    explorer.get_by_role("link", name="Forks").click()
    expect(explorer).to_have_url(f"{root}forks")
    assert [url for url in requested if not url.startswith((root, f"{lab.url}api/"))] == []


def test_explorer_of_an_attached_node_is_relayed(page: Page, quarry: Quarry) -> None:
    credentials = json.loads(quarry.run("rpc-auth", "lab", "--json"))
    password = quarry.datadir / "password"
    password.write_text(credentials["password"])
    ports = [f"--{flag}=127.0.0.1:0" for flag in ("listen", "rpc-listen", "explorer-listen")]
    flags = ["--no-mine", "--no-mdns", "--node-name=alice", f"--rpc-auth={credentials['rpc-auth']}"]
    quarry.spawn("--chain=regtest", "up", *flags, *ports, stdout=subprocess.DEVNULL)
    addresses = quarry.datadir / "regtest/node.json"
    wait_until(page, addresses.exists)
    rpc = json.loads(addresses.read_text())["rpc"]
    flags = ["--user=lab", f"--password-file={password}", "--dashboard-listen=127.0.0.1:0"]
    quarry.spawn("--chain=regtest", "network", "attach", rpc, *flags, stdout=subprocess.DEVNULL)

    def status() -> dict:
        return json.loads(quarry.run("network", "status", "--json", check=False) or "{}")

    wait_until(page, lambda: status().get("ready", False))
    load(page, f"{status()['dashboard']}explorer/1")
    expect(page.locator("header .node")).to_have_text("alice")


def test_explorer_says_that_it_has_lost_the_node_and_reconnects(page: Page, lab: Lab) -> None:
    url = f"{lab.url}explorer/2/"
    load(page, url)
    notice, height = page.locator("#connection"), page.locator("#status strong").first
    lab.act(action="stop", node=2)
    expect(notice).to_contain_text("The node has stopped")
    lab.act(action="mine", node=1, count=1)
    lab.act(action="start", node=2)
    expect(height).to_have_text("1")
    expect(notice).to_be_empty()

    page.route(url, lambda route: route.fulfill(status=503))
    lab.act(action="mine", node=2, count=1)
    expect(notice).to_contain_text("cannot update this page")
    expect(height).to_have_text("1")
    page.unroute(url)
    expect(height).to_have_text("2")
    expect(notice).to_be_empty()


def test_hidden_tabs_leave_their_connections_and_resume(page: Page, lab: Lab) -> None:
    tabs = [page, *(page.context.new_page() for _ in range(7))]
    for tab in tabs:
        load(tab, lab.url)
        expect_live(tab)
        tab.evaluate(SET_HIDDEN, True)
    lab.act(action="mine", node=1, count=2)
    with page.expect_request(re.compile("api/events")) as request:
        page.evaluate(SET_HIDDEN, False)
    assert parse_qs(urlsplit(request.value.url).query)["from"]
    expect(page.locator("#headline")).to_contain_text("block 2, and every node has it")
    expect(page.locator("#events li", has_text="The lab started")).to_have_count(1)


def test_page_shows_a_new_lab_that_started_while_it_was_hidden(
    page: Page, quarry: Quarry, lab: Lab
) -> None:
    lab.act(action="mine", node=1, count=2)
    load(page, lab.url)
    expect(page.locator(".tree-block")).to_have_count(3)
    page.evaluate(SET_HIDDEN, True)
    quarry.run("network", "down")
    flags = ["--nodes", 1, "--no-mine", "--block-time", "1s", "--fresh"]
    # A fixed port for the dashboard would also give the nodes fixed ports.
    second = quarry.start_lab(*flags)
    page.route(
        re.compile("api/events"),
        lambda route: route.continue_(url=route.request.url.replace(lab.url, second.url)),
    )
    page.evaluate(SET_HIDDEN, False)
    expect(page.locator(".tree-block")).to_have_count(1)
    expect(page.locator("#topology [data-node]")).to_have_count(1)


@pytest.mark.parametrize(
    "flags", [["--simulate"], pytest.param([], marks=pytest.mark.long)], ids=["simulated", "real"]
)
def test_page_goes_live_with_few_bytes_and_loads_a_long_history_later(
    browser: Browser, page: Page, quarry: Quarry, flags: list[str]
) -> None:
    lab = start_lab_with_history(quarry, nodes=2, history=5000, flags=flags)
    # At 400 kbit/s this takes 6 s, which leaves time for the round trips.
    _, size = visit_slowly(browser, lab.url, kbits=100_000, latency_ms=0)
    assert 50_000 < size < 300_000

    def oldest_height() -> int:
        page.locator(".tree-block").last.press("Home")
        label = page.locator(".tree-block:focus").get_attribute("aria-label") or ""
        return int(re.findall(r"\d+", label)[0])

    load(page, lab.url)
    expect_live(page)
    assert oldest_height() > 3000
    page.get_by_role("button", name="Load history").click()
    expect(page.get_by_role("button", name=re.compile("history"))).to_have_count(0)
    wait_until(page, lambda: oldest_height() < 1000)
    lab.act(action="mine", node=1, count=1)
    height = lab.nodes()[0]["height"]
    expect(page.locator("#headline")).to_contain_text(f"block {height}")

    # The owner's page loads the history by itself.
    page.goto("about:blank")
    load(page, lab.control_url)
    expect_live(page)
    expect(page.get_by_role("button", name=re.compile("history"))).to_have_count(0)
    wait_until(page, lambda: oldest_height() < 1000)
