"""Journeys in WebKit and Firefox. Playwright cannot drive the system's builds of them."""

import base64
import json
import os
import shutil
from pathlib import Path

import pytest
from class_support import ScriptedStudent
from harness import FIND_TIMEOUT_MS, ROOT, call, free_port, serving
from static_site import link

# The commands of the WebDriver servers, and the capabilities of their sessions.
ENGINES = {
    "webkit": (["xvfb-run", "--auto-servernum", "WebKitWebDriver"], {}),
    "firefox": (["geckodriver"], {"moz:firefoxOptions": {"args": ["--headless"]}}),
}


class Session:
    """A WebDriver session. Each XPath waits for its element."""

    def __init__(self, port, capabilities):
        self._url = f"http://127.0.0.1:{port}/session"
        wanted = {"timeouts": {"implicit": FIND_TIMEOUT_MS}, **capabilities}
        self._url += "/" + self.post("", capabilities={"alwaysMatch": wanted})["sessionId"]

    def post(self, path, **body):
        return call(self._url, path, "", json.dumps(body).encode(), timeout=None)["value"]

    def screenshot(self):
        return base64.b64decode(call(self._url, "/screenshot", "")["value"])

    def find(self, xpath):
        [element] = self.post("/element", using="xpath", value=xpath).values()
        return f"/element/{element}"

    def type(self, label, text):
        self.post(self.find(f"//label[.='{label}']/input") + "/value", text=text)

    def press(self, name):
        """Presses Enter on a button, which also works while a notice covers it."""
        button = self.find(f"//button[.='{name}'][not(@aria-disabled='true')]")
        self.post(f"{button}/value", text="\ue007")


@pytest.fixture(params=ENGINES)
def session(request):
    (command, capabilities), port = ENGINES[request.param], free_port()
    if not shutil.which(command[-1]):
        pytest.skip(f"{command[-1]} is not installed: run `deploy/setup browsers`")
    with serving([*command, f"--port={port}"], port):
        yield Session(port, capabilities)


@pytest.mark.long
def test_student_joins_pays_and_mines(session, start_class):
    lab = start_class("--nodes", 1, "--block-time", "1s")
    ScriptedStudent(lab, "Ben")
    session.post("/window/rect", width=600, height=900)
    session.post("/url", url=lab.join_url())
    session.type("Your name", "Ada")
    session.press("Join the class")
    session.find("//*[@id='balance'][.='10 coins']")

    session.press("Ben")
    session.type("Amount", "2,5")
    session.press("Pay")
    session.find("//li[@data-direction='out'][@data-state='confirmed']")
    session.press("Mine")
    session.press("Start mining")
    session.find("//*[@id='finds']/li[@data-state='kept']")

    session.post("/url", url=lab.control_url)
    session.find("//*[@id='events'][contains(., 'Ada found')]")
    session.press("Lock joining")
    session.find("//*[@id='events'][contains(., 'Joining was locked')]")
    assert [paid["amount"] for paid in lab.events("payment") if not paid["label"]] == ["2.50000000"]


@pytest.mark.site
def test_playground_plays_a_lesson_from_a_link(session, site, request):
    lesson = (ROOT / "src/sim/scenario/builtin/signatures.toml").read_text()
    session.post("/window/rect", width=1280, height=900)
    session.post("/url", url=site + link(lesson))
    for step in range(1, 8):
        session.find(f"//*[@id='lesson'][@data-step='{step}'][@data-status='']")
        session.press("Next")
    session.press("Pay Bob 2 coins")
    session.find("//*[@data-field='change'][contains(., '47.9')]")
    session.press("Mine a block")
    session.find("//*[@id='lesson'][contains(., 'Lesson complete')]")
    if directory := os.environ.get("QUARRY_SHOTS"):
        Path(directory, f"site-{request.node.callspec.id}.png").write_bytes(session.screenshot())
