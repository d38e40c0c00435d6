"""A short random walk through the pages of each kind of lab. `make chaos` walks further."""

from harness import MINING_TIMEOUT_SECONDS, TIMEOUT_SECONDS
from variants import variants
from walk import LABS, walk

STEPS = 16


def test_every_lesson_is_walked(start_lab):
    lessons = start_lab("--nodes", 1, "--no-mine").request("api/lessons")["lessons"]
    walked = {flags[-1] for flags in LABS if "--scenario" in flags}
    assert walked == {lesson["name"] for lesson in lessons}


# Seed 6 is a lesson in a class, which has both kinds of page.
@variants(seed=range(len(LABS)), default=[(6,)])
def test_page_agrees_with_the_nodes_after_every_step(browser, seed, request):
    seconds = MINING_TIMEOUT_SECONDS if request.node.get_closest_marker("long") else TIMEOUT_SECONDS
    assert len(walk(browser, seed, STEPS, seconds)) >= STEPS
