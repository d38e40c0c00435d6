"""A student who sends requests as fast as possible. It runs in a process of its own."""

import asyncio
import contextlib
import itertools
import time
from collections import Counter
from collections.abc import Awaitable
from typing import Any

from client import Client, RequestError
from mining import find_nonce

ADDRESS = "127.0.0.2"
CONNECTIONS = 32
HASHES_BETWEEN_REQUESTS = 2_000


class Flooder:
    """Each `flood_` method sends one round of requests, and counts the responses by their kind."""

    def __init__(self, url: str, code: str, seat: Any) -> None:
        self.responses: Counter[str] = Counter()
        self._client = Client(url, "Bearer " + seat["token"], ADDRESS)
        self._guest = Client(url, "Bearer " + code, ADDRESS)
        self._code, self._node = code, seat["node"]
        self._numbers = itertools.count(1)
        self._job = 0

    async def _count(self, request: Awaitable[Any]) -> Any:
        try:
            response = await request
        except RequestError as error:
            self.responses[error.kind] += 1
            return None
        self.responses["200"] += 1
        return response

    async def flood_requests(self, _: int) -> None:
        payment = {"action": "pay", "from": self._node, "to": 1, "amount": "0.001"}
        await self._count(self._client.get("/api/class/me"))
        await self._count(self._client.post("/api/class/work"))
        await self._count(self._client.post("/api/action", payment))
        await self._count(self._guest.get("/api/status"))
        await self._count(self._guest.get("/api/node/1"))

    async def flood_joins(self, _: int) -> None:
        form = {"code": self._code, "name": f"Flood {next(self._numbers)}"}
        await self._count(self._guest.post("/api/class/join", form))

    async def flood_blocks(self, connection: int) -> None:
        """Mines at full speed, and submits wrong nonces between the finds."""
        if connection > 0:
            guess = {"job": self._job, "nonce": next(self._numbers)}
            await self._count(self._client.post("/api/class/block", guess))
        else:
            await self.flood_valid_blocks(connection)

    async def flood_valid_blocks(self, connection: int) -> None:
        """Mines at full speed, and sends nothing else that would use up the request limit."""
        work = None if connection else await self._count(self._client.post("/api/class/work"))
        if not work:
            await asyncio.sleep(0.1)
            return
        self._job = work["job"]
        for start in range(0, 2**32, HASHES_BETWEEN_REQUESTS):
            nonce = find_nonce(work, range(start, start + HASHES_BETWEEN_REQUESTS))
            if nonce is not None:
                find = {"job": self._job, "nonce": nonce}
                await self._count(self._client.post("/api/class/block", find))
                return
            await asyncio.sleep(0)

    async def run(self, kind: str, seconds: float) -> None:
        send, end = getattr(self, "flood_" + kind.replace(" ", "_")), time.monotonic() + seconds

        async def repeat(connection: int) -> None:
            while time.monotonic() < end:
                await send(connection)

        with contextlib.closing(self._client), contextlib.closing(self._guest):
            await asyncio.gather(*map(repeat, range(CONNECTIONS)))


def flood(url: str, code: str, seat: Any, kind: str, seconds: float) -> Counter[str]:
    """Floods a class with one kind of request, and returns the counts of the responses."""
    flooder = Flooder(url, code, seat)
    asyncio.run(flooder.run(kind, seconds))
    return flooder.responses
