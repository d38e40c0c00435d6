"""An mdBook preprocessor for the links that work only in the repository.

mdBook renders README.md as index.html, and the book has no files from outside docs/.
"""

import json
import posixpath
import re
import sys
from typing import Any

RELATIVE_LINK = re.compile(r"\[([^\[\]]+)\]\(([^():#\s]+)(#[^)]*)?\)")


def adapt(markdown: str, page: str) -> str:
    def replace(link: re.Match[str]) -> str:
        text, target, anchor = link.groups("")
        path = posixpath.normpath(posixpath.join("docs", posixpath.dirname(page), target))
        if path.startswith("docs/"):
            return f"[{text}]({target.replace('README.md', 'index.md')}{anchor})"
        return f"`{path}`" if path.endswith(text.strip("`")) else f"{text} (`{path}`)"

    return RELATIVE_LINK.sub(replace, markdown)


def adapt_chapters(items: list[Any]) -> None:
    for item in items:
        if "Chapter" in item:
            chapter = item["Chapter"]
            chapter["content"] = adapt(chapter["content"], chapter["path"])
            adapt_chapters(chapter["sub_items"])


if __name__ == "__main__" and sys.argv[1:2] != ["supports"]:
    _, book = json.load(sys.stdin)
    adapt_chapters(book["items"])
    json.dump(book, sys.stdout)
