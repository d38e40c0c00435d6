"""Starts Chromium, the `quarry` binary and labs, for the tests, screenshot and benchmark."""

import contextlib
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path
from urllib.parse import urlsplit

from playwright.sync_api import expect, sync_playwright

ROOT = Path(__file__).resolve().parents[2]
PROJECTOR = {"width": 1280, "height": 720}
PHONE = {"width": 390, "height": 844}
# Only a failing test waits this long.
TIMEOUT_SECONDS = 30
# A phone needs a few seconds for a block on average, but bad luck must not fail a test.
FIND_TIMEOUT_MS = 90_000
# For a step that needs many blocks of real miners. Only long variants and walk.py have such steps.
MINING_TIMEOUT_SECONDS = 180
ASSET_DIRECTORIES = [ROOT / "src/pages/assets", ROOT / "src/explorer/assets/shared"]
PAGES = {"/": "index.html", "/join": "join.html"}
POLICY = re.search(
    r'CONTENT_SECURITY_POLICY,\s*"(.+)"', (ROOT / "src/lab/dashboard/routes.rs").read_text()
)[1]
# The headless shell opens a page with much less CPU time than the full browser.
BROWSERS = ["chromium-headless-shell", "chromium", "chromium-browser", "google-chrome"]
PROXY_HOST = "class.test"
HOST_RULES = f"MAP {PROXY_HOST} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.*"
# External requests fail, so that `new_context` need not watch every request, which is slow.
ONLY_LOOPBACK = ["--no-proxy-server", f"--host-resolver-rules={HOST_RULES}"]

REPORT_VIOLATIONS = """addEventListener("securitypolicyviolation", (event) => {
    throw new Error(`${event.violatedDirective} blocked ${event.blockedURI}`);
})"""
# Loopback is a secure context, but a phone that reaches the lab over plain HTTP has none.
HIDE_SECURE_APIS = """
    delete Crypto.prototype.subtle;
    delete Crypto.prototype.randomUUID;
    delete Navigator.prototype.clipboard;
    delete Navigator.prototype.wakeLock;
"""
# Importing a module again waits until it has run, and fails if it or one of its imports has failed.
AWAIT_MODULES = """async () => {
    for (const {src} of document.querySelectorAll("script[type=module][src]")) await import(src);
}"""
# Waits until its input closes, which also happens when Python is killed. It then ends the commands
# in its process group, and the lab or node that they have detached.
CLEAN_UP = """
    trap : TERM
    read -r _
    kill 0
    "$1" --datadir "$2" network down
    "$1" --datadir "$2" --chain regtest stop
    rm -rf "$2"
"""

expect.set_options(timeout=TIMEOUT_SECONDS * 1000)


@contextlib.contextmanager
def chromium():
    """Runs the system's Chromium, or the program that CHROMIUM names."""
    names = [os.environ.get("CHROMIUM"), *BROWSERS]
    path = next(filter(None, (shutil.which(name) for name in names if name)), None)
    if not path:
        raise RuntimeError("Chromium is not installed: run `deploy/setup browser`")
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=path, args=ONLY_LOOPBACK)


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as reserved:
        return reserved.getsockname()[1]


@contextlib.contextmanager
def serving(command, port):
    """Runs a server in a temporary home directory, and waits until it listens on `port`."""

    def is_listening():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        environment = {"PATH": os.environ["PATH"], "HOME": home, "TMPDIR": home}
        with subprocess.Popen(command, env=environment, process_group=0) as server:
            try:
                while not is_listening():
                    assert server.poll() is None, f"{command} has exited"
                    time.sleep(0.1)
                yield
            finally:
                os.killpg(server.pid, signal.SIGTERM)
                # Caddy would wait for its open streams.
                server.kill()


def load(page, url=None):
    """Opens `url` or reloads, and returns once the page's scripts have run.

    Use this instead of `page.goto`, which also succeeds if a script could not be fetched.
    """
    failures = []

    def record(request):
        if request.resource_type in ("script", "stylesheet"):
            failures.append(f"{request.url}: {request.failure}")

    page.on("requestfailed", record)
    if url:
        page.goto(url)
    else:
        page.reload()
    page.remove_listener("requestfailed", record)
    assert not failures, f"the page did not load: {failures[0]}"
    page.evaluate(AWAIT_MODULES)


def prefer_dashboard(page):
    """Lets this tab show lessons in the full dashboard, as it does once D has been pressed."""
    page.add_init_script("if (location.protocol !== 'about:') sessionStorage.view ??= 'dashboard'")


def wait_until(page, condition, describe=lambda: "timed out", seconds=TIMEOUT_SECONDS):
    """Polls `condition`, while `page` handles its events."""
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, describe()
        page.wait_for_timeout(200)


def source_file(url):
    """Returns the file that a lab serves at `url`, if there is one."""
    path = urlsplit(url).path
    name = PAGES.get(path) or path.removeprefix("/assets/")
    files = (directory / name for directory in ASSET_DIRECTORIES if not name.startswith("/"))
    return next(filter(Path.is_file, files), None)


def serve_from_source(route):
    if file := source_file(route.request.url):
        route.fulfill(path=file, headers={"Content-Security-Policy": POLICY})
    else:
        route.fallback()


def new_context(browser, problems, **options):
    """Opens a browser profile, by default at a projector's size. `options` are Playwright's.

    Script errors, policy violations and external requests are appended to `problems`. If
    ASSETS_FROM_SOURCE is set, the lab's pages come from the source files, not from the binary.
    """
    context = browser.new_context(**{"viewport": PROJECTOR, "reduced_motion": "reduce", **options})
    context.set_default_timeout(TIMEOUT_SECONDS * 1000)
    context.add_init_script(REPORT_VIOLATIONS)

    def check_host(request):
        host = urlsplit(request.url).hostname
        if host not in (PROXY_HOST, None) and not host.startswith("127.0.0."):
            problems.append(f"external request: {request.url}")

    context.on("requestfailed", check_host)
    context.on("weberror", lambda error: problems.append(error.error.stack))
    if os.environ.get("ASSETS_FROM_SOURCE"):
        context.route(re.compile(r"^http://[^/]+/(join|assets/[^?]+)?(\?.*)?$"), serve_from_source)
    return context


def new_phone(browser, problems, **options):
    """Opens a page on a phone of its own, which shares no storage with other pages."""
    options = {"viewport": PHONE, "is_mobile": True, "has_touch": True, **options}
    context = new_context(browser, problems, **options)
    context.add_init_script(HIDE_SECURE_APIS)
    return context.new_page()


class Quarry:
    """The binary that QUARRY names, with a temporary data directory. No process outlives it."""

    def __init__(self):
        self.binary = os.environ.get("QUARRY", ROOT / "target/release/quarry")
        self.datadir = Path(tempfile.mkdtemp(prefix="quarry-"))
        environment = {k: v for k, v in os.environ.items() if not k.startswith("QUARRY_")}
        self._children = []
        self._cleaner = subprocess.Popen(
            ["sh", "-c", CLEAN_UP, "sh", self.binary, self.datadir],
            env=environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            process_group=0,
        )
        self._options = {
            "env": environment,
            "stdin": subprocess.DEVNULL,
            "process_group": self._cleaner.pid,
        }

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for child in self._children:
            child.kill()
            child.wait()
        self._cleaner.communicate()

    def _command(self, args):
        return [self.binary, "--datadir", self.datadir, *map(str, args)]

    def run(self, *args, check=True):
        """Runs a command to its end, and returns its output."""
        result = subprocess.run(
            self._command(args),
            **self._options,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        if check and result.returncode:
            raise RuntimeError(f"quarry {args} failed: {result.stderr}")
        return result.stdout

    def spawn(self, *args, **options):
        """Starts a command, which is killed at the end. `options` are those of Popen."""
        self._children.append(subprocess.Popen(self._command(args), **self._options | options))
        return self._children[-1]

    def start_lab(self, *flags, listen="127.0.0.1:0"):
        """Starts `quarry network`, and returns when its nodes are linked."""
        output = self.run("network", "--detach", "--json", "--dashboard-listen", listen, *flags)
        return Lab(json.loads(output))

    def start_class(self, *flags, listen="127.0.0.1:0"):
        """Starts a class, on loopback instead of the LAN."""
        return self.start_lab("--class", *flags, listen=listen)


class ApiError(RuntimeError):
    """An error response of the lab's API."""

    def __init__(self, path, status, body):
        super().__init__(f"{path} failed: {body}")
        self.status, self.body = status, body

    @property
    def code(self):
        return json.loads(self.body).get("code")


def call(url, path, token, body=None, timeout=TIMEOUT_SECONDS):
    """Returns the JSON response of a lab's API. A request with a body is a POST."""
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    request = urllib.request.Request(url + path, body, headers)
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with direct.open(request, timeout=timeout) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise ApiError(path, error.code, error.read().decode()) from None


class Lab:
    """A running lab."""

    def __init__(self, status):
        self.status = status
        self.url = status["dashboard"]
        self.control_url = status["control_url"]
        self.token = self.control_url.partition("#token=")[2]

    def request(self, path, body=None):
        """Returns the JSON response of the lab's API."""
        return call(self.url, path, self.token, body)

    def act(self, **action):
        """Applies an action, such as `act(action="mine", node=1)`."""
        return self.request("api/action", json.dumps(action).encode())

    def nodes(self):
        """Returns the present status of each node."""
        return self.request("api/status")["nodes"]

    def classroom(self):
        """Returns the present status of the class: its code, its URLs and its students."""
        return self.request("api/status")["class"]

    def join_url(self):
        """Returns the address of the student's page with the code, as the QR code has it."""
        return f"{self.url}join?code={self.classroom()['code']}"

    def watch_url(self) -> str:
        """Returns the address of a class's dashboard for someone who has only its code."""
        return f"{self.url}#token={self.classroom()['code']}"

    def events(self, kind):
        """Returns the records of one type that the event log holds now."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        records = []
        headers = {"Authorization": f"Bearer {self.token}"}
        request = urllib.request.Request(self.url + "api/events", headers=headers)
        with direct.open(request, timeout=TIMEOUT_SECONDS) as response:
            for line in response:
                if line.startswith(b"data:"):
                    records += json.loads(line[len("data:") :])
                if records and records[-1]["type"] == "clock":
                    break
        return [record for record in records if record["type"] == kind]
