"""Divides the variants of a test between the default selection and `-m long`."""

import itertools

import pytest


def variants(default, **parameters):
    """Runs a test with each combination of `parameters`. Those not in `default` are long."""
    combinations = list(itertools.product(*parameters.values()))
    assert default and set(default) <= set(combinations)
    cases = [
        pytest.param(*values, marks=() if values in default else pytest.mark.long)
        for values in combinations
    ]
    return pytest.mark.parametrize(list(parameters), cases)
