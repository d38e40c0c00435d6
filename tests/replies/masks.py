"""Hides the parts of a reply that differ between runs, and the help texts.

A mask applies to one key of one method. It keeps the JSON type, and whether a number is an integer.
A placeholder replaces one exact text that a run has drawn at random, such as a port.
"""

import json
import re
import time
from collections.abc import Callable

import json_text

# Takes the JSON text of a value, and returns the text to compare.
Mask = Callable[[str], str]

INTEGER = re.compile(r"-?\d+")
NUMBER = re.compile(r"-?\d+(\.\d+)?([eE][-+]?\d+)?")
# A cursor of `listpaymentchanges` has a random log ID, and then a count of changes that
# depends on how many events each sync of the wallet combines.
CURSOR_LOG_ID = re.compile(r"(\b\d+-[0-9a-f]{64}-\d+-\d+-\d+-[0-9a-f]+-)[0-9a-f]+-\d+")
DAY = 86_400


def any_value(text: str) -> str:
    if NUMBER.fullmatch(text):
        return "<integer>" if INTEGER.fullmatch(text) else "<float>"
    return {'"': '"<string>"', "{": "<object>"}.get(text[0], text)


def system_time(text: str) -> str:
    """Masks a recent Unix time. A time that follows from the mock time is still compared."""
    is_recent = NUMBER.fullmatch(text) and abs(float(text) - time.time()) < DAY
    return any_value(text) if is_recent else text


def unless_zero(text: str) -> str:
    return text if text in ("0", "0.0") else any_value(text)


def same_length(text: str) -> str:
    return f'"<{len(text) - 2} characters>"' if text.startswith('"') else text


def cursor(text: str) -> str:
    return CURSOR_LOG_ID.sub(r"\1<log>-<changes>", text)


def method_help(text: str) -> str:
    """Masks the help of one method after its usage line. Other texts are still compared."""
    if not text.startswith('"') or r"\nExamples:\n" not in text:
        return text
    usage, _, _ = text.partition(r"\n")
    return rf'{usage}\n<help>"'


def keys(prefix: str, names: str, mask: Mask) -> dict[str, Mask]:
    return {f"{prefix}.{name}": mask for name in names.split()}


# The masks of each method, by path in the response object. `*` is any index of an array.
MASKS: dict[str, dict[str, Mask]] = {
    # Help texts.
    "help": {"result": method_help},
    "rpc.discover": keys(
        "result.methods.*", "summary result params.*.description params.*.schema", any_value
    ),
    # The system clock.
    "getaddressinfo": {"result.timestamp": system_time},
    "getwalletinfo": {"result.birthtime": system_time},
    "listdescriptors": {"result.descriptors.*.timestamp": system_time},
    "getnodeaddresses": {"result.*.time": system_time},
    "getnodeinfo": {"result.time": system_time, "result.uptime": any_value},
    "getrpcinfo": {"result.active_commands.*.duration": any_value},
    "uptime": {"result": any_value},
    "savesnapshot": {"result.time": system_time},
    "restoresnapshot": {"result.time": system_time},
    "listsnapshots": {"result.*.time": system_time},
    # Measurements that depend on timing.
    "getblockchaininfo": {"result.size_on_disk": any_value},
    "gettxoutsetinfo": {"result.disk_size": any_value},
    "getmemoryinfo": {"result.resident": any_value},
    "getnettotals": keys("result", "totalbytesrecv totalbytessent", any_value),
    "getminingstatus": keys("result", "hashrate expected_seconds", unless_zero),
    "getpeerinfo": keys(
        "result.*",
        "lastsend lastrecv conntime pingtime minping bytessent bytesrecv "
        "messages_sent messages_received gossip_score",
        any_value,
    ),
    "getstratuminfo": {
        "result.hashrate": unless_zero,
        "result.workers.*.hashrate": unless_zero,
        "result.workers.*.best_share": unless_zero,
        "result.workers.*.last_share": system_time,
    },
    # Random values.
    "generateblock": {"result.hex": same_length},
    "listpaymentchanges": {"result.cursor": cursor},
}
# Every method fails with its help if it gets the wrong number of arguments.
COMMON_MASKS: dict[str, Mask] = {"error.message": method_help}


def mask_reply(methods: list[str], reply: str) -> str:
    """Applies the masks of `methods`, which has one name for each response in the reply."""
    if not methods or not is_json(reply):
        return reply
    is_batch = reply.startswith("[")
    masked_spans = []
    for span in json_text.spans(reply):
        path = span.path if is_batch else (0, *span.path)
        if len(path) < 2 or int(path[0]) >= len(methods):
            continue
        name = ".".join("*" if isinstance(step, int) else step for step in path[1:])
        mask = MASKS.get(methods[int(path[0])], {}).get(name) or COMMON_MASKS.get(name)
        if mask:
            masked_spans.append((span, mask))
    for span, mask in reversed(masked_spans):
        reply = reply[: span.start] + mask(reply[span.start : span.end]) + reply[span.end :]
    return reply


def mask_request(request: str) -> str:
    return cursor(request) if "listpaymentchanges" in request else request


def is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError:
        return False
    return True


class Placeholders:
    """Stable names for the random texts of one scenario."""

    def __init__(self) -> None:
        self.names: dict[str, str] = {}

    def add(self, text: str, name: str) -> None:
        self.names.setdefault(text, name)

    def add_port(self, port: int, name: str) -> None:
        for prefix in ["127.0.0.1:", "/tcp/", '"port":']:
            self.add(f"{prefix}{port}", f"{prefix}<{name}>")

    def apply(self, text: str) -> str:
        for random_text, name in self.names.items():
            text = text.replace(random_text, name)
        return text
