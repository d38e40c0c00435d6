"""The dashboard's statistics and block tree for a recorded run.

The report computes the same things in Rust. src/lab/report/tests/recorded.rs compares them with the
same file of expected values, which also explains the differences.
"""

import json
import tomllib
from pathlib import Path

import pytest
from playwright.sync_api import expect

RECORDING = Path(__file__).parent / "recorded_run"
MOMENTS = tomllib.loads((RECORDING / "expected.toml").read_text())
# Only the blocks in view are in the document, so the whole tree must fit.
WIDE = {"width": 3600, "height": 1400}
READ_BLOCKS = """(buttons) => buttons.map((button) => {
    const {x, y} = button.getBoundingClientRect();
    return {...button.dataset, x, y};
})"""


def milliseconds(seconds):
    return f"{round(seconds * 1000)} ms"


@pytest.mark.parametrize("name", MOMENTS)
def test_dashboard_has_the_expected_values(page, log, name):
    moment = MOMENTS[name]
    expected = moment["both"] | moment.get("dashboard", {})
    lines = (RECORDING / "events.jsonl").read_text().splitlines()[: moment["records"]]
    records = [json.loads(line) for line in lines]
    heights = {record["hash"]: record["height"] for record in records if record["type"] == "block"}
    page.set_viewport_size(WIDE)
    log.records, log.t = records, records[-1]["t"]
    log.send()

    stale, blocks = len(expected["stale"]), expected["blocks"]
    expect(page.locator("figcaption")).to_contain_text(
        [
            f"Block interval{milliseconds(expected['mean_interval'])} mean",
            f"Stale rate{stale / blocks:.0%} {stale} of {blocks} blocks",
            f"delay{milliseconds(expected['median_delay'])} median of {expected['arrivals']}",
        ]
    )

    expect(page.locator(".tree-block")).to_have_count(len(heights))
    drawn = page.locator(".tree-block").evaluate_all(READ_BLOCKS)

    def names(key, value):
        return {block["hash"][-6:] for block in drawn if block[key] == value}

    assert names("state", "stale") == set(expected["stale"])
    tops = sorted({block["y"] for block in drawn})
    assert [names("y", y) for y in tops[1:]] == [set(row) for row in expected["rows"]]
    columns = sorted({block["x"] for block in drawn})
    assert {block["hash"]: columns.index(block["x"]) for block in drawn} == heights
