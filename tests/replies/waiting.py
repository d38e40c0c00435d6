"""Bounded waits."""

import time
from collections.abc import Callable

# Seconds for any one request, command or condition.
TIMEOUT = 40


class Failure(Exception):
    """A scenario cannot continue."""


def wait_for(what: str, is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not is_done():
        if time.monotonic() > deadline:
            raise Failure(f"timed out after {TIMEOUT} s waiting for {what}")
        time.sleep(0.01)
