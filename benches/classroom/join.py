"""The time from submitting a name to a wallet on a synced node."""

import asyncio
import statistics
from argparse import Namespace

from class_lab import Lab, start_class
from student import Student

SINGLE_JOINS = 5


async def timed_join(lab: Lab, number: int) -> tuple[float, bool]:
    """Returns the seconds, and whether the new node had the chain that existed before."""
    height = (await lab.nodes())[0]["height"]
    student = Student(lab, number)
    seconds = await student.join()
    is_synced = (await student.me())["height"] >= height
    student.client.close()
    return seconds, is_synced


def describe(joins: list[tuple[float, bool]]) -> str:
    times = [seconds for seconds, _ in joins]
    synced = sum(is_synced for _, is_synced in joins)
    return (
        f"median {statistics.median(times):.2f} s, slowest {max(times):.2f} s; "
        f"{synced} of {len(joins)} nodes were synced"
    )


async def measure(options: Namespace) -> None:
    print("Joining", flush=True)
    with start_class(options, SINGLE_JOINS) as lab:
        joins = [await timed_join(lab, number) for number in range(SINGLE_JOINS)]
    print(f"    one at a time: {describe(joins)} (target: 3 s)", flush=True)
    with start_class(options, options.joiners) as lab:
        joins = await asyncio.gather(*(timed_join(lab, n) for n in range(options.joiners)))
    print(f"    {options.joiners} at once: {describe(joins)} (target for 30: 20 s)", flush=True)
