"""Runs nextest, and ends with what passed, what failed and what did not run.

    summary.py [--left-out "SUITE..."] COMMAND...
"""

import argparse
import os
import re
import signal
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from xml.etree import ElementTree


def report_of(command: list[str]) -> Path:
    """The report that .config/nextest.toml asks for. CARGO_TARGET_DIR does not move it."""
    profile = re.search(r" (?:--profile|-P)[ =]?(\S+)", " ".join(command))
    return Path("target/nextest", profile[1] if profile else os.environ.get("NEXTEST_PROFILE", "default"), "junit.xml")


def summarise(report: Path, left_out: list[str], is_captured: bool) -> None:
    passed, incomplete = 0, 0
    failed: list[str] = []
    skipped: dict[str, set[str]] = defaultdict(set)
    # nextest copies these two characters from a test's output, although XML forbids them.
    text = re.sub("[\ufffe\uffff]", "", report.read_text(encoding="utf-8"))
    for test in ElementTree.fromstring(text).iter("testcase"):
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
        print("\nSome tests skipped all or a part of their checks. As root, .ci/run installs their tools and runs them.")
        for why, subjects in sorted(skipped.items()):
            print(f"  SKIPPED: {'; '.join(sorted(subjects))}{why}")
    if not is_captured:
        print("\nWith --no-capture, a test that skipped its checks counts as passed.")
    if left_out:
        print("\nLeft out, because they need more tools or time (tests/README.md):")
        if os.environ.get("QUARRY_TEST_SIZE") == "sample":
            print("  make test WHOLE=1       the longest tests, and the whole of the large matrices and walks")
        print(f"  make suite SUITE=NAME   one of {', '.join(left_out)}")
        print("  .ci/run                 all those suites, and the linters")
        print("  make test-long          the full sizes and further seeds, which nextest lists as skipped")
        print("  make test-all           every test, also those in containers")
    if failed:
        print("\nThese tests failed. ARGS=NAME selects one of them:")
        for name in sorted(failed):
            print(f"  FAILED: {name}")
    print(f"\n{passed} passed, {len(failed)} failed, {incomplete} skipped")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--left-out", default="")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    arguments = parser.parse_args()
    # A build that fails writes no report, and an old one would be taken for its result.
    report = report_of(arguments.command)
    try:
        report.unlink(missing_ok=True)
    except OSError as error:
        sys.exit(f"cannot remove the previous report {report}: {error.strerror}")
    # Ctrl-C also reaches nextest, which must end the tests' processes before this script returns.
    interrupts: list[int] = []
    signal.signal(signal.SIGINT, lambda number, _: interrupts.append(number))
    nextest = subprocess.Popen(arguments.command, close_fds=False)
    signal.signal(signal.SIGTERM, lambda *_: nextest.terminate())
    status = nextest.wait()
    if interrupts:
        return 128 + signal.SIGINT
    if report.exists():
        is_captured = {"--no-capture", "--nocapture"}.isdisjoint(arguments.command)
        summarise(report, arguments.left_out.split(), is_captured)
    return status


if __name__ == "__main__":
    sys.exit(main())
