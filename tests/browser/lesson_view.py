"""Measures the lesson view. QUARRY_SHOTS=DIR saves each screen that is measured."""

import os
from pathlib import Path

from harness import PROJECTOR

# The least size of a caption's letters, in pixels, on a screen of the projector's height.
CAPTION_SIZE = 24
FIND_FAULTS = """([isProjector, size]) => {
    const all = (selector) => [...document.querySelectorAll(selector)];
    const scrolls = (e) => e.scrollWidth > e.clientWidth + 1
        || (isProjector && e.scrollHeight > e.clientHeight + 1);
    const isSmall = (e) => isProjector && parseFloat(getComputedStyle(e).fontSize) < size;
    return [
        ...all("html, .caption, #lesson-panel, #question").filter(scrolls)
            .map((e) => `${e.id || e.className || "the page"} scrolls`),
        ...all(".caption > :is(h2, p)").filter(isSmall).map((e) => `${e.tagName} is small`),
    ];
}"""


def assert_legible(page, name):
    """Nothing scrolls sideways. On a projector nothing scrolls at all, and the caption is large."""
    width, height = page.viewport_size["width"], page.viewport_size["height"]
    if directory := os.environ.get("QUARRY_SHOTS"):
        page.screenshot(path=Path(directory, str(width), f"{name}.png"), full_page=True)
    assert page.locator("body").get_attribute("data-view") == "lesson"
    size = CAPTION_SIZE * height / PROJECTOR["height"]
    faults = page.evaluate(FIND_FAULTS, [width >= PROJECTOR["width"], size])
    assert not faults, f"{name} at {width} pixels: {faults}"
