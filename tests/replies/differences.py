"""Describes how two records differ."""

import difflib
import textwrap

import json_text
from record import Exchange, Record

MAX_HEADING_CHARACTERS = 240
MAX_DIFF_LINES = 40


def between(before: Record, after: Record) -> list[str]:
    found = []
    for scenario, old_exchanges in before.masked.items():
        new_exchanges = after.masked[scenario]
        for number, (old, new) in enumerate(zip(old_exchanges, new_exchanges), start=1):
            if old == new:
                continue
            heading = textwrap.shorten(old.heading(), MAX_HEADING_CHARACTERS)
            found.append(f"{scenario}, request {number}: {heading}\n{diff(old, new)}")
            if old.methods != new.methods:
                # The sessions have gone separate ways, so later requests do not correspond.
                break
        if len(old_exchanges) != len(new_exchanges):
            counts = f"{len(old_exchanges)} requests before, {len(new_exchanges)} after"
            found.append(f"{scenario}: {counts}")
    return found


def diff(old: Exchange, new: Exchange) -> str:
    _, _, *changes = difflib.unified_diff(diff_lines(old), diff_lines(new), lineterm="", n=2)
    if len(changes) > MAX_DIFF_LINES:
        changes[MAX_DIFF_LINES:] = [f"({len(changes) - MAX_DIFF_LINES} more lines)"]
    return "\n".join(f"  {line}" for line in changes)


def diff_lines(exchange: Exchange) -> list[str]:
    # Escaping makes a change of whitespace or of encoding visible.
    body = [line.encode("unicode_escape").decode() for line in json_text.lines(exchange.reply)]
    return [f"request {exchange.heading()}", f"HTTP {exchange.status}", *body]
