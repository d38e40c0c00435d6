"""A class in a room's network: a new address, a shared address, and an HTTPS proxy."""

import re
import subprocess

import pytest
from class_support import ScriptedStudent
from harness import PROXY_HOST, ROOT, free_port, load, serving
from playwright.sync_api import expect
from test_class import button, expect_payment, join, mine_in_browser, pay, roster
from test_student import FLAGS, banner, submit_name

# Caddy signs its own certificate, installs nothing, and listens only on one port of loopback.
CADDY_OPTIONS = """{
    admin off
    local_certs
    skip_install_trust
    auto_https disable_redirects
    default_bind 127.0.0.1
}
"""


@pytest.fixture
def ip(private_network):
    """Runs `ip` in this worker's network namespace, which has the interface `room` meanwhile."""
    if not private_network:
        pytest.skip("a network namespace needs root")

    def run(command):
        subprocess.run(["ip", *command.split()], check=True)

    run("link add room type veth peer name router")
    for name in ("room", "router"):
        # An IPv6 address would appear a second or two later, and Chromium would abort its requests.
        run(f"link set {name} addrgenmode none")
        run(f"link set {name} up")
    yield run
    run("link delete room")


def notice(page, kind):
    return page.locator(f'#notice [data-kind="{kind}"]')


def claim(phone, lab, name):
    load(phone, lab.join_url())
    submit_name(phone, name)
    button(phone, "This is me").click()
    expect(button(phone, "Waiting for the teacher…")).to_be_visible()
    return phone


def test_locked_class_returns_at_a_new_address_after_one_click(page, open_phone, quarry):
    lab = quarry.start_class(*FLAGS)
    ada, ben = (join(open_phone(), lab.join_url(), name) for name in ("Ada", "Ben"))
    expect_payment(ben, pay(ada, "Ben", 3), "confirmed")
    lab.act(action="class", locked=True)
    quarry.run("network", "down")

    lab = quarry.start_class(*FLAGS, listen="127.0.0.2:0")
    load(page, lab.control_url)
    expect(page.locator("#invitation .join-url")).to_contain_text("127.0.0.2")
    claim(ada, lab, "Ada")
    load(claim(ben, lab, "ben"))
    expect(notice(page, "return")).to_contain_text("Waiting to get back in: Ada, Ben.")
    button(page, "Let them back in").click()
    expect(ada.locator("#balance")).to_have_text(re.compile(r"^6\.9"))
    expect(ben.locator("#balance")).to_have_text("13 coins")
    button(page, "Close the seats").click()
    expect(notice(page, "return").locator("p")).to_have_text("Back in a new browser: Ada, Ben.")
    assert list(roster(lab)) == ["Ada", "Ben"]


@pytest.mark.long
def test_nobody_takes_a_seat_unnoticed(page, open_phone, start_class):
    lab = start_class("--scenario", "hashing")
    load(page, lab.control_url)
    ada = open_phone(lab.join_url())
    submit_name(ada, "Ada")
    expect(ada.locator("#name")).to_have_text("Ada")
    lab.act(action="class", readmit=True)
    other = claim(open_phone(), lab, "Ada")
    expect(notice(page, "dispute")).to_contain_text("Ada")
    button(other, "Cancel").click()
    expect(notice(page, "dispute")).to_be_hidden()

    ada.context.set_offline(True)
    expect(banner(ada, "lost")).to_contain_text("scan the code", timeout=60_000)
    claim(other, lab, "Ada")
    button(page, "Let them back in").click()
    expect(notice(page, "return")).to_contain_text("Back in a new browser: Ada.")
    ada.context.set_offline(False)
    expect(ada.get_by_role("alert")).to_have_attribute("data-code", "replaced")

    claim(ada, lab, "Ada")
    button(page, "Release Ada").click()
    expect(ada.locator("#name")).to_have_text("Ada")
    expect(button(other, "Join the class")).to_be_visible()


@pytest.mark.long
@pytest.mark.parametrize("is_removed", [False, True])
def test_old_name_leaves_every_open_page(page, open_phone, start_class, is_removed):
    lab = start_class(*FLAGS)
    rude, ada = (join(open_phone(), lab.join_url(), name) for name in ("Rude word", "Ada"))
    viewer = open_phone(lab.watch_url())
    load(page, lab.control_url)
    button(page, "Manage Rude word").click()
    pay(ada, "Rude word", 1)
    pay(rude, "Ada", 2)
    expect(viewer.locator("#events")).to_contain_text("Rude word sent 2 coins")
    if is_removed:
        button(page, "Remove").click()
        button(page, "Remove Rude word").click()
    else:
        page.get_by_label("Name", exact=True).fill("Ben")
        button(page, "Rename").click()
    expect(button(page, "Manage Rude word")).to_be_hidden()
    expect(button(ada, "Rude word")).to_be_hidden()
    expect(rude.locator("#top")).not_to_contain_text("Rude")
    for dashboard in (page, viewer):
        expect(dashboard.locator("#events")).to_contain_text(re.compile("(Ben|removed-2) sent 2"))
    for each in (page, viewer, ada, rude):
        assert "Rude" not in each.content()


@pytest.mark.long
def test_one_click_admits_students_who_share_an_address(ip, page, open_phone, start_class):
    # The limits exempt the lab's own addresses, so the phones come from another one.
    ip("route replace local 127.0.0.3 dev lo src 127.0.0.9 table local")
    lab = start_class(*FLAGS, listen="127.0.0.3:0")
    load(page, lab.control_url)
    for name in ("Ben", "Cleo", "Dan", "Eve"):
        ScriptedStudent(lab, name)
    ada = open_phone(lab.join_url())
    submit_name(ada, "Ada")
    expect(ada.get_by_role("alert")).to_contain_text("address")
    expect(notice(page, "address")).to_contain_text("127.0.0.9")
    button(page, "Lift the limit").click()
    expect(ada.locator("#balance")).to_have_text("10 coins")
    expect(notice(page, "address")).to_be_hidden()


@pytest.mark.long
def test_invitation_follows_the_address_of_the_machine(ip, page, start_class):
    ip("address add 192.168.1.20/24 dev room")
    lab = start_class(*FLAGS, listen="0.0.0.0:0")
    load(page, lab.control_url)
    url, code = page.locator("#invitation .join-url"), page.locator("#invitation .qr path")
    expect(url).to_contain_text("192.168.1.20:")
    before = code.get_attribute("d")
    ip("address flush dev room")
    ip("address add 192.168.2.30/24 dev room")
    expect(url).to_contain_text("192.168.2.30:")
    expect(code).not_to_have_attribute("d", before)


@pytest.mark.long
def test_class_works_behind_the_proxy_of_the_teaching_guide(open_phone, quarry):
    port, upstream = free_port(), f"127.0.0.1:{free_port()}"
    guide = (ROOT / "docs/classroom.md").read_text()
    guide = guide.replace("class.example.org", f"{PROXY_HOST}:{port}")
    guide = guide.replace("127.0.0.1:7660", upstream)
    recipe = r"```caddyfile\n(.+?)```.+?\$ quarry network (.+?) --dashboard-listen (\S+)\n"
    site, flags, listen = re.search(recipe, guide, re.DOTALL).groups()
    lab = quarry.start_lab(*flags.split(), *FLAGS, listen=listen)
    config = quarry.datadir / "Caddyfile"
    config.write_text(CADDY_OPTIONS + site)
    url = f"https://{PROXY_HOST}:{port}/"

    with serving(["caddy", "run", "--config", config], port):
        teacher = open_phone(f"{url}#token={lab.token}", ignore_https_errors=True)
        expect(teacher.locator("#invitation .join-url")).to_have_text(f"{url}join")
        ada = open_phone(url, ignore_https_errors=True)
        status = ada.evaluate("fetch('api/status').then((response) => response.text())")
        assert lab.classroom()["code"] not in status and str(quarry.datadir) not in status
        ada.get_by_role("link", name="Join the class").click()
        expect(ada.get_by_label("Class code")).to_be_empty()
        join(ada, lab.classroom()["join_url"], "Ada")
        expect_payment(ada, pay(ada, lab.nodes()[0]["name"], 1), "confirmed")
        mine_in_browser(ada)
        expect(teacher.locator("#events")).to_contain_text("Ada found")
        button(teacher, "Pause the class").click()
        expect(banner(ada, "paused")).to_be_visible()
