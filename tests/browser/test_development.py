"""The explorer on a development chain: automatic blocks, labels and what `reorg` dropped."""

import json

import pytest
from harness import PHONE, PROJECTOR, load
from playwright.sync_api import expect

# The interval at which an open page checks the node.
CHECK_MS = 15_000


class DevelopmentNode:
    """An ephemeral regtest node with two funded accounts and automine."""

    def __init__(self, quarry):
        self._quarry = quarry
        flags = ["--detach", "--ephemeral", "--fund", 2, "--automine", "--no-mdns"]
        for flag in ("--listen", "--rpc-listen", "--explorer-listen"):
            flags += [flag, "127.0.0.1:0"]
        summary = json.loads(self.run("up", "--json", *flags))
        self.url = summary["explorer"].rstrip("/")
        self.accounts = [account["address"] for account in summary["accounts"]]

    def run(self, *args):
        return self._quarry.run("--chain", "regtest", *args)

    def faucet(self, page):
        """Pays account 1 over HTTP, and returns the txid."""
        response = page.request.post(f"{self.url}/api/faucet", data={"address": self.accounts[1]})
        return response.json()["txId"]


@pytest.fixture
def node(quarry):
    return DevelopmentNode(quarry)


@pytest.fixture(
    params=[pytest.param(PROJECTOR, marks=pytest.mark.long), PHONE],
    ids=["desktop", "phone"],
    autouse=True,
)
def width(request, page):
    page.set_viewport_size(request.param)
    return request.param["width"]


def test_open_page_follows_the_automatic_block_settings(page, node, width):
    load(page, node.url)
    badges = page.locator("#auto-mining .badge")
    expect(badges).to_have_text(["automine"])
    node.run("rpc", "setblocktime", 0.5)
    expect(badges).to_have_text(["automine", "block every 500ms"])
    expect(page.locator("#status")).to_contain_text("Block time500ms")
    assert page.evaluate("document.documentElement.scrollWidth") <= width
    node.run("rpc", "setautomine", "false")
    expect(badges).to_have_text(["block every 500ms"])


def test_open_page_of_an_idle_chain_shows_changed_settings(page, node):
    page.clock.install()
    # The page fetches itself once more when its event stream opens. After that no event comes.
    with page.expect_response(lambda response: response.request.resource_type == "fetch"):
        load(page, node.url)
    node.run("rpc", "setautomine", "false")
    node.run("rpc", "setmocktime", 4_000_000_000)
    page.clock.fast_forward(CHECK_MS)
    expect(page.locator("#auto-mining .badge")).to_have_text(["mock time"])


def test_labels_of_the_faucet_and_the_accounts_are_not_cut_off(page, node, width):
    load(page, f"{node.url}/tx/{node.faucet(page)}")
    labels = page.locator("#flow .labelled .badge")
    expect(labels).to_have_text(["faucet", "test account 1", "faucet"])
    for label in labels.all():
        label.scroll_into_view_if_needed()
        expect(label).to_be_in_viewport(ratio=0.99)
    assert page.evaluate("document.documentElement.scrollWidth") <= width
    page.locator("#flow").get_by_role("link", name=node.accounts[1]).click()
    expect(page.locator("h1")).to_have_text("Address test account 1")


def test_dropped_transaction_is_listed_explained_and_can_be_submitted_again(page, node):
    txid = node.faucet(page)
    load(page, node.url)
    printed = node.run("reorg", 1, "--drop", txid)
    page.locator("#dropped").get_by_title(txid).click()
    expect(page.locator("h1")).to_have_text("Transaction dropped")
    expect(page.locator("#dropped")).to_contain_text("submit it again")
    raw = printed.split()[-1]
    expect(page.locator("#bytes .raw")).to_have_text(raw)
    node.run("rpc", "sendrawtransaction", raw)
    expect(page.locator("h1")).to_have_text("Transaction confirmed")
    expect(page.locator("#dropped")).to_have_count(0)


def test_returned_transaction_stays_unconfirmed_until_a_block_is_requested(page, node):
    txid = node.faucet(page)
    assert f"Unconfirmed  {txid}" in node.run("reorg", 1, "--unconfirm", txid)
    load(page, node.url)
    expect(page.locator("#mempool .badge")).to_have_text("held")
    load(page, f"{node.url}/tx/{txid}")
    expect(page.locator("h1")).to_have_text("Transaction unconfirmed")
    expect(page.locator("#held")).to_contain_text("quarry mine 1")
    node.run("mine", 1)
    expect(page.locator("h1")).to_have_text("Transaction confirmed")
