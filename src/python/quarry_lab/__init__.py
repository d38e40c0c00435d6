"""Runs Quarry's experiments from Python, and returns their results as pandas tables. Start with `run`."""

from ._binary import find_binary
from ._errors import QuarryError, QuarryWarning, ScenarioError
from ._experiment import Experiment
from ._run import run

__all__ = ["Experiment", "QuarryError", "QuarryWarning", "ScenarioError", "find_binary", "run"]
