"""A short random walk through the pages of each kind of lab. `make chaos` walks further."""

import pytest
from walk import LABS, walk

STEPS = 16


def test_every_lesson_is_walked(start_lab):
    lessons = start_lab("--nodes", 1, "--no-mine").request("api/lessons")["lessons"]
    walked = {flags[-1] for flags in LABS if "--scenario" in flags}
    assert walked == {lesson["name"] for lesson in lessons}


@pytest.mark.parametrize("seed", range(len(LABS)))
def test_page_agrees_with_the_nodes_after_every_step(browser, seed):
    assert len(walk(browser, seed, STEPS)) >= STEPS
