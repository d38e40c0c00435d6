"""`quarry network run` as a function."""

from __future__ import annotations

import json
import os
import re
import shutil
import sys
import tempfile
import warnings
import weakref
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Literal

from ._binary import Outcome, execute
from ._errors import QuarryError, QuarryWarning, ScenarioError
from ._experiment import Experiment
from ._inputs import Graph, graph_files, scenario_text, setting, store

INVALID_USAGE = 2
MAX_WARNINGS = 20


def run(
    scenario: str | os.PathLike[str] | Mapping[str, Any],
    *,
    simulate: bool = False,
    set: Mapping[str, Any] | None = None,
    repeat: int = 1,
    graph: Graph | None = None,
    strategy: Mapping[str, str] | None = None,
    finds: str | os.PathLike[str] | None = None,
    record: Literal["summary", "blocks", "arrivals", "events"] | None = None,
    write_graph: bool = False,
    jobs: int | None = None,
    out: str | os.PathLike[str] | None = None,
    overwrite: bool = False,
    reuse: bool = False,
    progress: bool = True,
) -> Experiment:
    """Runs an experiment, and returns its results. The other arguments are the flags of `quarry network run`.

    Args:
        scenario: The name of a built-in scenario, the path of a file, or a dict with the keys of such a file.
        set: New values for parameters and keys. A list, a range or an array sweeps its key.
        graph: A NetworkX graph, which gives the nodes and the links. Its node 17 gets the name `n17`.
        strategy: The command of each node that follows an external program.
        out: The directory for the files. By default, it is temporary, and lasts as long as the returned object.
        progress: Whether to show the progress, the notes and the limits on standard error.

    Raises:
        ScenarioError: The scenario or an argument is invalid.
        QuarryError: A run or an assertion has failed.
    """
    files = {} if graph is None else graph_files(graph)
    if isinstance(scenario, Mapping):
        files["scenario.toml"] = scenario_text(scenario)
    values = {"repeat": repeat, "finds": None if finds is None else os.fspath(finds), "record": record, "jobs": jobs}
    switches = {"simulate": simulate, "write-graph": write_graph, "overwrite": overwrite, "reuse": reuse}
    flags = [
        *(f"--{name}={value}" for name, value in values.items() if value is not None),
        *(f"--{name}" for name, is_on in switches.items() if is_on),
        *(f"--set={setting(key, value)}" for key, value in (set or {}).items()),
        *(f"--strategy={node}={command}" for node, command in (strategy or {}).items()),
    ]
    with ExitStack() as cleanup:
        is_temporary = out is None
        if out is None:
            out = tempfile.mkdtemp(prefix="quarry-lab-")
            cleanup.callback(shutil.rmtree, out, ignore_errors=True)
        directory = Path(out).expanduser()
        inputs = store(files, directory)
        if graph is not None:
            flags += [f"--set={setting(f'network.{key}', [inputs / f'{key}.csv'])}" for key in ("links", "nodes")]
        name = inputs / "scenario.toml" if isinstance(scenario, Mapping) else scenario
        # A path never stands for the built-in scenario of the same name.
        name = name if isinstance(name, str) else Path(name).expanduser().absolute()
        outcome = execute(["--json", "network", "run", "--json-progress", f"--out={directory}", *flags, "--", str(name)], progress)
        if not outcome.output.endswith("}\n"):
            raise failure(outcome, files)
        experiment = Experiment(directory.absolute(), json.loads(outcome.output))
        experiment._is_temporary = is_temporary
        weakref.finalize(experiment, cleanup.pop_all().close)
    for text in experiment.limits if progress else []:
        print(f"limit: {text}", file=sys.stderr)
    for text in (outcome.warnings + warnings_of(experiment.summary))[:MAX_WARNINGS]:
        warnings.warn(text, QuarryWarning, stacklevel=2)
    if outcome.code != 0:
        error = failure(outcome, files, experiment.summary)
        error.experiment = experiment
        raise error
    return experiment


def warnings_of(summary: Mapping[str, Any]) -> list[str]:
    """Returns each warning once, however many runs have it."""
    texts = [re.sub(r"^run-\d+: ", "", text) for text in summary["warnings"]]
    if summary["overloaded"]:
        texts.insert(0, "the machine was overloaded, so delays and stale rates are too high; use fewer nodes or a longer block_time")
    return list(dict.fromkeys(texts))


def failure(outcome: Outcome, files: Mapping[str, str], summary: Mapping[str, Any] | None = None) -> QuarryError:
    text = outcome.error or f"quarry has ended with code {outcome.code}"
    # The caller has not seen the files that stand for a dict or a graph, so the message quotes the line.
    places = re.findall(r"inputs-\w+/([\w.]+)(?:, line |:)(\d+)", text)
    for name, line in places[-1:]:
        text += "".join(f"\n    {quoted[:400]}" for quoted in files.get(name, "").split("\n")[int(line) - 1 : int(line)])
        if name.endswith(".csv"):
            text += f"\n    The columns of {name} are the attributes in your graph, so rename or delete them there."
    text = re.sub(r"(--set )?[^\s'\"]*inputs-[0-9a-f]{12}/", "", text)
    for check in (summary or {}).get("assertions", []):
        if not check["passed"]:
            text += f"\n    {check['condition']}: the value is {check['value']}"
    return (ScenarioError if outcome.code == INVALID_USAGE else QuarryError)(text)
