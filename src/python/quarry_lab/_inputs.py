"""Converts Python's values to the flags and the files that the binary reads."""

from __future__ import annotations

import csv
import hashlib
import io
import json
import os
from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any, Protocol

from ._errors import ScenarioError

# The keys of [network] that can name a file.
PATH_KEYS = ("links", "nodes", "regions")
# NetworkX's generators record the part to which a node belongs under these names.
GENERATED = ("bipartite", "block", "subset")


class Graph(Protocol):
    """The part of a NetworkX graph that Quarry reads."""

    @property
    def nodes(self) -> Any: ...

    @property
    def edges(self) -> Any: ...


def scalar(value: Any) -> str | float:
    """Converts a duration, a path or a NumPy number to a value of a scenario."""
    plain = value.item() if hasattr(value, "item") else value
    if isinstance(plain, timedelta):
        return f"{plain.total_seconds():.6f}".rstrip("0").rstrip(".") + "s"
    if isinstance(plain, os.PathLike):
        return os.fsdecode(plain)
    if not isinstance(plain, (str, int, float)):
        raise ScenarioError(f"expected a number, a string, a bool, a path or a timedelta, not {value!r}")
    return plain


def is_list(value: object) -> bool:
    return isinstance(value, Iterable) and not isinstance(value, (str, bytes, Mapping))


def setting(key: str, value: Any) -> str:
    """Returns the value of one `--set`."""
    if not is_list(value):
        plain = scalar(value)
        if isinstance(plain, float):
            # The last digits of NumPy's ranges are rounding errors, which would appear in the plots.
            plain = float(f"{plain:.14g}")
        return f"{key}={plain if isinstance(plain, str) else json.dumps(plain)}"
    texts = [setting("", scalar(item))[1:] for item in value]
    if not texts or any("," in text for text in texts):
        raise ScenarioError(f"{key} needs at least one value, and a value in a list cannot contain a comma: {texts}")
    return f"{key}={','.join(texts)}"


def toml_value(value: Any) -> str:
    if isinstance(value, Mapping):
        return "{ " + ", ".join(toml_pairs(value)) + " }"
    if is_list(value):
        return "[" + ", ".join(map(toml_value, value)) + "]"
    # JSON's strings, finite numbers and booleans are valid TOML.
    return json.dumps(scalar(value), ensure_ascii=False).replace("\x7f", "\\u007f")


def toml_pairs(table: Mapping[str, Any]) -> list[str]:
    def name(key: str) -> str:
        return key if key.isascii() and key.isidentifier() else toml_value(key)

    return [f"{name(str(key))} = {toml_value(value)}" for key, value in table.items() if value is not None]


def scenario_text(scenario: Mapping[str, Any]) -> str:
    """Returns the TOML of a scenario whose paths are relative to the working directory."""
    tables = {key: dict(value) if isinstance(value, Mapping) else value for key, value in scenario.items()}
    network, parameters = tables.get("network"), tables.get("parameters")
    for name in PATH_KEYS:
        table, key = network, name
        if isinstance(table, dict) and str(table.get(key)).startswith("$"):
            key = table[key][1:]
            table = parameters
        if isinstance(table, dict) and isinstance(table.get(key), (str, os.PathLike)):
            path = Path(table[key]).expanduser()
            if path.suffix[1:].isalpha() or name == "links":
                table[key] = path.absolute()
    return "\n".join(toml_pairs(tables)) + "\n"


def csv_text(keys: Sequence[str], rows: Sequence[Any]) -> str:
    """Each row has the values of `keys`, and then a dict of attributes."""

    def cell(value: object) -> object:
        if isinstance(value, str) and value.startswith(("=", "+", "-", "@", "#")):
            return "'" + value
        if not isinstance(value, str) and str(value) in ("nan", "<NA>", "NaT"):
            return None
        return scalar(value) if isinstance(value, timedelta) else value

    names = [name for name in dict.fromkeys(name for row in rows for name in row[-1]) if str(name).lower() not in [*keys, *GENERATED]]
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerow(map(cell, [*keys, *names]))
    writer.writerows(map(cell, [*labels, *map(attributes.get, names)]) for *labels, attributes in rows)
    return text.getvalue()


def graph_files(graph: Graph) -> dict[str, str]:
    if not hasattr(graph, "edges"):
        raise ScenarioError(f"graph must be a NetworkX graph, not {type(graph).__name__}; give a file as set={{'links': PATH}}")
    nodes = list(graph.nodes(data=True))
    # NetworkX's threshold graphs decide on their links by a `weight` beside each position.
    if all("pos" in attributes for _, attributes in nodes):
        nodes = [(node, {key: value for key, value in attributes.items() if key != "weight"}) for node, attributes in nodes]
    return {
        "links.csv": csv_text(["source", "target"], list(graph.edges(data=True))),
        "nodes.csv": csv_text(["id"], nodes),
    }


def store(files: Mapping[str, str], out: Path) -> Path:
    """Writes files into a directory that is named after their content, so that a sweep can continue with them."""
    directory = out / f"inputs-{hashlib.sha256(json.dumps(files).encode()).hexdigest()[:12]}"
    for name, text in files.items():
        directory.mkdir(parents=True, exist_ok=True)
        path = directory / name
        if not path.exists():
            unfinished = path.with_suffix(f".{os.urandom(4).hex()}")
            unfinished.write_bytes(text.encode())
            unfinished.replace(path)
        elif path.read_bytes() != text.encode():
            raise ScenarioError(f"{path} has been edited; move it away, or choose another out")
    return directory
