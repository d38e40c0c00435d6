"""Finds the values in JSON text without decoding them, so that the other bytes stay as they are."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|[{}\[\],:]|[^\s{}\[\],:"]+')


@dataclass(frozen=True)
class Span:
    # The keys and array indexes that lead to the value.
    path: tuple[str | int, ...]
    start: int
    end: int


def spans(text: str) -> Iterator[Span]:
    """Yields the position of every value in valid JSON text, members before their container."""
    path: list[str | int] = []
    container_starts: list[int] = []
    expects_key = False
    for match in TOKEN.finditer(text):
        token = match.group()
        if token in ("{", "["):
            container_starts.append(match.start())
            path.append("" if token == "{" else 0)
            expects_key = token == "{"
        elif token in ("}", "]"):
            path.pop()
            expects_key = False
            yield Span(tuple(path), container_starts.pop(), match.end())
        elif token == ",":
            if isinstance(path[-1], int):
                path[-1] += 1
            else:
                expects_key = True
        elif expects_key:
            path[-1] = token[1:-1]
            expects_key = False
        elif token != ":":
            yield Span(tuple(path), match.start(), match.end())


def lines(text: str) -> list[str]:
    """Breaks text after each comma and opening bracket outside a string, for a diff."""
    ends = [match.end() for match in TOKEN.finditer(text) if match.group() in ("{", "[", ",")]
    return [text[start:end] for start, end in zip([0, *ends], [*ends, len(text)])]
