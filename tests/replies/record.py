"""The requests of a session, with the replies that one binary gave."""

import json
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from typing import Any

import masks


@dataclass(frozen=True)
class Exchange:
    """One HTTP request and its reply. Bodies are decoded as Latin-1, which keeps every byte."""

    # The node's name and the URL path.
    target: str
    request: str
    # The method of each response in the reply. It is empty if the request is malformed.
    methods: list[str]
    status: int
    reply: str

    def heading(self) -> str:
        return f"{self.target} {self.request}"

    def responses(self) -> Iterator[tuple[str, Any]]:
        """Yields each method with its parsed response object."""
        try:
            parsed = json.loads(self.reply)
        except ValueError:
            return
        yield from zip(self.methods, parsed if isinstance(parsed, list) else [parsed])


@dataclass
class Record:
    # The exchanges of each scenario, after masking.
    masked: dict[str, list[Exchange]] = field(default_factory=dict)
    # The method and the unmasked response object of each call.
    responses: list[tuple[str, Any]] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)

    def add(self, scenario: str, exchanges: list[Exchange], names: masks.Placeholders) -> None:
        self.masked[scenario] = []
        for exchange in exchanges:
            self.responses.extend(exchange.responses())
            request = names.apply(masks.mask_request(exchange.request))
            reply = names.apply(masks.mask_reply(exchange.methods, exchange.reply))
            self.masked[scenario].append(replace(exchange, request=request, reply=reply))

    def results(self) -> Iterator[tuple[str, Any]]:
        """Yields the method and the result of each call that succeeded."""
        for method, response in self.responses:
            if response.get("error") is None:
                yield method, response.get("result")

    def summary(self) -> str:
        succeeded = [method for method, _ in self.results()]
        calls = len(self.responses)
        return (
            f"{calls} calls, {len(set(succeeded))} methods, {calls - len(succeeded)} failing calls"
        )

    def to_bytes(self) -> bytes:
        lines = []
        for scenario, exchanges in self.masked.items():
            lines.append(f"# {scenario}\n")
            for exchange in exchanges:
                lines.append(f"> {exchange.heading()}\n< {exchange.status} {exchange.reply}\n")
        return "".join(lines).encode("latin-1")
