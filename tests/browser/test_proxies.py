"""The explorer, the faucet, the dashboard and followers behind a real nginx and a real Caddy."""

import contextlib
import json
import re
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from harness import (
    PROXY_HOST,
    ROOT,
    TIMEOUT_SECONDS,
    Quarry,
    free_port,
    load,
    new_context,
    serving,
)
from playwright.sync_api import Browser, Page, expect
from test_dashboard import button, node, visit
from test_room import CADDY_OPTIONS

pytestmark = pytest.mark.long

# nginx stays in the foreground, and writes only to the directory of its configuration.
NGINX_MAIN = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    scgi_temp_path scgi;
    uwsgi_temp_path uwsgi;
    include site.conf;
}
"""
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))

# Starts a proxy for the server at `IP:PORT`, and returns its URL. The second argument is its host.
Proxy = Callable[..., str]


def from_manual(language: str, upstream: str) -> str:
    manual = (ROOT / "docs/reference/proxies.md").read_text()
    [site] = re.findall(rf"```{language}\n(.+?)```", manual, re.DOTALL)
    return site.replace("127.0.0.1:7669", upstream)


def configure(kind: str, directory: Path, url: str, upstream: str) -> list[str | Path]:
    """Writes the configuration of a proxy, and returns its command."""
    directory.mkdir()
    config = directory / "config"
    if kind == "caddy":
        site = from_manual("caddyfile", upstream).replace("quarry.example.org", url)
        config.write_text(CADDY_OPTIONS + site)
        return ["caddy", "run", "--adapter", "caddyfile", "--config", config]
    site = from_manual("nginx", upstream).replace("listen 80", f"listen 127.0.0.1:{directory.name}")
    if kind == "nginx-bare":
        site = re.sub(r"proxy_set_header .+", "", site)
    (directory / "site.conf").write_text(site)
    config.write_text(NGINX_MAIN)
    return ["nginx", "-p", directory, "-c", config]


@pytest.fixture(params=["nginx-bare", "nginx", "caddy"])
def proxy(request: pytest.FixtureRequest, quarry: Quarry) -> Iterator[Proxy]:
    """Caddy serves a name over HTTPS. Over nginx's plain HTTP, a browser sends no `Sec-Fetch-Site`."""
    with contextlib.ExitStack() as running:

        def start(upstream: str, host: str = PROXY_HOST) -> str:
            port = free_port()
            scheme = "https" if (request.param, host) == ("caddy", PROXY_HOST) else "http"
            url = f"{scheme}://{host}:{port}"
            command = configure(request.param, quarry.datadir / str(port), url, upstream)
            running.enter_context(serving(command, port))
            return url

        yield start


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """A page that accepts Caddy's own certificate."""
    problems: list[str] = []
    context = new_context(browser, problems, ignore_https_errors=True)
    yield context.new_page()
    context.close()
    assert not problems


class Node:
    """A node with two blocks and a faucet, which mines only on request."""

    def __init__(self, quarry: Quarry, *flags: str) -> None:
        self.quarry = quarry
        self.explorer, self.rpc = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        listen = ["--listen=127.0.0.1:0", f"--explorer-listen={self.explorer}", f"--rpc-listen={self.rpc}"]
        self.flags = ["--no-mine", "--no-mdns", "--faucet=10", *listen, *flags]
        quarry.run("mine", 2)
        self.start()
        self.address = quarry.run("rpc", "getnewaddress").strip()

    def start(self) -> None:
        self.quarry.spawn("up", *self.flags, stdout=subprocess.DEVNULL)
        self.quarry.run("rpc", "--wait", "uptime")

    def mempool(self) -> list[str]:
        txids: list[str] = json.loads(self.quarry.run("rpc", "getrawmempool"))
        return txids


def submit_form(page: Page, address: str) -> None:
    page.get_by_label("Your address").fill(address)
    button(page, "Send coins").click()


@pytest.mark.parametrize("host", [PROXY_HOST, "127.0.0.1"])
def test_explorer_is_live_and_its_faucet_pays(page: Page, quarry: Quarry, proxy: Proxy, host: str) -> None:
    server = Node(quarry, f"--allow-host={PROXY_HOST}")
    url = proxy(server.explorer, host)
    with page.expect_response(f"{url}/events") as stream:
        load(page, url)
    assert stream.value.ok
    quarry.run("mine", 1)
    expect(page.locator("#status strong").first).to_have_text("3")

    load(page, f"{url}/faucet")
    submit_form(page, server.address)
    expect(page).to_have_url(re.compile(f"^{re.escape(url)}/tx/"))
    assert server.mempool() == [page.url.rpartition("/")[2]]
    post = "(body) => fetch('/api/faucet', {method: 'POST', body}).then((response) => response.json())"
    assert page.evaluate(post, json.dumps({"address": server.address}))["txid"] in server.mempool()
    # A visitor is not a local client.
    broadcast = "fetch('/api/tx', {method: 'POST', body: '00'}).then((response) => response.status)"
    assert page.evaluate(broadcast) == 403


def test_foreign_pages_get_no_coins(page: Page, quarry: Quarry, proxy: Proxy, tmp_path: Path) -> None:
    # The node does not allow the proxy's name, which therefore stands for a rebound one.
    server = Node(quarry)
    rebound, allowed = proxy(server.explorer), proxy(server.explorer, "127.0.0.1")
    page.goto(f"{rebound}/faucet")
    # Without `Host`, only the form's `Origin` has that name.
    if page.get_by_label("Your address").count():
        submit_form(page, server.address)
    expect(page.locator("body")).to_contain_text(re.compile(f"{PROXY_HOST}.+--allow-host"))

    (tmp_path / "index.html").write_text(
        f"""<form method=post action={allowed}/faucet><label>Your address<input name=address></label>
        <input name=amount value=1><button>Send coins</button></form>"""
    )
    port = free_port()
    with serving([sys.executable, "-m", "http.server", "-b", "127.0.0.1", "-d", tmp_path, str(port)], port):
        page.goto(f"http://127.0.0.1:{port}/")
        submit_form(page, server.address)
        expect(page.locator("body")).to_contain_text("a page of another origin")
    assert server.mempool() == []


def test_dashboard_is_live_and_takes_actions(page: Page, quarry: Quarry, proxy: Proxy) -> None:
    upstream = f"127.0.0.1:{free_port()}"
    lab = quarry.start_lab("--nodes=2", "--no-mine", "--traffic=0", f"--allow-host={PROXY_HOST}", listen=upstream)
    url = proxy(upstream)
    visit(page, f"{url}/#token={lab.token}")
    node(page, 2).locator(".body").click()
    button(page, "Mine a block").click()
    expect(page.get_by_role("button", name=re.compile("found by"))).to_have_count(1)
    assert str(quarry.datadir) not in page.evaluate("fetch('api/status').then((response) => response.text())")

    with page.context.expect_page() as opened:
        page.get_by_role("link", name="Explorer").click()
    expect(opened.value).to_have_url(f"{url}/explorer/2/")
    lab.act(action="mine", node=2, count=1)
    expect(opened.value.locator("#status strong").first).to_have_text(str(lab.nodes()[1]["height"]))


def test_follower_gets_each_event_at_once_and_resumes(quarry: Quarry, proxy: Proxy) -> None:
    url = proxy(Node(quarry).explorer, "127.0.0.1")

    def next_tip(stream: Iterator[bytes]) -> tuple[str, int]:
        """Returns the ID and the height of the next `tip` event."""
        fields = {}
        for line in stream:
            name, _, value = line.decode().strip().partition(": ")
            fields[name] = value
            if line == b"\n" and fields.pop("event", None) == "tip":
                return fields["id"], json.loads(fields["data"])["height"]
        raise AssertionError("the stream has ended")

    with DIRECT.open(f"{url}/events", timeout=TIMEOUT_SECONDS) as stream:
        quarry.run("mine", 1)
        last, height = next_tip(stream)
    quarry.run("mine", 1)
    with DIRECT.open(f"{url}/events?lastEventId={last}&_=1", timeout=TIMEOUT_SECONDS) as stream:
        assert (height, next_tip(stream)[1]) == (3, 4)


def test_wallet_follower_outlasts_a_restart_of_its_node(quarry: Quarry, proxy: Proxy) -> None:
    credentials = json.loads(quarry.run("rpc-auth", "shop", "--json"))
    password = quarry.datadir / "password"
    password.write_text(credentials["password"])
    server = Node(quarry, f"--rpc-auth={credentials['rpc-auth']}")
    host = proxy(server.rpc, "127.0.0.1").removeprefix("http://")
    remote = [f"--connect={host}", "--user=shop", f"--password-file={password}"]
    follower = quarry.spawn("wallet", "history", "--follow", "--json", *remote, stdout=subprocess.PIPE, text=True)

    def pay_and_follow(amount: int) -> None:
        txid = quarry.run("rpc", *remote, "sendtoaddress", server.address, amount).strip()
        assert any(txid in line for line in follower.stdout), "the follower has ended"

    pay_and_follow(1)
    # Meanwhile the proxy responds with status 502.
    quarry.run("stop")
    server.start()
    pay_and_follow(2)
