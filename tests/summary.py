"""Runs nextest, and ends with what passed, what failed and what did not run.

    summary.py [--left-out "SUITE..."] COMMAND...
"""

import argparse
import re
import signal
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from xml.etree import ElementTree


def reports() -> list[Path]:
    """The reports of all profiles in .config/nextest.toml. CARGO_TARGET_DIR does not move them."""
    return list(Path("target/nextest").glob("*/junit.xml"))


def summarise(report: Path, left_out: list[str]) -> None:
    passed, incomplete = 0, 0
    failed: list[str] = []
    skipped: dict[str, set[str]] = defaultdict(set)
    for test in ElementTree.parse(report).iter("testcase"):
        skips = re.findall(r"SKIPPED: (.*?)(: .*)?$", "\n".join(test.itertext()), re.MULTILINE)
        for what, why in skips:
            skipped[why].add(what)
        if test.find("failure") is not None or test.find("error") is not None:
            failed.append(test.attrib["name"])
        elif skips:
            incomplete += 1
        elif test.find("skipped") is None:
            passed += 1

    if skipped:
        print("\nSome tests skipped all or a part of their checks. To run them, be root: deploy/setup tests && make test")
        for why, subjects in sorted(skipped.items()):
            print(f"  SKIPPED: {'; '.join(sorted(subjects))}{why}")
    if left_out:
        print("\nLeft out, because they need more tools or time (tests/README.md):")
        print(f"  make suite SUITE=NAME   one of {', '.join(left_out)}")
        print("  .ci/run                 all those suites, and the linters")
        print("  make test-all           all those suites, the full-size tests and the containers")
    if failed:
        print("\nTo repeat a test that failed:")
        for name in sorted(failed):
            print(f"  make test ARGS={name}")
    print(f"\n{passed} passed, {len(failed)} failed, {incomplete} skipped")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--left-out", default="")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    arguments = parser.parse_args()
    # A build that fails writes no report, and an old one would be taken for its result.
    for report in reports():
        report.unlink(missing_ok=True)
    # Ctrl-C also reaches nextest, which must end the tests' processes before this script returns.
    interrupts: list[int] = []
    signal.signal(signal.SIGINT, lambda number, _: interrupts.append(number))
    status = subprocess.call(arguments.command, close_fds=False)
    if interrupts:
        return 128 + signal.SIGINT
    for report in reports():
        summarise(report, arguments.left_out.split())
    return status


if __name__ == "__main__":
    sys.exit(main())
