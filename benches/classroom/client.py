"""A small asynchronous HTTP client that keeps its connections open, as a browser does."""

import asyncio
import json
from typing import Any
from urllib.parse import urlsplit

TIMEOUT_SECONDS = 120
OWN_ADDRESS = "127.0.0.1"

Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class RequestError(Exception):
    """A request has failed. `kind` is its status and error code, or the name of an I/O error."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind


class Client:
    """Sends JSON requests to one server, from the IP address `source`."""

    def __init__(self, url: str, authorization: str = "", source: str = OWN_ADDRESS) -> None:
        self.authorization = authorization
        self._server = urlsplit(url)
        self._source = source
        self._idle: list[Connection] = []

    async def get(self, path: str) -> Any:
        return await self._request("GET", path, b"")

    async def post(self, path: str, body: object = None) -> Any:
        return await self._request("POST", path, b"" if body is None else json.dumps(body).encode())

    def close(self) -> None:
        while self._idle:
            self._idle.pop()[1].close()

    async def _request(self, method: str, path: str, body: bytes) -> Any:
        lines = [f"{method} {path} HTTP/1.1", f"Host: {self._server.netloc}"]
        lines += ["Content-Type: application/json", f"Content-Length: {len(body)}"]
        if self._source != OWN_ADDRESS:
            # The lab would otherwise take every loopback client for the teacher's own machine.
            lines.append(f"X-Forwarded-For: {self._source}")
        if self.authorization:
            lines.append(f"Authorization: {self.authorization}")
        request = "\r\n".join([*lines, "", ""]).encode() + body
        try:
            status, content = await asyncio.wait_for(self._exchange(request), TIMEOUT_SECONDS)
        except (OSError, EOFError) as error:
            raise RequestError(type(error).__name__, path) from error
        if status == 200:
            return json.loads(content)
        code = json.loads(content).get("code") if content.startswith(b"{") else None
        raise RequestError(f"{status} {code}" if code else str(status), content.decode())

    async def _connect(self) -> Connection:
        while self._idle:
            reader, writer = self._idle.pop()
            if not reader.at_eof():
                return reader, writer
            writer.close()
        host, port = self._server.hostname, self._server.port
        return await asyncio.open_connection(host, port, local_addr=(self._source, 0))

    async def _exchange(self, request: bytes) -> tuple[int, bytes]:
        reader, writer = await self._connect()
        try:
            writer.write(request)
            first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().lower().splitlines()
            headers = {key: value for key, _, value in (line.partition(": ") for line in lines)}
            if "content-length" in headers:
                content = await reader.readexactly(int(headers["content-length"]))
            else:
                content = await read_chunks(reader)
        except BaseException:
            writer.close()
            raise
        if headers.get("connection") == "close":
            writer.close()
        else:
            self._idle.append((reader, writer))
        return int(first.split()[1]), content


async def read_chunks(reader: asyncio.StreamReader) -> bytes:
    content = b""
    while size := int(await reader.readuntil(b"\r\n"), 16):
        content += (await reader.readexactly(size + 2))[:size]
    await reader.readuntil(b"\r\n")
    return content
