"""Checks that every relative link of the manual has a target, and that SUMMARY.md lists every page."""

import re
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGES = ("*.md", ".github/*.md", "docs/**/*.md", "examples/*/*.md", "tests/*.md")


def prose(page: Path) -> str:
    return re.sub(r"```.*?```", "", page.read_text(encoding="utf-8"), flags=re.DOTALL)


@cache
def anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def problems() -> Iterator[str]:
    for page in sorted(page for pattern in PAGES for page in ROOT.glob(pattern)):
        for link in re.findall(r"\]\(([^():\s]+)\)", prose(page)):
            path, _, anchor = link.partition("#")
            target = (page.parent / path).resolve() if path else page
            if not target.exists() or (anchor and anchor not in anchors(target)):
                yield f"{page.relative_to(ROOT)}: the link {link} has no target"
    summary = ROOT / "docs/SUMMARY.md"
    for page in sorted(summary.parent.rglob("*.md")):
        name = page.relative_to(summary.parent)
        if page != summary and f"({name})" not in prose(summary):
            yield f"docs/SUMMARY.md does not list {name}"


if __name__ == "__main__":
    sys.exit("\n".join(problems()) or 0)
