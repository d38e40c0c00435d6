"""An mdBook preprocessor for the links that work only in the repository.

mdBook renders README.md as index.html, and the book has no files from outside docs/. The exception is
CHANGELOG.md, which fills the chapter that SUMMARY.md lists without a file.
"""

import json
import posixpath
import re
import sys
from pathlib import Path
from typing import Any

RELATIVE_LINK = re.compile(r"\[([^\[\]]+)\]\(([^():#\s]+)(#[^)]*)?\)")
ROOT = Path(__file__).resolve().parents[2]
CHANGELOG = "CHANGELOG.md"
CHANGELOG_PAGE = "changelog.md"


def adapt(markdown: str, source: str, page: str) -> str:
    """`source` is the path of the text in the repository, and `page` is its path in the book."""

    def replace(link: re.Match[str]) -> str:
        text, target, anchor = link.groups("")
        path = posixpath.normpath(posixpath.join(posixpath.dirname(source), target))
        if path == CHANGELOG:
            path = f"docs/{CHANGELOG_PAGE}"
        if path.startswith("docs/"):
            target = posixpath.relpath(path, posixpath.dirname(f"docs/{page}"))
            return f"[{text}]({target.replace('README.md', 'index.md')}{anchor})"
        return f"`{path}`" if path.endswith(text.strip("`")) else f"{text} (`{path}`)"

    return RELATIVE_LINK.sub(replace, markdown)


def adapt_chapters(items: list[Any]) -> None:
    for item in items:
        if "Chapter" in item:
            chapter = item["Chapter"]
            source = f"docs/{chapter['path']}"
            if chapter["name"] == "Changelog":
                source = CHANGELOG
                chapter["path"] = chapter["source_path"] = CHANGELOG_PAGE
                chapter["content"] = (ROOT / source).read_text(encoding="utf-8")
            chapter["content"] = adapt(chapter["content"], source, chapter["path"])
            adapt_chapters(chapter["sub_items"])


if __name__ == "__main__" and sys.argv[1:2] != ["supports"]:
    _, book = json.load(sys.stdin)
    adapt_chapters(book["items"])
    json.dump(book, sys.stdout)
