"""The module `quarry_lab`, with the binary that QUARRY_BINARY names."""

import gc
import os
import pickle
import re
import signal
import subprocess
import sys
from datetime import timedelta
from pathlib import Path
from xml.etree import ElementTree

import networkx as nx
import numpy as np
import pandas as pd
import psutil
import pytest
import quarry_lab
from quarry_lab import QuarryError, QuarryWarning, ScenarioError

SHORT = {"end": {"blocks": 200}}


def simulate(scenario, **arguments):
    return quarry_lab.run(scenario, simulate=True, **{"record": "blocks"} | arguments)


def test_examples_of_the_manual_print_their_tables():
    manual = (Path(__file__).parents[2] / "docs/python.md").read_text()
    code = "\n".join(re.findall(r"```python\n(.*?)```", manual, re.DOTALL))
    output = subprocess.check_output([sys.executable, "-B", "-c", code], cwd=Path(quarry_lab.__file__).parents[1], text=True)
    assert all(word in output for word in ("low_95", "selfish", "stale_rate"))


def test_single_run_has_the_rows_that_it_has_in_a_sweep():
    sweep = simulate("selfish-mining", set={"alpha": np.array([0.3, 0.4])})
    single = simulate("selfish-mining", set={"alpha": 0.3})
    assert sweep.blocks.groupby("alpha").size().to_dict() == {0.3: 3000, 0.4: 3000}
    for name in ("results", "runs", "blocks", "pooled"):
        first = getattr(sweep, name).query("alpha == 0.3").drop(columns="alpha")
        tables = [table.astype(object).where(table.notna(), None) for table in (first, getattr(single, name))]
        pd.testing.assert_frame_equal(*tables, check_like=True, atol=1e-6)


def test_dict_and_file_give_the_same_blocks(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("links.csv").write_text("source,target\n'NA,b\n")
    Path("stale-rate").write_text("network = { links = 'links.csv', latency = '0.25s' }\nend.blocks = 200")
    network = {"links": "links.csv", "latency": timedelta(milliseconds=250), "jitter": None}
    from_file = simulate(Path("stale-rate"))
    experiment = simulate(SHORT | {"title": 'a "b" \\ 😀', "network": network})
    assert experiment.summary["title"] == 'a "b" \\ 😀'
    assert set(experiment.blocks.miner) == {"NA", "b"}
    assert experiment.blocks.equals(from_file.blocks)


def test_graph_keeps_its_attributes_and_its_sweep_continues(tmp_path, capsys):
    graph = nx.Graph([(0, "#b", {"latency_ms": 12.5}), ("#b", 7, {"bandwidth": "1MB/s", "latency_ms": 0})])
    graph.nodes[7].update(share=0.5, block=1)
    for _ in range(2):
        experiment = simulate(SHORT, set={"traffic": 5}, graph=graph, write_graph=True, repeat=2, out=tmp_path)
    assert "2 of 2 runs had finished already" in capsys.readouterr().err
    links = experiment.table("graph-links").head(2)
    assert (list(links.latency_ms), list(links.bandwidth_mbit)) == ([12.5, 0], [np.inf, 8])
    assert list(quarry_lab.Experiment(tmp_path).table("graph-nodes").share[:3]) == [0.25, 0.25, 0.5]
    with pytest.raises(ScenarioError, match="would replace"):
        simulate(SHORT, set={"links": tmp_path / "run-1/graph-links.csv"}, out=tmp_path, overwrite=True)
    simulate(SHORT, out=tmp_path, overwrite=True)
    with pytest.raises(QuarryError, match="has replaced"):
        experiment.table("blocks")


GENERATORS = {
    "karate": nx.karate_club_graph,
    "miserables": nx.les_miserables_graph,
    "florentine": nx.florentine_families_graph,
    "davis": nx.davis_southern_women_graph,
    "hypercube": lambda: nx.hypercube_graph(3),
    "threshold": lambda: nx.geographical_threshold_graph(12, 1, seed=1),
    "internet": lambda: nx.random_internet_as_graph(30, seed=1),
}


@pytest.mark.filterwarnings("ignore:.*a weight is not a latency")
@pytest.mark.parametrize("name", GENERATORS)
def test_graph_of_networkx_has_its_links_in_each_form(name, tmp_path):
    graph = GENERATORS[name]()
    nx.write_edgelist(graph, tmp_path / "links.tsv", delimiter="\t")
    nx.to_pandas_edgelist(graph).to_csv(tmp_path / "links.csv")

    def node_name(label):
        return f"n{label}" if isinstance(label, int) else str(label).replace(",", "")

    expected = {frozenset(map(node_name, edge)) for edge in graph.edges}
    for arguments in ({"graph": graph}, *({"set": {"links": path}} for path in tmp_path.glob("links.*"))):
        links = simulate({"end": {"blocks": 1}}, write_graph=True, **arguments).table("graph-links")
        assert set(map(frozenset, zip(links.source, links.target))) == expected
        assert set(links.latency_ms) == {0}


def test_runs_of_a_program_are_kept_only_on_request(tmp_path, capsys):
    program = Path(__file__).parents[2] / "examples/strategies/selfish.py"
    arguments = {"set": {"blocks": 50}, "strategy": {"selfish": f"'{sys.executable}' '{program}'"}, "repeat": 2, "out": tmp_path}
    simulate("selfish-mining", **arguments)
    with pytest.raises(QuarryError, match="--reuse"):
        simulate("selfish-mining", **arguments)
    simulate("selfish-mining", reuse=True, **arguments)
    assert "2 of 2 runs had finished already" in capsys.readouterr().err


def test_each_plot_of_a_report_is_a_file():
    experiment = simulate("stale-rate", set={"latency": ["1ms", "10ms", "100ms"]})
    assert len(experiment.plots) == experiment.report.read_text().count("<figure")
    plot = ElementTree.parse(experiment.directory / "plot-stale-rate-against-latency.svg")
    ticks = {text.text: text.get("x") for text in plot.iterfind("{*}text[@text-anchor='middle']")}
    assert float(ticks["10"]) == (float(ticks["1"]) + float(ticks["100"])) / 2


def test_limits_are_printed_once_and_kept(capsys):
    settings = {"blocks": 100, "latency": "1s", "alpha": [0.3, 0.4]}
    experiment = quarry_lab.run("selfish-mining", simulate=True, set=settings)
    printed = capsys.readouterr().err
    for part in ("without links", "share their seeds", "theory of revenue", "too few samples"):
        assert part in " ".join(experiment.limits)
    assert all(printed.count(text) == 1 for text in experiment.limits)


def test_warning_of_all_runs_is_given_once():
    with pytest.warns(QuarryWarning, match="rounding errors of the target") as caught:
        simulate(SHORT, set={"retarget": "quarry", "half_life": "501s"}, repeat=3)
    assert [warning.filename for warning in caught] == [__file__]


@pytest.mark.parametrize(
    ("scenario", "arguments", "message"),
    [
        ("--help", {}, "selfish-mining"),
        (SHORT | {"network": {"latncy": 1}}, {}, r"(?s)^scenario.toml.*unknown key.*network = \{ latncy = 1"),
        (SHORT, {"graph": nx.Graph([(3, 4, {"latency": 5})])}, r"(?s)has no unit.*3,4,5"),
        (SHORT, {"set": {"jitter": "5ms"}}, "`jitter` has no effect"),
        (SHORT, {"repeat": 0}, "--repeat"),
        (SHORT, {"set": {"latency": []}}, "at least one value"),
    ],
)
def test_invalid_input_names_its_cause_and_leaves_nothing(scenario, arguments, message, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pytest.raises(ScenarioError, match=message):
        simulate(scenario, **arguments)
    assert not list(tmp_path.iterdir())


def test_failed_assertion_keeps_its_results():
    with pytest.raises(QuarryError, match="the value is 200") as caught:
        simulate(SHORT | {"assert": [{"metric": "blocks", "max": 1}]})
    assert len(caught.value.experiment.blocks) == 200


def test_temporary_directory_lasts_as_long_as_its_experiment():
    experiment = simulate(SHORT, record="summary")
    with pytest.raises(QuarryError, match='record="blocks"'):
        experiment.table("blocks")
    with pytest.raises(QuarryError, match="give `out`"):
        pickle.dumps(experiment)
    report = experiment.report
    assert report.exists()
    del experiment
    gc.collect()
    assert not report.parent.exists()


@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGKILL])
def test_no_node_outlasts_the_interpreter(ending, tmp_path):
    code = """if True:
        import quarry_lab, signal
        signal.signal(signal.SIGINT, signal.default_int_handler)
        quarry_lab.run({"network": {"nodes": 2}, "end": {"time": "2m"}})"""
    environment = os.environ | {"PYTHONPATH": str(Path(quarry_lab.__file__).parents[1]), "TMPDIR": str(tmp_path)}
    with psutil.Popen([sys.executable, "-B", "-c", code], env=environment, stderr=subprocess.PIPE, text=True) as python:
        assert any("block" in line and "%" in line for line in python.stderr)
        processes = python.children(recursive=True)
        python.send_signal(ending)
        assert ("KeyboardInterrupt" in python.stderr.read()) == (ending == signal.SIGINT)
    assert len(processes) == 3
    _, left = psutil.wait_procs(processes, timeout=0 if ending == signal.SIGINT else 30)
    assert [process for process in left if process.status() != psutil.STATUS_ZOMBIE] == []


def test_interrupt_from_the_terminal_stops_the_run_of_a_thread(tmp_path):
    code = """if True:
        import concurrent.futures, quarry_lab, signal
        signal.signal(signal.SIGINT, signal.default_int_handler)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(quarry_lab.run, {"network": {"nodes": 1}, "end": {"time": "2m"}}).result()"""
    environment = os.environ | {"PYTHONPATH": str(Path(quarry_lab.__file__).parents[1]), "TMPDIR": str(tmp_path)}
    with psutil.Popen([sys.executable, "-B", "-c", code], env=environment, stderr=subprocess.PIPE, text=True, start_new_session=True) as python:
        assert any("block" in line and "%" in line for line in python.stderr)
        processes = python.children(recursive=True)
        os.killpg(python.pid, signal.SIGINT)
        python.communicate(timeout=60)
    assert processes and not any(process.is_running() for process in processes)


def test_values_and_names_come_back_as_people_write_them():
    scenario = SHORT | {"parameters": {"alpha": 0.3}, "node": [{"name": "-x", "share": "$alpha", "strategy": "selfish"}, {}, {}]}
    values = {"alpha": 0.1 + 0.2, "ties": ["first-seen", "uniform"], "latency": np.timedelta64(10, "ms")}
    experiment = simulate(scenario, set=values)
    report = experiment.report.read_text()
    assert "alpha=0.3<" in report and "theory at γ = 0<" not in report
    assert "-x" in set(experiment.blocks.miner)
