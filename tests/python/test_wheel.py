"""The wheel of `make dist`, as a user without Rust or a checkout installs it."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

import nbformat
import pytest
from nbclient import NotebookClient

pytestmark = pytest.mark.wheel

# What the notebook's text says about its results.
CONCLUSIONS = """
for measurement in ("revenue", "gamma"):
    assert position.low_95[measurement, "central"] > position.high_95[measurement, "remote"]
assert relay["with"].low_95["revenue.members"] > 0.2
assert relay["with"].high_95["stale_rate.members"] < relay["with"].low_95["stale_rate.others"]
assert relay["with"].high_95["stale_rate.others"] < relay["without"].low_95["stale_rate.others"]
assert not rate.too_few_samples
"""


@pytest.fixture
def wheel():
    (path,) = Path(os.environ["DIST"]).glob("quarry_lab-*.whl")
    return path


@pytest.fixture
def shell(tmp_path):
    def run(*command, path=f"{tmp_path}/venv/bin"):
        environment = {"HOME": str(tmp_path), "PATH": path}
        return subprocess.run(command, cwd=tmp_path, env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout

    return run


def test_wheel_installs_and_two_nodes_mine(wheel, shell):
    shell(sys.executable, "-m", "venv", "venv")
    start = time.monotonic()
    shell("pip", "install", "--no-index", wheel)
    installed = time.monotonic() - start
    shell("quarry", "network", "--num-nodes", "2", "--block-time", "200ms", "--detach")
    try:
        while not all(node["blocks_found"] and node["peers"] for node in json.loads(shell("quarry", "network", "status", "--json"))["nodes"]):
            assert time.monotonic() - start < 120
            time.sleep(0.1)
        print(f"\ninstalled after {installed:.1f} s, and both nodes had mined after {time.monotonic() - start:.1f} s")
    finally:
        shell("quarry", "network", "down")
    # This needs neither pandas nor the environment on the PATH.
    code = "import os, quarry_lab; os.environ['PATH'] = ''; print(quarry_lab.run('double-spend').summary['status'])"
    assert shell("python", "-c", code) == "passed\n"


def test_uvx_runs_the_program(wheel, shell):
    uvx = Path(sys.executable).with_name("uvx")
    version = shell(uvx, "--python", sys.executable, "--no-index", "--find-links", wheel.parent, "quarry-lab", "--version", path=os.defpath)
    assert version.split()[:2] == ["quarry", wheel.name.split("-")[1]]


def test_notebook_answers_its_questions(wheel, shell, tmp_path, monkeypatch):
    shell(sys.executable, "-m", "pip", "install", "--no-index", "--target", "packages", wheel)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "packages"))
    monkeypatch.delenv("QUARRY_BINARY", raising=False)
    notebook = nbformat.read(tmp_path / "packages/quarry_lab/research.ipynb", as_version=4)
    imports, *answers = (len(cell.source.splitlines()) for cell in notebook.cells if cell.cell_type == "code")
    assert len(answers) == 3 and imports + max(answers) <= 20
    notebook.cells.append(nbformat.v4.new_code_cell(CONCLUSIONS))
    NotebookClient(notebook, resources={"metadata": {"path": tmp_path}}).execute()
    outputs = json.dumps([cell.get("outputs") for cell in notebook.cells])
    assert "image/svg+xml" in outputs and "Warning" not in outputs
