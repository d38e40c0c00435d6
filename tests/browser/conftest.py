"""The fixtures of the browser tests."""

from urllib.parse import urlsplit

import pytest
from fake_log import FAKE_STREAM, Log
from harness import PROJECTOR, TIMEOUT_SECONDS, Quarry, chromium

REPORT_VIOLATIONS = """addEventListener("securitypolicyviolation", (event) => {
    throw new Error(`${event.violatedDirective} blocked ${event.blockedURI}`);
})"""


@pytest.fixture(scope="session")
def browser():
    with chromium() as running:
        yield running


@pytest.fixture
def page(browser):
    """A page that fails the test on a script error, a policy violation or an external request."""
    context = browser.new_context(viewport=PROJECTOR, reduced_motion="reduce")
    context.set_default_timeout(TIMEOUT_SECONDS * 1000)
    context.add_init_script(REPORT_VIOLATIONS)
    problems = []

    def check_host(request):
        if urlsplit(request.url).hostname not in ("127.0.0.1", None):
            problems.append(f"external request: {request.url}")

    context.on("request", check_host)
    context.on("weberror", lambda error: problems.append(error.error.stack))
    yield context.new_page()
    context.close()
    assert not problems


@pytest.fixture
def quarry():
    with Quarry() as binary:
        yield binary


@pytest.fixture
def start_lab(quarry):
    return quarry.start_lab


@pytest.fixture
def log(page, start_lab):
    """Opens the dashboard, which then shows the records that the test sends."""
    page.add_init_script(FAKE_STREAM)
    page.goto(start_lab("--nodes", 1, "--no-mine", "--traffic", 0).control_url)
    return Log(page)
