"""The results of an experiment as tables, which have the same columns for one run as for a sweep."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ._errors import QuarryError

if TYPE_CHECKING:
    from pandas import DataFrame

# The columns of runs.csv, with their keys in the `results` of a summary.
TOTALS = {"blocks_found": "blocks", "stale_blocks": "stale_blocks", "best_height": "height"} | {
    key: key for key in ("reorgs", "deepest_reorg", "median_delay", "p95_delay", "largest_block", "difficulty", "mean_delay")
}
# A name such as `NA`, or a hash that has only digits and an `e`, must stay text.
TEXT_COLUMNS = ("hash", "parent", "miner", "node", "source", "target", "name", "group", "region")
RECORDED_WITH = {
    **dict.fromkeys(("blocks", "trials", "traffic"), 'record="blocks"'),
    **dict.fromkeys(("arrivals", "tips", "reorgs"), 'record="arrivals"'),
    **dict.fromkeys(("graph-links", "graph-nodes"), "write_graph=True"),
}


def pandas() -> Any:
    try:
        import pandas as module
    except ImportError as error:
        raise ImportError("the tables need pandas: run `pip install pandas`, or read `summary` instead") from error
    return module


def read_csv(path: Path) -> DataFrame:
    table = pandas().read_csv(path, dtype=dict.fromkeys(TEXT_COLUMNS, str), keep_default_na=False, na_values=[""])
    # Searching the file is much faster than searching each value.
    for column in table.columns.intersection(TEXT_COLUMNS) if b"'" in path.read_bytes() else []:
        # The file keeps a spreadsheet from reading such a name as a formula.
        table[column] = table[column].str.replace(r"^'([=+@#-])", r"\1", regex=True)
    return table


def number(value: float | None) -> float:
    return float("nan") if value is None else value


def measurement_rows(point: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    for name, found in point["measurements"].items():
        low, high = map(number, found["interval_95"] or (None, None))
        values = (name, number(found["value"]), low, high, found["samples"], number(found["theory"]))
        yield {
            **dict(zip(("measurement", "value", "low_95", "high_95", "samples", "theory"), values)),
            **{key: found[key] for key in ("too_few_samples", "theory_caveat")},
        }


class Experiment:
    """The results in a directory, which `run` or `quarry network run` has written.

    Attributes:
        directory: Where the files are.
        summary: The content of `summary.json`.
    """

    def __init__(self, directory: str | os.PathLike[str], summary: dict[str, Any] | None = None) -> None:
        self.directory = Path(directory).expanduser().absolute()
        self.summary: dict[str, Any] = summary or json.loads((self.directory / "summary.json").read_bytes())
        self._written = self._modified()
        self._is_temporary = False

    def __getstate__(self) -> dict[str, Any]:
        if self._is_temporary:
            raise QuarryError("a copy of this experiment would lose its temporary files; give `out`, or pass on its tables")
        return self.__dict__

    def __repr__(self) -> str:
        return f"<Experiment {self.summary['title']!r}: {self.summary['status']}, in {self.directory}>"

    def _modified(self) -> int:
        return (self.directory / "summary.json").stat().st_mtime_ns

    def _file(self, *parts: str) -> Path:
        if self._modified() != self._written:
            raise QuarryError(f"another experiment has replaced the files in {self.directory}; give each its own `out`")
        return self.directory.joinpath(*parts)

    def _points(self) -> Iterator[tuple[dict[str, Any], Any]]:
        """Each combination's swept values, and its part of the summary."""
        for point in self.summary.get("points", [self.summary]):
            yield {key: point["parameters"][key] for key in self.summary.get("swept", [])}, point

    def _runs(self) -> Iterator[tuple[dict[str, Any], Any]]:
        """The columns that identify each run, and its part of the summary."""
        for values, point in self._points():
            for run in point.get("runs", [point]):
                yield {"run": run.get("directory", "run-1"), **values}, run

    @property
    def limits(self) -> list[str]:
        """The limits of the model that apply, the caveats of theories, and main results with too few samples."""
        texts = list(self.summary.get("limits", []))
        for _, point in self._points():
            for index, (name, found) in enumerate(point["measurements"].items()):
                if caveat := found.get("theory_caveat"):
                    texts.append(f"A theory of {name.partition('.')[0]} {caveat}.")
                if index == 0 and found.get("too_few_samples"):
                    texts.append(f"A value of {name} has too few samples.")
        return list(dict.fromkeys(texts))

    @property
    def report(self) -> Path:
        """The path of `report.html`."""
        return self._file("report.html")

    @property
    def plots(self) -> list[Path]:
        """The paths of the report's plots, as SVG files."""
        return sorted(self._file().glob("plot-*.svg"))

    @cached_property
    def pooled(self) -> DataFrame:
        """One row for each measurement of each combination of values, from all its repeats together."""
        return pandas().DataFrame([values | row for values, point in self._points() for row in measurement_rows(point)])

    @cached_property
    def results(self) -> DataFrame:
        """One row for each measurement of each run, as in `results.csv`."""
        if "points" in self.summary:
            return read_csv(self._file("results.csv"))
        run = self.runs.iloc[0]
        first = {key: run[key] for key in ("run", "run_seed", "status", "overloaded")}
        return pandas().DataFrame([first | row | {"warnings": run["warnings"]} for row in measurement_rows(self.summary)])

    @cached_property
    def runs(self) -> DataFrame:
        """One row for each run, as in `runs.csv`."""
        if "points" in self.summary:
            return read_csv(self._file("runs.csv"))
        run, totals, comparison = self.summary, self.summary["results"], self.summary["comparison"] or {}
        row = {"run": "run-1", "run_seed": run["seed"], "status": run["status"], "overloaded": run["overloaded"]}
        row |= {column: number(totals.get(key)) for column, key in TOTALS.items()}
        row |= {f"p{rank}_delay": number(totals.get("delay_percentiles", {}).get(rank)) for rank in ("90", "99")}
        row |= {"warnings": " | ".join(run["warnings"]) or None, "adjusted_theory": number(comparison.get("adjusted_theory"))}
        row |= {f"measured_{key}": number(factor["measured"]) for key, factor in comparison.get("factors", {}).items()}
        return pandas().DataFrame([row])

    @cached_property
    def blocks(self) -> DataFrame:
        """One row for each block of each run."""
        return self.table("blocks")

    def table(self, name: str) -> DataFrame:
        """Joins a CSV file of all runs, such as `"arrivals"`. Each row begins with its run and the swept values."""
        name = name.removesuffix(".csv")
        if name not in RECORDED_WITH:
            raise ValueError(f"unknown table {name!r}: expected one of {', '.join(RECORDED_WITH)}")
        tables = []
        for columns, run in self._runs():
            path = self._file(run.get("directory", ""), f"{name}.csv")
            if not path.exists():
                raise QuarryError(f"the experiment has not written {name}.csv; run it with {RECORDED_WITH[name]}")
            table = read_csv(path)
            for index, (key, value) in enumerate(columns.items()):
                table.insert(index, f"set_{key}" if key in table else key, value)
            tables.append(table)
        return pandas().concat([table for table in tables if len(table)] or tables[:1], ignore_index=True)
