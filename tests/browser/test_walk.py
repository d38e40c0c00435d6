"""A short random walk through the dashboard, in each kind of lab. `make chaos` walks further."""

import pytest
from walk import LABS, walk

STEPS = 20


@pytest.mark.parametrize("seed", range(len(LABS)))
def test_page_agrees_with_the_nodes_after_every_step(browser, seed):
    assert len(walk(browser, seed, STEPS)) >= STEPS
