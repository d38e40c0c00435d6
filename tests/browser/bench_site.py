"""Measures the playground, as `python3 -m http.server` serves it. `make bench-site` runs this."""

from statistics import median

from harness import chromium, load, new_context
from static_site import THOUSAND_NODES, compressed_size, link, serve_site

LOADS = 5
CLICKS = 40
BYTES_PER_SECOND = 10e6 / 8
NETWORK = {
    "offline": False,
    "latency": 20,
    "downloadThroughput": BYTES_PER_SECOND,
    "uploadThroughput": BYTES_PER_SECOND,
}
FIRST_STEP = """async () => {
    while (!document.querySelector('#lesson[data-step="1"][data-status=""]'))
        await new Promise(requestAnimationFrame);
    return performance.now();
}"""
# The label changes once the worker has applied the action, and the page has drawn its record.
TOGGLE_MINING = """async () => {
    const button = () => [...document.querySelectorAll("#header button")]
        .find((element) => element.textContent.endsWith(" mining"));
    const [label, start] = [button().textContent, performance.now()];
    button().click();
    while (button().textContent === label) await new Promise(requestAnimationFrame);
    return performance.now() - start;
}"""


def first_step(browser, url):
    with new_context(browser, []) as context:
        page = context.new_page()
        session = context.new_cdp_session(page)
        session.send("Network.enable")
        session.send("Network.emulateNetworkConditions", NETWORK)
        page.goto(url + "#scenario=hashing")
        return page.evaluate(FIRST_STEP)


def clicks(browser, url):
    with new_context(browser, []) as context:
        page = context.new_page()
        load(page, url + link(THOUSAND_NODES))
        page.get_by_label("Speed").select_option("10")
        for _ in range(CLICKS):
            page.wait_for_timeout(500)
            yield page.evaluate(TOGGLE_MINING)


def report(name, times):
    print(f"{name}: median {median(times):.0f} ms, worst {max(times):.0f} ms of {len(times)}")


if __name__ == "__main__":
    print(f"compressed size: {compressed_size():,} bytes")
    with serve_site() as site, chromium() as running:
        report("first step", [first_step(running, site) for _ in range(LOADS)])
        report("click with 1,000 nodes", list(clicks(running, site)))
