"""Finds the binary, and runs it so that no process outlasts the call."""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from importlib import metadata
from pathlib import Path

from ._errors import QuarryError

# After an interrupt, the binary has this long to stop its nodes and to write its results.
STOP_SECONDS = 30
PROGRESS_WIDTH = 70


def find_binary() -> Path:
    """Returns the program that `QUARRY_BINARY` names, or else this package's own, or else the `quarry` on the PATH."""
    if given := os.environ.get("QUARRY_BINARY"):
        candidates = [given]
    else:
        # A notebook's PATH often lacks the environment of its kernel. `pip install --target` records a wrong path.
        site = Path(__file__).parents[1]
        packages = metadata.distributions(name="quarry-lab", path=[str(site)])
        recorded = [str(file.locate()) for package in packages for file in package.files or [] if file.name == "quarry"]
        candidates = [str(site / "bin" / "quarry"), *recorded, "quarry"]
    for candidate in candidates:
        if found := shutil.which(candidate):
            return Path(found).resolve()
    raise QuarryError(f"cannot find the program {given or 'quarry'}; install the wheel, or set QUARRY_BINARY to its path")


@dataclass
class Outcome:
    code: int = 0
    output: str = ""
    error: str = ""
    warnings: list[str] = field(default_factory=list)


def follow(lines: Iterable[str], outcome: Outcome, shows_progress: bool) -> None:
    """Reads the binary's standard error. What is not one of its messages comes from a strategy, and is passed on."""
    erase = ""
    try:
        for line in lines:
            try:
                message = dict(json.loads(line))
            except (TypeError, ValueError):
                # The parser of the command line reports in text.
                message = {"error": line.removeprefix("error: ").strip()} if line.startswith("error: invalid value") else {}
            if message.keys() == {"error"}:
                outcome.error = message["error"]
            elif outcome.error and not message:
                continue
            elif message.keys() == {"warning"}:
                outcome.warnings.append(message["warning"])
            elif message.keys() not in ({"note"}, {"progress", "text"}):
                sys.stderr.write(erase + line)
            elif shows_progress and "note" in message:
                print(erase + message["note"], file=sys.stderr)
            elif shows_progress:
                text = f"{message['progress']:4.0%}  {message['text']}"
                print(f"\r{text:{PROGRESS_WIDTH}}", end="", file=sys.stderr, flush=True)
                erase = f"\r{'':{PROGRESS_WIDTH}}\r"
    finally:
        print(erase, end="", file=sys.stderr, flush=True)


def stop(process: subprocess.Popen[str]) -> None:
    """Asks the binary to stop, and kills it after a timeout or a second interrupt. Its nodes exit when it does."""
    try:
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=STOP_SECONDS)
    except subprocess.TimeoutExpired:
        pass
    finally:
        process.kill()
        process.wait()


def execute(arguments: Sequence[str], shows_progress: bool) -> Outcome:
    outcome = Outcome()
    # In a session of its own, the binary gets an interrupt only once: from this process, and not from the terminal.
    # Python interrupts only its main thread, so the binary of another thread must get it from the terminal.
    with tempfile.TemporaryFile() as output, subprocess.Popen(
        [str(find_binary()), *arguments],
        stdin=subprocess.DEVNULL,
        stdout=output,
        stderr=subprocess.PIPE,
        encoding="utf-8",
        errors="replace",
        start_new_session=threading.current_thread() is threading.main_thread(),
    ) as process:
        try:
            follow(process.stderr or [], outcome, shows_progress)
            outcome.code = process.wait()
        except BaseException:
            stop(process)
            raise
        output.seek(0)
        outcome.output = output.read().decode()
    return outcome
