"""Writes the tables of docs/reference that follow from the binary and the scenario schema. `make docs` runs this.

Each table replaces the text between `<!-- generated from NAME -->` and `<!-- end of generated text -->`.
"""

import argparse
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

REFERENCE = Path(__file__).resolve().parents[1] / "reference"
TIMEOUT_SECONDS = 60
# The headings of the schema's definitions that are not a section of a scenario file.
DEFINITIONS = {
    "ConditionTable": "Conditions",
    "Metric": "Metrics",
    "Panel": "Panels",
    "StrategyName": "Strategies",
    "RuleTable": "Rules",
    "Choice": "Moves",
}

Entry = tuple[str, str]


@dataclass(frozen=True)
class Quarry:
    binary: Path
    datadir: Path

    def __call__(self, *arguments: str) -> str:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("QUARRY_")}
        # Without a terminal, the help wraps at COLUMNS.
        environment |= {"COLUMNS": "10000", "NO_COLOR": "1"}
        command = [str(self.binary), "--datadir", str(self.datadir), *arguments]
        result = subprocess.run(
            command, env=environment, input="", capture_output=True, encoding="utf-8", timeout=TIMEOUT_SECONDS, check=False
        )
        if result.returncode != 0:
            sys.exit(f"quarry {' '.join(arguments)} failed: {result.stderr}")
        return result.stdout


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    def line(cells: Sequence[str]) -> str:
        return "| " + " | ".join(cell.replace("|", r"\|") for cell in cells) + " |"

    return "\n".join([line(header), "|---" * len(header) + "|", *map(line, rows)])


def help_as_markdown(text: str) -> str:
    text = re.sub(r"\[env: (\w+)=?\]", r"(`\1`)", text)
    # Flags and quoted examples become code, unless they already are.
    return re.sub(r"`[^`]*`|(?<!\w)'([^']+)'|(--[a-z-]+)", lambda found: f"`{found[1] or found[0].strip('`')}`", text)


def whole_help(quarry: Quarry, *words: str) -> str:
    """Returns the help with one line for each entry. `-h` has that form, but may be a selection."""
    short = quarry(*words, "-h")
    if "Show all commands and options" not in short:
        return short
    text = re.sub(r"(?m)^( {2,6}-.*)\n {10}", r"\1  ", quarry(*words, "--help"))
    text = re.sub(r"\n {10}- (\w+):.*", r" `\1`", text).replace("` `", "`, `")
    text = re.sub(r"\n\s*\n {10}|\n {10}", " ", text)
    return re.sub(r"\n\n(?= +-)", "\n", text)


class Command:
    """A command and its subcommands, as the help describes them."""

    def __init__(self, quarry: Quarry, *words: str) -> None:
        about, usage, *sections = whole_help(quarry, *words).split("\n\n")
        self.name = " ".join(words)
        self.about = help_as_markdown(about)
        self.usage = usage.removeprefix("Usage: quarry ").replace(" [OPTIONS]", "")
        self.arguments: list[Entry] = []
        self.subcommands: list[Command] = []
        for heading, *lines in map(str.splitlines, sections):
            if not heading.endswith(":") or heading.startswith(("Example", "Global options")):
                continue
            for line in lines:
                name, text = re.split(" {2,}", line.strip(), maxsplit=1)
                if name in ("help", "-h, --help"):
                    continue
                if name[0].isalpha():
                    self.subcommands.append(Command(quarry, *words, name))
                else:
                    self.arguments.append((name, help_as_markdown(text)))
        # The flags that the parent command has too, and describes.
        self.shared: list[Entry] = []
        for command in self.subcommands:
            command.shared = [entry for entry in command.arguments if entry in self.arguments]
            command.arguments = [entry for entry in command.arguments if entry not in self.arguments]

    def has_section(self) -> bool:
        return bool(self.subcommands) or any(name.startswith("-") for name, _ in self.arguments)

    def row(self) -> Entry:
        usage = f"`{self.usage}`"
        return f"[{usage}](#{self.name.replace(' ', '-')})" if self.has_section() else usage, self.about

    def sections(self) -> Iterator[str]:
        if self.name:
            yield f"{'###' if ' ' in self.name else '##'} `{self.name}`"
        if self.subcommands:
            yield table(("Command", "Purpose"), (command.row() for command in self.subcommands))
        if not self.name:
            yield "## Global flags"
        if rows := [(f"`{name}`", text) for name, text in self.arguments]:
            yield table(("Argument", "Meaning"), rows)
        if shared := [f"`{name.split(', ')[-1].split()[0]}`" for name, _ in self.shared]:
            yield f"It also takes these flags of `{self.name.rpartition(' ')[0]}`: {', '.join(shared)}."
        for command in filter(Command.has_section, self.subcommands):
            yield from command.sections()


def built_in_scenarios(quarry: Quarry) -> str:
    rows = (
        (
            f"`{scenario['name']}`",
            scenario["description"] + (" It needs `--simulate`." if scenario["needs_simulator"] else ""),
            ", ".join(f"`{name}={value}`" for name, value in scenario["parameters"].items()),
        )
        for scenario in json.loads(quarry("network", "scenarios", "--json"))
    )
    return table(("Name", "What it shows", "Parameters"), rows)


def scenario_keys() -> Iterator[str]:
    schema = json.loads((REFERENCE / "scenario.schema.json").read_text(encoding="utf-8"))

    def definition_of(key: Any) -> str:
        found = re.search(r"#/definitions/(\w+)", json.dumps(key))
        return found[1] if found else ""

    def choices(definition: Any) -> list[Entry]:
        return [(f"`{choice['const']}`", choice["description"]) for choice in definition.get("oneOf", []) if "const" in choice]

    def row(name: str, key: Any) -> Entry:
        text, definition = key["description"], definition_of(key)
        if heading := DEFINITIONS.get(definition):
            text += f" See [{heading}](#{heading.lower()})."
        elif values := choices(schema["definitions"].get(definition, key)):
            text += f" The values are {', '.join(value for value, _ in values)}."
        return f"`{name}`", text

    def describe(definition: Any) -> str:
        if "properties" not in definition:
            return table(("Value", "Meaning"), choices(definition))
        return table(("Key", "Meaning"), (row(name, key) for name, key in definition["properties"].items()))

    yield describe(schema)
    sections = {
        definition_of(key): f"`[[{name}]]`" if "items" in key else f"`[{name}]`"
        for name, key in schema["properties"].items()
        if definition_of(key)
    }
    for name, heading in (sections | DEFINITIONS).items():
        yield f"### {heading}"
        yield describe(schema["definitions"][name])


def node_metrics(quarry: Quarry) -> str:
    listeners = [f"--{flag}=127.0.0.1:0" for flag in ("listen", "rpc-listen", "explorer-listen", "stratum-listen")]
    node = json.loads(quarry("up", "--detach", "--json", "--no-mdns", "--hash-rate=1k", "--faucet=1", *listeners))
    try:
        text, deadline = "", time.monotonic() + TIMEOUT_SECONDS
        # These metrics appear only when the miner has measured its hash rate, and while the wallet is idle.
        while missing := [name for name in ("quarry_miner_expected_block_seconds", "quarry_faucet_empty") if name not in text]:
            if time.monotonic() > deadline:
                sys.exit(f"/metrics lacks {missing[0]}")
            time.sleep(0.1)
            text = scrape(node["explorer"])
    finally:
        quarry("stop")
    return metrics_table(text)


def lab_metrics(quarry: Quarry) -> str:
    lab = json.loads(quarry("network", "--simulate", "--detach", "--json", "--dashboard-listen=127.0.0.1:0"))
    try:
        return metrics_table(scrape(lab["dashboard"]))
    finally:
        quarry("network", "down")


def scrape(url: str) -> str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(url + "metrics", timeout=TIMEOUT_SECONDS) as response:
        return str(response.read(), "utf-8")


def metrics_table(text: str) -> str:
    metrics = sorted(re.findall(r"# HELP (\w+) (.*)\n# TYPE \w+ (\w+)", text))
    return table(("Metric", "Type", "Meaning"), ((f"`{name}`", kind, meaning) for name, meaning, kind in metrics))


def split_page(page: str, name: str) -> tuple[str, str, str]:
    """Returns the text before the generated part NAME, that part, and the text after it."""
    marker = f"<!-- generated from {name} -->"
    if marker not in page:
        sys.exit(f"docs/reference lacks {marker}: add a section with that line")
    start = page.index(marker) + len(marker)
    end = page.index("<!-- end of generated text -->", start)
    return page[:start], page[start:end], page[end:]


def result_columns(quarry: Quarry) -> dict[str, str]:
    """Lists the columns of a small sweep's files. The binary has no meanings for them, so each keeps the one on the page."""
    out = quarry.datadir / "results"
    quarry("network", "run", "stale-rate", "--simulate", "--set=blocks=50", "--repeat=2", "--record=arrivals", f"--out={out}")
    files = {}
    for path in out.rglob("*.csv"):
        header = path.read_text(encoding="utf-8").splitlines()[0]
        files[path.name] = list(dict.fromkeys(re.sub(r"measured_\w+", "measured_*", header).split(",")))
    files["runs.csv"] = [column for column in files["runs.csv"] if column not in files["results.csv"]]
    page = (REFERENCE / "results.md").read_text(encoding="utf-8")
    tables = {}
    for name, columns in files.items():
        meanings = dict(re.findall(r"^\| `(\S+)` \| (.+) \|$", split_page(page, name)[1], re.MULTILINE))
        if missing := [column for column in columns if column not in meanings]:
            sys.exit(f"docs/reference/results.md does not explain {', '.join(missing)} of {name}: add a row to its table")
        tables[name] = table(("Column", "Meaning"), ((f"`{column}`", meanings[column]) for column in columns))
    return tables


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the quarry binary")
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a page is out of date")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as datadir:
        quarry = Quarry(arguments.binary.resolve(), Path(datadir))
        pages = {
            "commands.md": {"commands": "\n\n".join(Command(quarry).sections())},
            "monitoring.md": {"node metrics": node_metrics(quarry), "lab metrics": lab_metrics(quarry)},
            "results.md": result_columns(quarry),
            "scenarios.md": {"built-in scenarios": built_in_scenarios(quarry), "scenario keys": "\n\n".join(scenario_keys())},
        }
    for file, parts in pages.items():
        page = stored = (REFERENCE / file).read_text(encoding="utf-8")
        for name, text in parts.items():
            before, _, after = split_page(page, name)
            page = f"{before}\n\n{text}\n\n{after}"
        if page != stored:
            if arguments.check:
                sys.exit(f"docs/reference/{file} is out of date: regenerate it with `make docs`")
            (REFERENCE / file).write_text(page, encoding="utf-8")


if __name__ == "__main__":
    main()
