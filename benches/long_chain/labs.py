"""Times the dashboard and the Python module, whose tables are left out without pandas."""

import importlib.util
import itertools
import json
import os
import subprocess
import sys
import warnings
from functools import partial
from pathlib import Path

from datadir import Quarry
from nodes import OPENER, TIME_LIMIT, get
from table import Column

ROUTES = "/ /metrics /api/status /api/lessons /api/replay /api/node/1"
COMMANDS = "network status, network pay 1 2 0.1, network mine 1, network wait"


def history(url: str) -> list[bytes]:
    with OPENER.open(url, timeout=TIME_LIMIT) as stream:
        return list(itertools.takewhile(lambda line: b'"type":"clock"' not in line, stream))


def dashboard(column: Column, binary: str, path: Path, kind: str, flags: str, blocks: int) -> None:
    lab = Quarry(binary, path)
    lab.command.append("--chain=regtest")
    lab.run("network", "--detach", "--no-mine", "--dashboard-listen=127.0.0.1:0", *flags.split())
    try:
        column.pids = [int(it) for it in subprocess.check_output(["pgrep", "-f", path]).split()]
        url = json.loads(next(path.rglob("lab.json")).read_text())["url"].rstrip("/")
        for _ in range(blocks // 20):
            lab.run("network", "mine", "1", "20")
        lab.run("network", "wait")
        for route in ROUTES.split():
            column.measure(f"{kind}: {route}", partial(get, url + route))
        for route in ["/api/events", "/api/events?recent=true"]:
            column.measure(f"{kind}: {route}", partial(history, url + route))
        for line in COMMANDS.split(", "):
            column.measure(f"{kind}: {line}", partial(lab.run, *line.split()))
    finally:
        column.pids = []
        lab.run("network", "down")


def dashboards(column: Column, binary: str, path: Path, scale: int) -> None:
    dashboard(column, binary, path / "real", "lab", "--nodes=4", 100 * scale)
    flags = f"--simulate --speed=100 --nodes={20 * scale}"
    dashboard(column, binary, path / "simulated", "simulated lab", flags, 40)


def python_module(column: Column, binary: str, path: Path, scale: int) -> None:
    sys.path.append(str(Path(__file__).parents[2] / "src/python"))
    module = importlib.import_module("quarry_lab")
    warnings.simplefilter("ignore", module.QuarryWarning)
    os.environ["QUARRY_BINARY"] = binary
    run = partial(module.run, "selfish-mining", simulate=True, record="blocks", progress=False)

    def read(directory: Path, table: str) -> object:
        return getattr(module.Experiment(directory), table)

    column.pids = [os.getpid()]
    for kind, blocks, repeat in [("run", 10_000 * scale, 1), ("sweep", 500, 10 * scale)]:
        out = path / kind
        start = partial(run, set={"blocks": blocks}, repeat=repeat, out=out, overwrite=True)
        column.measure(f"Python: a {kind}", start, growth=scale)
        if importlib.util.find_spec("pandas"):
            for table in ["results", "blocks"]:
                name = f"Python: the {table} of a {kind}"
                column.measure(name, partial(read, out, table), growth=scale)
    column.pids = []
