"""A JSON-RPC client that records its requests and the raw replies."""

import json
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any
from urllib.parse import quote

from node import Node
from record import Exchange
from waiting import Failure, wait_for

VERSIONS = ["1.0", "2.0"]


@dataclass
class Client:
    node: Node
    exchanges: list[Exchange]
    path: str = "/"
    # The calls of each method alternate between the JSON-RPC versions.
    call_counts: Counter[str] = field(default_factory=Counter)

    def wallet(self, name: str) -> "Client":
        return replace(self, path=f"/wallet/{quote(name, safe='')}")

    def post(self, body: str, methods: list[str]) -> bytes:
        """Records a request with any body. `methods` has the method of each expected response."""
        status, reply = self.node.post(self.path, body.encode())
        target = f"{self.node.name}{self.path}"
        request = body.encode().decode("latin-1")
        self.exchanges.append(Exchange(target, request, methods, status, reply.decode("latin-1")))
        return reply

    def request(self, method: str, params: object) -> dict[str, object]:
        version = VERSIONS[self.call_counts[method] % len(VERSIONS)]
        self.call_counts[method] += 1
        return {"jsonrpc": version, "id": 1, "method": method, "params": params}

    def attempt(self, method: str, /, *params: object, **named: object) -> Any:
        """Records a call that may fail, and returns its response object."""
        arguments: object = params
        if named:
            arguments = {"args": params, **named} if params else named
        return json.loads(self.post(json.dumps(self.request(method, arguments)), [method]))

    def call(self, method: str, /, *params: object, **named: object) -> Any:
        """Records a call on whose success the scenario depends, and returns its result."""
        return result_of(method, self.attempt(method, *params, **named))

    def each(self, method: str, *argument_lists: list[Any] | dict[str, Any]) -> None:
        """Records one call, which may fail, for each list or dictionary of arguments."""
        for arguments in argument_lists:
            self.post(json.dumps(self.request(method, arguments)), [method])

    def ask(self, methods: str) -> None:
        """Records a call without arguments for each of the space-separated methods."""
        for method in methods.split():
            self.attempt(method)

    def batch(self, *calls: list[Any]) -> Any:
        """Records a batch. Each call is a method followed by its arguments."""
        requests = [self.request(method, params) for method, *params in calls]
        return json.loads(self.post(json.dumps(requests), [call[0] for call in calls]))

    def call_until(self, method: str, is_wanted: Callable[[Any], object]) -> None:
        """Repeats a call without arguments, and records only the first wanted result."""
        body = json.dumps(self.request(method, []))

        def is_recorded() -> bool:
            if is_wanted(result_of(method, json.loads(self.post(body, [method])))):
                return True
            self.exchanges.pop()
            return False

        wait_for(f"the wanted result of {method}", is_recorded)

    def peek(self, method: str, *params: object) -> Any:
        """Makes a call without recording it, to poll or to prepare a state."""
        body = json.dumps({"id": 1, "method": method, "params": params})
        _, reply = self.node.post(self.path, body.encode())
        return result_of(method, json.loads(reply))


def result_of(method: str, response: Any) -> Any:
    if response.get("error") is not None:
        raise Failure(f"{method} failed: {response['error']}")
    return response["result"]
