"""The fixtures of the browser tests."""

import ctypes
import fcntl
import socket
import struct
import sys
import threading

import pytest
from fake_log import FakeLab, Log
from harness import PROJECTOR, Quarry, chromium, load, new_context, new_phone
from static_site import serve_site

CLONE_NEWNET = 0x40000000
SIOCSIFFLAGS = 0x8914
IFF_UP = 1
LONG_TEST_SECONDS = 600


def pytest_itemcollected(item):
    if item.get_closest_marker("long") or item.get_closest_marker("site"):
        item.add_marker(pytest.mark.timeout(LONG_TEST_SECONDS))


@pytest.fixture(scope="session", autouse=True)
def private_network():
    """Gives this worker a network namespace with only loopback, if it has the privilege.

    When an address of the machine changes, as when Docker starts a container, Chromium aborts its
    queued requests with ERR_NETWORK_CHANGED, even those to loopback. Returns true if it has one.
    """
    if sys.platform == "linux" and ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0:
        with socket.socket() as handle:
            fcntl.ioctl(handle, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))
        return True
    return False


@pytest.fixture(scope="session")
def browser():
    with chromium() as running:
        yield running


@pytest.fixture(scope="session")
def shared_fake_lab(browser):
    """Loading the dashboard again costs far less than a new profile, so the tests share a tab."""
    problems = []
    with FakeLab(new_context(browser, problems).new_page()) as lab:
        threading.Thread(target=lab.serve_forever, daemon=True).start()
        yield lab, problems
        lab.shutdown()


@pytest.fixture
def fake_lab(shared_fake_lab):
    """Stands in for a lab. In a test with this fixture, `page` is the page that it serves."""
    lab, problems = shared_fake_lab
    problems.clear()
    yield lab
    lab.page.goto("about:blank")
    lab.page.unroute_all()
    lab.page.emulate_media(color_scheme="light")
    lab.page.mouse.move(0, 0)
    assert not problems


@pytest.fixture
def page(browser, request):
    """A page that fails the test on a script error, a policy violation or an external request."""
    if "fake_lab" in request.fixturenames:
        yield request.getfixturevalue("fake_lab").page
        return
    problems = []
    context = new_context(browser, problems)
    yield context.new_page()
    context.close()
    assert not problems


@pytest.fixture
def open_phone(browser):
    """Opens one more phone with each call. Its page is checked like `page`."""
    problems, phones = [], []

    def open_one(url=None, **options):
        phones.append(new_phone(browser, problems, **options))
        if url:
            load(phones[-1], url)
        return phones[-1]

    yield open_one
    for phone in phones:
        phone.context.close()
    assert not problems


@pytest.fixture
def quarry():
    with Quarry() as binary:
        yield binary


@pytest.fixture
def start_lab(quarry):
    return quarry.start_lab


@pytest.fixture
def start_class(quarry):
    return quarry.start_class


@pytest.fixture
def log(fake_lab):
    """Opens the dashboard, which then shows the records that the test sends."""
    return Log(fake_lab.visit(PROJECTOR))


@pytest.fixture(scope="session")
def site():
    with serve_site() as url:
        yield url
