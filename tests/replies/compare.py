"""Checks that two builds of Quarry give byte-identical JSON-RPC replies.

Runs the session of `scenarios/` against each binary, and compares the status and the raw body of
every reply. `masks.py` lists all that is left out of the comparison. The exit status is 1 if a
reply differs, a scenario cannot finish, or a method of `rpc.discover` never succeeds.
"""

import argparse
import signal
import sys
import tempfile
import traceback
from pathlib import Path

import differences
import gaps
from record import Record
from scenarios import SCENARIOS
from session import Session


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("before", type=Path, help="the quarry binary whose replies are right")
    parser.add_argument("after", type=Path, help="the quarry binary to check")
    parser.add_argument(
        "--out",
        type=Path,
        metavar="DIR",
        help="keep both records in DIR, and list the result keys that no reply contained",
    )
    parser.add_argument(
        "--only",
        action="append",
        choices=SCENARIOS,
        help="run only this scenario, and allow uncalled methods; may be repeated",
    )
    arguments = parser.parse_args()
    for binary in [arguments.before, arguments.after]:
        if not binary.is_file():
            parser.error(f"{binary} is not a file")
    return arguments


def run_scenarios(binary: Path, names: list[str]) -> Record:
    record = Record()
    for name in names:
        with tempfile.TemporaryDirectory(prefix="quarry-replies-") as directory:
            session = Session(binary.resolve(), Path(directory))
            try:
                SCENARIOS[name](session)
            except Exception:  # noqa: BLE001 - A changed reply can break a later step in any way.
                record.problems.append(f"{name} stopped early:\n{traceback.format_exc(limit=-4)}")
            finally:
                session.close()
            record.add(name, session.exchanges, session.placeholders)
    return record


def write_out(directory: Path, before: Record, after: Record) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "before.txt").write_bytes(before.to_bytes())
    (directory / "after.txt").write_bytes(after.to_bytes())
    unseen = "".join(f"{key}\n" for key in gaps.unseen_keys(after))
    (directory / "unseen-keys.txt").write_text(unseen)
    print(f"Keys of AFTER's result schemas that no reply contained:\n{unseen or 'none'}")


def main() -> int:
    arguments = parse_arguments()
    # Unwind the stack on SIGTERM too, so that the nodes are stopped.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    names = arguments.only or list(SCENARIOS)
    before = run_scenarios(arguments.before, names)
    after = run_scenarios(arguments.after, names)

    found = differences.between(before, after)
    for difference in found:
        print(difference, end="\n\n")
    if arguments.out:
        write_out(arguments.out, before, after)

    problems = []
    for side, record in [("BEFORE", before), ("AFTER", after)]:
        uncovered = [] if arguments.only else gaps.uncovered_methods(record)
        problems += [f"{side}: {problem}" for problem in record.problems + uncovered]
    for problem in problems:
        print(problem)
    print(f"BEFORE: {before.summary()}")
    print(f"AFTER:  {after.summary()}")
    print(f"{len(found)} differences, {len(problems)} other problems")
    return 1 if found or problems else 0


if __name__ == "__main__":
    sys.exit(main())
