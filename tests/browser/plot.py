"""Runs the README's simulation, and saves the first plot of its report. `make plot` runs this."""

import os
import re
import shlex
import subprocess
import tempfile
from pathlib import Path

from harness import ROOT, chromium

IMAGE = ROOT / "docs/images/selfish-mining.png"
COMMAND = re.compile(r"^\$ quarry (network run selfish-mining --simulate .*)$", re.MULTILINE)


def main():
    binary = os.environ.get("QUARRY", ROOT / "target/release/quarry")
    readme = (ROOT / "README.md").read_text().replace("\\\n", "")
    words = shlex.split(COMMAND.search(readme)[1], comments=True)
    with tempfile.TemporaryDirectory() as directory, chromium() as browser:
        subprocess.run([binary, *words], cwd=directory, check=True)
        report = Path(directory, words[words.index("--out") + 1], "report.html")
        page = browser.new_page(viewport={"width": 1200, "height": 900}, device_scale_factor=2)
        page.goto(report.as_uri())
        page.locator("figure").first.screenshot(path=IMAGE)
        print(f"wrote {IMAGE}")


if __name__ == "__main__":
    main()
