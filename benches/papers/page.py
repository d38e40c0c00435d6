"""Writes the Markdown of docs/papers.md."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from comparison import TOLERANCE, Row, Verdict
from plot import Panel
from references import Publication

WIDTH = 140
IMAGES = "images/papers"


@dataclass(frozen=True)
class Section:
    title: str
    question: str
    commands: Sequence[str]
    # The alternative text of the plot.
    caption: str
    panels: Sequence[Panel]
    rows: Sequence[Row]
    notes: Sequence[str]


def paragraph(text: str) -> str:
    # No-break spaces keep a number with its unit, and a quotient in one piece, while the lines are filled.
    joined = re.sub(r" %| s\b| [/−] ", lambda found: found[0].replace(" ", "\N{NO-BREAK SPACE}"), " ".join(text.split()))
    filled = textwrap.fill(joined, WIDTH, break_long_words=False, break_on_hyphens=False)
    return filled.replace("\N{NO-BREAK SPACE}", " ")


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    first, *others = ["| " + " | ".join(cells) + " |" for cells in (header, *rows)]
    return "\n".join([first, "|" + "---|" * len(header), *others])


def command(text: str) -> str:
    lines = ["$"]
    for part in re.split(r" (?=--)", text):
        if len(lines[-1]) + len(part) + len("  \\") > WIDTH:
            lines[-1] += " \\"
            lines.append("   ")
        lines[-1] += f" {part}"
    return "\n".join(lines)


def section(name: str, content: Section) -> str:
    rows = [(row.case, row.ours, row.reference.value, row.reference.source.link, row.verdict.value) for row in content.rows]
    sources = dict.fromkeys(row.reference.source for row in content.rows)
    parts = [
        f"## {content.title}",
        paragraph(content.question),
        "\n".join(["```console", *map(command, content.commands), "```"]),
        f"![{content.caption}]({IMAGES}/{name}.svg)",
        table(["Case", "Quarry (95 % interval)", "Reference", "Source", "Verdict"], rows),
        *(paragraph(f"Source: {source.name}, {source.citation}.") for source in sources if isinstance(source, Publication)),
        *map(paragraph, content.notes),
    ]
    return "\n\n".join(parts)


def overview(sections: dict[str, Section]) -> str:
    def cells(name: str, content: Section) -> list[str]:
        anchor = re.sub(r"[^\w -]", "", content.title.lower()).replace(" ", "-")
        differing = sum(row.verdict is Verdict.DIFFERS for row in content.rows)
        return [f"[{content.title}](#{anchor})", f"`{name}`", str(len(content.rows) - differing), str(differing)]

    return table(["Experiment", "Scenario", "Values that agree", "Values that differ"], map(cells, sections, sections.values()))


def page(sections: dict[str, Section]) -> str:
    required = [row for content in sections.values() for row in content.rows if row.error is not None]
    largest = max(row.error or 0 for row in required)
    parts = [
        "# Classic results",
        "<!-- `make papers` writes this page. To change it, edit benches/papers. -->",
        paragraph("""
            This page repeats well-known results on proof-of-work mining with Quarry's built-in [scenarios](experiments.md), and
            compares each with a reference. `make papers` runs the commands below, and writes the page and its plots. A simulated
            result is the same on every machine. Only the run on real nodes changes from one time to the next."""),
        overview(sections),
        paragraph(f"""
            The first four experiments have {len(required)} references from closed forms or a solver. `make papers` fails unless a
            run of 10⁷ blocks meets each within {100 * TOLERANCE:g} percentage points. Quarry meets
            {sum(not row.fails for row in required)} of them, and the largest difference is {100 * largest:.3f} points."""),
        paragraph("""
            A value *agrees* if the reference lies in its 95 % [interval](reference/statistics.md#confidence-intervals). Chance alone puts one
            correct value in twenty outside that interval, so a value *agrees at 99 %* if the reference lies in the 99 % interval.
            Any other value *differs*. The runs share their seed, so neighbouring values tend to err in the same direction."""),
        paragraph("""
            Each reference links to its source: the publication that states it, or the function that calculates it without Quarry.
            A paper that is named without a link is credited for its model only, and the references were not checked against its text.
            α or q is an attacker's share of the hash rate, and γ is the fraction of the honest hash rate that takes its
            side in a tie. *Revenue* is a miner's fraction of the main chain. Bars and bands in the plots are 95 % intervals."""),
        *map(section, sections, sections.values()),
    ]
    return "\n\n".join(parts) + "\n"
