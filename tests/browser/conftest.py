"""The fixtures of the browser tests."""

import pytest
from fake_log import FAKE_STREAM, Log
from harness import Quarry, chromium, new_context, new_phone


@pytest.fixture(scope="session")
def browser():
    with chromium() as running:
        yield running


@pytest.fixture
def page(browser):
    """A page that fails the test on a script error, a policy violation or an external request."""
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
            phones[-1].goto(url)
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
def log(page, start_lab):
    """Opens the dashboard, which then shows the records that the test sends."""
    page.add_init_script(FAKE_STREAM)
    page.goto(start_lab("--nodes", 1, "--no-mine", "--traffic", 0).control_url)
    return Log(page)
