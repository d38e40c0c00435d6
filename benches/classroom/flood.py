"""The response times of the teacher and the other students while one student floods the lab."""

import asyncio
import contextlib
import multiprocessing
import time
from argparse import Namespace
from collections import Counter
from collections.abc import Awaitable, Callable
from concurrent.futures import ProcessPoolExecutor
from typing import Any

import flooder
import report
from class_lab import Lab, eventually, start_class
from client import Client, RequestError
from student import Student, in_background, seated

FLOODS = [None, "requests", "joins", "blocks", "valid blocks"]
# More than the flooder may take, so that only the limit per address can keep seats free.
SPARE_SEATS = 20
PAY_EVERY_SECONDS = 3
PROBE_PAUSE_SECONDS = 0.5


class Probe:
    """Repeats a request, and records its response times and its failures."""

    def __init__(self, request: Callable[[], Awaitable[Any]]) -> None:
        self.seconds: list[float] = []
        self.errors: Counter[str] = Counter()
        self._request = request

    async def run(self) -> None:
        while True:
            start = time.monotonic()
            try:
                await self._request()
            except RequestError as error:
                self.errors[error.kind] += 1
            else:
                self.seconds.append(time.monotonic() - start)
            await asyncio.sleep(PROBE_PAUSE_SECONDS)


async def join_late(student: Student, delay: float) -> str:
    await asyncio.sleep(delay)
    with contextlib.closing(student.client):
        try:
            return f"{await student.join():.2f} s"
        except RequestError as error:
            return f"FAILED with {error}"


async def flood_in_process(lab: Lab, seat: Any, kind: str | None, seconds: float) -> Counter[str]:
    if not kind:
        return Counter()
    # A forked process would inherit the running event loop and the students' connections.
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        job = pool.submit(flooder.flood, lab.url, lab.code, seat, kind, seconds)
        return await asyncio.wrap_future(job)


async def observe(lab: Lab, students: list[Student], kind: str | None, seconds: float) -> None:
    with contextlib.closing(Client(lab.url, source=flooder.ADDRESS)) as client:
        seat = await client.post("/api/class/join", {"code": lab.code, "name": "Flooder"})
    probes = {
        "the teacher's status": Probe(lab.nodes),
        "the teacher's action": Probe(lambda: lab.act(action="class", locked=False)),
        "a student's state": Probe(students[0].me),
    }
    miners = [student.mine() for student in students]
    async with in_background([*miners, *(probe.run() for probe in probes.values())]):
        responses, late_join, _ = await asyncio.gather(
            flood_in_process(lab, seat, kind, seconds),
            join_late(Student(lab, len(students)), seconds / 2),
            asyncio.gather(*(s.pay(students, PAY_EVERY_SECONDS, seconds) for s in students)),
        )
    payments = [payment for student in students for payment in student.payments]

    async def have_all_appeared() -> bool:
        return all(payment.delay() is not None for payment in payments)

    await eventually(have_all_appeared)
    for name, probe in probes.items():
        print(f"    {name}: {report.spread(probe.seconds)}")
    print(f"    a student's payment: {report.spread(p.accepted - p.requested for p in payments)}")
    print(f"    from the request to the recipient: {report.delays(payments)}")
    print(f"    a new student's join: {late_join}")
    failures = [student.errors for student in students] + [p.errors for p in probes.values()]
    print(f"    failed requests of the others: {report.tally(failures)}")
    if kind:
        print(f"    responses to the flood: {report.tally([responses])}")


async def measure(options: Namespace) -> None:
    for kind in FLOODS:
        what = f"one more floods {kind}" if kind else "nobody floods"
        print(f"{options.bystanders} students mine and pay, and {what}", flush=True)
        with start_class(options, options.bystanders + SPARE_SEATS) as lab:
            async with seated(lab, options.bystanders) as students:
                await observe(lab, students, kind, options.seconds)
