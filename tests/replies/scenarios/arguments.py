"""For every method of `rpc.discover`: its help, and calls that fail before the handler runs."""

from typing import Any

from client import Client
from session import Session

SAMPLES: dict[str, object] = {
    "boolean": True,
    "number": 1,
    "string": "x",
    "array": [],
    "object": {},
}


def run(session: Session) -> None:
    node = session.start()
    for method in node.call("rpc.discover")["methods"]:
        name, params = method["name"], method["params"]
        node.call("help", name)
        too_many = [None] * (len(params) + 1)
        node.each(name, too_many, too_many, {"no_such_parameter": 1})
        if any(param["required"] for param in params):
            node.attempt(name)
        wrong_types(node, name, params)
        wrong_options(node, name, params)


def wrong_types(node: Client, name: str, params: list[Any]) -> None:
    """Passes one type for all parameters. The error lists each parameter that rejects the type."""
    for kind, sample in SAMPLES.items():
        if not all(accepts(param["schema"], kind) for param in params):
            node.attempt(name, *[sample] * len(params))


def wrong_options(node: Client, name: str, params: list[Any]) -> None:
    required = {
        param["name"]: samples(param["schema"], True)[0] for param in params if param["required"]
    }
    for param in params:
        options = param["schema"].get("properties", {})
        if options:
            node.each(name, required | {param["name"]: {"no_such_option": 1}})
        for option, schema in options.items():
            for sample in samples(schema, False)[:1]:
                node.each(name, required | {param["name"]: {option: sample}})


def samples(schema: Any, accepted: bool) -> list[object]:
    return [sample for kind, sample in SAMPLES.items() if accepts(schema, kind) == accepted]


def accepts(schema: Any, kind: str) -> bool:
    declared = schema.get("type", list(SAMPLES))
    kinds = [declared] if isinstance(declared, str) else declared
    return kind in kinds or (kind == "number" and "integer" in kinds)
