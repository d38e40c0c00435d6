"""What the module raises and warns of."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._experiment import Experiment


class QuarryError(Exception):
    """An experiment has failed. `experiment` has its results so far, if it wrote any."""

    experiment: Experiment | None = None


class ScenarioError(QuarryError, ValueError):
    """The scenario or an argument is invalid, so nothing has run."""


class QuarryWarning(UserWarning):
    """An experiment may not have measured what you intended."""
