"""The explorer's pages, at desktop and at phone width."""

import json
import subprocess
import time
import urllib.request
from base64 import b64encode

import pytest
from harness import (
    HIDE_SECURE_APIS,
    PHONE,
    PROJECTOR,
    PROXY_HOST,
    TIMEOUT_SECONDS,
    load,
)
from playwright.sync_api import expect

# The key 1 and its address, and another address.
KEY = "cMahea7zqjxrtgAbB7LSGbcQUr1uX1ojuat9jZodMN87JcbXMTcA"
OWNER = "mrCDrCybB6J1vRfbwM5hemdJz73FwDBC8r"
PAYEE = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn"


class Node:
    """A regtest node whose first coinbase has been spent twice, on two branches."""

    def __init__(self, quarry):
        ports = [part for flag in ("--listen", "--rpc-listen", "--explorer-listen") for part in (flag, "127.0.0.1:0")]
        flags = ["--hash-rate=0", f"--mining-address={OWNER}", "--no-mdns", "--node-name", "alice", *ports]
        quarry.spawn("--chain", "regtest", "up", *flags, stdout=subprocess.DEVNULL)
        directory = quarry.datadir / "regtest"
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not (directory / "node.json").exists():
            assert time.monotonic() < deadline, "the node did not start"
            time.sleep(0.05)
        addresses = json.loads((directory / "node.json").read_text())
        self.url = f"http://{addresses['explorer']}"
        self._rpc_url = f"http://{addresses['rpc']}"
        self._cookie = b64encode((directory / ".cookie").read_bytes().strip()).decode()

        self.blocks = self.mine(105)
        self.lost = self.rpc("sendrawtransaction", self.spend(0, 20))
        [self.stale] = self.mine(1)
        self.rpc("invalidateblock", self.stale)
        rival = self.spend(0, 1)
        self.won = self.rpc("decoderawtransaction", rival)["txid"]
        self.active = self.rpc("generateblock", OWNER, [rival])["hash"]
        self.mine(1)
        self.rpc("reconsiderblock", self.stale)

    def rpc(self, method, *params):
        body = json.dumps({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).encode()
        request = urllib.request.Request(self._rpc_url, body, {"Authorization": f"Basic {self._cookie}"})
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(request, timeout=TIMEOUT_SECONDS) as response:
            reply = json.load(response)
        assert "result" in reply, reply
        return reply["result"]

    def mine(self, count):
        return self.rpc("generatetoaddress", count, OWNER)

    def spend(self, block, amount, fee=0.0001):
        """Returns a signed transaction that pays `amount` from the coinbase of `self.blocks[block]`."""
        coin = {"txid": self.rpc("getblock", self.blocks[block])["tx"][0], "vout": 0}
        unsigned = self.rpc("createrawtransaction", [coin], [{PAYEE: amount}, {OWNER: round(50 - amount - fee, 8)}])
        return self.rpc("signrawtransactionwithkey", unsigned, [KEY])["hex"]


@pytest.fixture
def node(quarry):
    return Node(quarry)


@pytest.fixture(
    params=[pytest.param(PROJECTOR, marks=pytest.mark.long), PHONE],
    ids=["desktop", "phone"],
    autouse=True,
)
def width(request, page):
    page.set_viewport_size(request.param)
    return request.param["width"]


def search(page, text):
    page.get_by_role("searchbox").fill(text)
    page.keyboard.press("Enter")


@pytest.mark.parametrize("width", [PROJECTOR, PHONE], ids=["desktop", "phone"], indirect=True)
def test_every_page_names_the_node_and_fits_the_width(page, node, width):
    for path, heading in [
        ("/", "Overview"),
        ("/blocks", "Blocks"),
        ("/forks", "Forks"),
        ("/peers", "Peers"),
        ("/connect", "Connect to regtest"),
        ("/block/0", "Block 0"),
        (f"/block/{node.stale}", "Block 106"),
        (f"/tx/{node.lost}", "Transaction"),
        (f"/tx/{node.won}", "Transaction"),
        (f"/address/{OWNER}", "Address"),
        (f"/tx/{'0' * 64}", "Not Found"),
    ]:
        load(page, node.url + path)
        expect(page.locator("h1")).to_contain_text(heading)
        expect(page.locator("header .node")).to_have_text("alice")
        assert page.evaluate("document.documentElement.scrollWidth") <= width, path


def test_stale_block_leads_to_the_double_spend_and_its_rival(page, node):
    load(page, node.url)
    page.locator(f'.tree-block[data-state="stale"][data-hash="{node.stale}"]').click()
    expect(page.locator("h1")).to_have_text("Block 106 stale")
    expect(page.locator("#rivals a")).to_have_attribute("title", node.active)
    expect(page.locator("#proof-of-work mark")).to_have_count(2)
    expect(page.locator("#bytes .raw")).to_have_text(node.rpc("getblockheader", node.stale, False))

    page.get_by_title(node.lost).click()
    expect(page.locator("h1")).to_have_text("Transaction double-spent")
    page.locator("#rivals").get_by_title(node.won).click()
    expect(page.locator("h1")).to_have_text("Transaction confirmed")
    expect(page.locator("#rivals").get_by_title(node.lost)).to_be_visible()
    expect(page.locator("#flow .amount")).to_have_text(["50", "1", "48.9999", "0.0001"])
    expect(page.locator("#scripts .badge")).to_have_text("valid")
    expect(page.locator("#bytes .raw")).to_have_text(node.rpc("getrawtransaction", node.won))


def test_search_accepts_shortened_hashes(page, node):
    load(page, node.url)
    search(page, f"…{node.stale[-12:]}")
    expect(page).to_have_url(f"{node.url}/block/{node.stale}")
    search(page, f" {node.lost[-12:]} ")
    expect(page).to_have_url(f"{node.url}/tx/{node.lost}")
    search(page, "<b>x")
    expect(page.locator("main")).to_contain_text("Invalid search '<b>x'")


def test_blocks_have_the_colour_of_their_miner_and_own_blocks_are_marked(page, node):
    load(page, node.url)
    hashes = node.mine(1) + node.rpc("generatetoaddress", 2, PAYEE)
    colour = "element => element.style.getPropertyValue('--color')"
    colours = []
    for block, is_own in zip(hashes, [True, False, False]):
        drawn, listed = page.locator(f'.tree-block[data-hash="{block}"]'), page.locator(f"#block-{block} [data-miner]")
        colours.append(drawn.evaluate(colour))
        assert listed.evaluate(colour) == colours[-1]
        assert ["this node" in it.inner_text() for it in (drawn, listed)] == [is_own] * 2
    assert colours[0] != colours[1] == colours[2] != ""


def copy_from(page, scope):
    """Clicks the first copy button in `scope`, and returns what the browser then pastes."""
    scope.get_by_role("button", name="Copy").first.click()
    expect(page.locator("#copied")).to_have_text("Copied")
    field = page.evaluate_handle("document.body.appendChild(document.createElement('textarea'))")
    field.press("ControlOrMeta+V")
    return field.input_value()


def test_values_are_copied_without_a_secure_context(page, node):
    page.add_init_script(HIDE_SECURE_APIS)
    connection = page.request.get(f"{node.url}/api/connect").json()
    for path, scope, value in [
        ("/connect", "#join", node.rpc("getnetworkinfo")["invitation"]),
        ("/connect", "#wallet .code", connection["snippet"].strip()),
        (f"/block/{node.stale}", "#summary", node.stale),
        (f"/tx/{node.won}", "#summary", node.won),
        (f"/address/{OWNER}", "#summary", OWNER),
    ]:
        load(page, node.url + path)
        assert copy_from(page, page.locator(scope)).removesuffix("\n") == value
    expect(page.get_by_role("img", name="QR code of the address").locator("svg")).to_be_visible()


def test_connect_page_has_the_address_of_a_proxy_that_replaces_the_host_header(page, node):
    proxy = f"https://{PROXY_HOST}:8443"

    def forward(route):
        url = route.request.url.replace(proxy, node.url)
        if url.endswith("/events"):
            route.abort()
        else:
            route.fulfill(response=route.fetch(url=url))

    page.route(f"{proxy}/**", forward)
    load(page, f"{proxy}/connect")
    expect(page.locator("#wallet dd").first).to_have_text(f"{proxy}/api")
    expect(page.locator("#wallet pre")).to_contain_text(f'"{proxy}/api"')
    # The node's P2P port is only on loopback.
    expect(page.locator("#join")).to_contain_text("knows no address")


def test_dashboard_relays_a_connect_page_without_the_nodes_addresses(page, start_lab):
    lab = start_lab("--nodes", 1, "--no-mine")
    load(page, f"{lab.url}explorer/1/connect")
    expect(page.locator("#relayed")).to_contain_text("read-only")
    expect(page.locator("#wallet")).to_contain_text("Genesis hash")
    expect(page.locator("main")).not_to_contain_text("127.0.0.")


def test_tree_follows_the_tip_from_the_start(page, node):
    load(page, node.url)
    for _ in range(2):
        [tip] = node.mine(1)
        expect(page.locator(f'.tree-block[data-hash="{tip}"]')).to_be_in_viewport(ratio=1)
    expect(page.get_by_role("button", name="Latest block")).to_be_hidden()


def test_live_update_keeps_the_scroll_position_of_the_page_and_the_tree(page, node):
    load(page, node.url)
    # The leftmost block in view, with its position on the screen.
    in_view = """() => [...document.querySelectorAll(".tree-block")]
        .map((block) => [Math.round(block.getBoundingClientRect().x), block.dataset.hash])
        .filter(([x]) => x > 0).sort(([a], [b]) => a - b)[0]"""
    expect(page.locator(f'.tree-block[data-hash="{node.active}"]')).to_be_in_viewport()
    page.locator(".tree-scroller").evaluate("(scroller) => { scroller.scrollLeft = 2000; }")
    expect(page.get_by_role("button", name="Latest block")).to_be_visible()
    page.evaluate("scrollTo(0, 150)")
    before = page.evaluate(in_view)
    [tip] = node.mine(1)
    expect(page.locator("#tree")).to_have_attribute("data-tip", tip)
    expect(page.locator("#status strong").first).to_have_text("108")
    assert page.evaluate("scrollY") == 150
    assert page.evaluate(in_view) == before
    page.get_by_role("button", name="Latest block").click()
    expect(page.locator(f'.tree-block[data-hash="{tip}"]')).to_be_in_viewport()


def test_update_in_the_same_frame_does_not_undo_a_scroll(page, node):
    load(page, node.url)
    position = page.evaluate("""async () => {
        const { BlockTree } = await import("/shared/block-tree.js");
        const original = document.getElementById("tree");
        const container = document.body.appendChild(document.createElement("div"));
        container.style.height = "200px";
        const blocks = new Map(JSON.parse(original.dataset.blocks).map((block) => [block.hash, block]));
        const scene = { blocks, trunk: original.dataset.tip, look: (block) => block };
        const tree = new BlockTree(container, {});
        tree.update(scene);
        while (!container.querySelector(".tree-block")) await new Promise(requestAnimationFrame);
        const scroller = container.querySelector(".tree-scroller");
        scroller.scrollLeft = 2000;
        tree.update(scene);
        return scroller.scrollLeft;
    }""")
    assert position == 2000


def test_open_transaction_page_learns_of_its_replacement_and_keeps_its_place(page, node):
    cheap = node.rpc("sendrawtransaction", node.spend(1, 5))
    load(page, f"{node.url}/tx/{cheap}")
    expect(page.locator("h1")).to_have_text("Transaction unconfirmed")
    opened = page.locator("#scripts details").last
    opened.locator("summary").click()
    opened.evaluate("(details) => details.scrollIntoView()")
    top = opened.bounding_box()["y"]
    bumped = node.rpc("sendrawtransaction", node.spend(1, 5, fee=0.001))
    expect(page.locator("h1")).to_have_text("Transaction replaced")
    expect(page.locator("#rivals").get_by_title(bumped)).to_be_visible()
    expect(opened).to_have_attribute("open", "")
    assert opened.bounding_box()["y"] == pytest.approx(top, abs=1)
