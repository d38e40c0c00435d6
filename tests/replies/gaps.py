"""Finds the methods and the result keys of `rpc.discover` that a session did not reach."""

from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from record import Record


def described_methods(record: Record) -> list[Any]:
    for method, result in record.results():
        if method == "rpc.discover":
            return list(result["methods"])
    return []


def uncovered_methods(record: Record) -> list[str]:
    names = [method["name"] for method in described_methods(record)] or ["rpc.discover"]
    called = {method for method, _ in record.responses}
    succeeded = {method for method, _ in record.results()}
    return [
        f"{name} never succeeded" if name in called else f"{name} was never called"
        for name in names
        if name not in succeeded
    ]


def unseen_keys(record: Record) -> list[str]:
    results = defaultdict(list)
    for method, result in record.results():
        results[method].append(result)
    unseen: set[str] = set()
    for method in described_methods(record):
        name = method["name"]
        unseen.update(unseen_below(name, method["result"]["schema"], results[name]))
    return sorted(unseen)


def unseen_below(path: str, schema: Any, values: list[Any]) -> Iterator[str]:
    """Yields the keys of `schema` that none of `values` has, but not the keys inside those."""
    if not isinstance(schema, dict):
        return
    for keyword in ["anyOf", "oneOf", "allOf"]:
        for alternative in schema.get(keyword, []):
            yield from unseen_below(path, alternative, values)

    objects = [value for value in values if isinstance(value, dict)]
    properties = schema.get("properties", {})
    for key, member_schema in properties.items():
        members = [value[key] for value in objects if key in value]
        if members:
            yield from unseen_below(f"{path}.{key}", member_schema, members)
        else:
            yield f"{path}.{key}"

    entries = [value[key] for value in objects for key in value if key not in properties]
    entry_schemas = [
        schema.get("additionalProperties"),
        *schema.get("patternProperties", {}).values(),
    ]
    for entry_schema in entry_schemas:
        yield from unseen_below(f"{path}.*", entry_schema, entries)

    items = [item for value in values if isinstance(value, list) for item in value]
    item_schemas = schema.get("items")
    for item_schema in item_schemas if isinstance(item_schemas, list) else [item_schemas]:
        yield from unseen_below(f"{path}[]", item_schema, items)
