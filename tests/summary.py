"""Runs nextest or `cargo test`, and ends with what passed, what failed and what did not run.

    summary.py [--left-out "SUITE..."] COMMAND...
"""

import argparse
import os
import re
import signal
import subprocess
import sys
import threading
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO
from xml.etree import ElementTree

# How long the output may stay open after Cargo has ended, which happens if a test has left a process behind.
OUTPUT_SECONDS = 10


@dataclass
class Results:
    passed: int = 0
    failed: list[str] = field(default_factory=list)
    # The checks that were skipped, by their reason.
    skips: dict[str, set[str]] = field(default_factory=dict)
    # The number of tests with such a check. Only nextest tells which test has printed a line.
    incomplete: int | None = None

    def add_skips(self, output: str) -> bool:
        """Returns whether the output has any."""
        skips = re.findall(r"SKIPPED: (.*?)(: .*)?$", output, re.MULTILINE)
        for what, why in skips:
            self.skips.setdefault(why, set()).add(what)
        return bool(skips)


def wait_for(runner: subprocess.Popen[bytes]) -> int:
    """Ctrl-C also reaches the runner, which must end the tests' processes before this script exits."""
    interrupts: list[int] = []
    signal.signal(signal.SIGINT, lambda number, _: interrupts.append(number))
    signal.signal(signal.SIGTERM, lambda *_: runner.terminate())
    status = runner.wait()
    if interrupts:
        sys.exit(128 + signal.SIGINT)
    return status


def report_of(command: list[str]) -> Path:
    """The report that .config/nextest.toml asks for. CARGO_TARGET_DIR does not move it."""
    profile = re.search(r" (?:--profile|-P)[ =]?(\S+)", " ".join(command))
    return Path("target/nextest", profile[1] if profile else os.environ.get("NEXTEST_PROFILE", "default"), "junit.xml")


def read_report(report: Path) -> Results:
    results = Results()
    incomplete = 0
    # nextest copies these two characters from a test's output, although XML forbids them.
    text = re.sub("[\ufffe\uffff]", "", report.read_text(encoding="utf-8"))
    for test in ElementTree.fromstring(text).iter("testcase"):
        has_skips = results.add_skips("\n".join(test.itertext()))
        if test.find("failure") is not None or test.find("error") is not None:
            results.failed.append(test.attrib["name"])
        elif has_skips:
            incomplete += 1
        elif test.find("skipped") is None:
            results.passed += 1
    results.incomplete = incomplete
    return results


def run_nextest(command: list[str]) -> tuple[int, Results | None]:
    # A build that fails writes no report, and an old one would be taken for its result.
    report = report_of(command)
    try:
        report.unlink(missing_ok=True)
    except OSError as error:
        sys.exit(f"cannot remove the previous report {report}: {error.strerror}")
    status = wait_for(subprocess.Popen(command, close_fds=False))
    return status, read_report(report) if report.exists() else None


def read_cargo_output(output: str) -> Results | None:
    counts = re.findall(r"^test result: \w+\. (\d+) passed", output, re.MULTILINE)
    if not counts:
        return None
    results = Results(passed=sum(map(int, counts)))
    results.failed = re.findall(r"^test (\S+).* \.\.\. FAILED$", output, re.MULTILINE)
    results.add_skips(output)
    return results


def show_and_keep(output: IO[bytes], lines: list[bytes]) -> None:
    for line in output:
        lines.append(line)
        sys.stdout.buffer.write(line)
        sys.stdout.buffer.flush()


def run_cargo_test(command: list[str]) -> tuple[int, Results | None]:
    cargo = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, close_fds=False)
    lines: list[bytes] = []
    reader = threading.Thread(target=show_and_keep, args=(cargo.stdout, lines), daemon=True)
    reader.start()
    status = wait_for(cargo)
    reader.join(OUTPUT_SECONDS)
    results = read_cargo_output(b"".join(lines).decode(errors="replace"))
    if status == 0 and results and results.passed == 0:
        sys.exit("error: no tests to run")
    return status, results


def summarise(results: Results, left_out: list[str]) -> None:
    if results.skips:
        print("\nSome tests skipped all or a part of their checks. As root, .ci/run installs their tools and runs them.")
        for why, subjects in sorted(results.skips.items()):
            print(f"  SKIPPED: {'; '.join(sorted(subjects))}{why}")
    if left_out:
        print("\nLeft out, because they need more tools or time (tests/README.md):")
        if os.environ.get("QUARRY_TEST_SIZE") == "sample":
            print("  make test WHOLE=1       the longest tests, and the whole of the large matrices and walks")
        print(f"  make suite SUITE=NAME   one of {', '.join(left_out)}")
        print("  .ci/run                 all those suites, and the linters")
        print("  make test-long          the full sizes and further seeds, which are listed as skipped or ignored")
        print("  make test-all           every test, also those in containers")
    if results.failed:
        print("\nThese tests failed. ARGS=NAME selects one of them:")
        for name in sorted(results.failed):
            print(f"  FAILED: {name}")
    skipped = "" if results.incomplete is None else f", {results.incomplete} skipped"
    print(f"\n{results.passed} passed, {len(results.failed)} failed{skipped}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--left-out", default="")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    arguments = parser.parse_args()
    command = arguments.command
    if "nextest" in command:
        status, results = run_nextest(command)
        if results and not {"--no-capture", "--nocapture"}.isdisjoint(command):
            print("\nWith --no-capture, a test that skipped its checks counts as passed.")
    else:
        status, results = run_cargo_test(command)
    if results:
        summarise(results, arguments.left_out.split())
    return status


if __name__ == "__main__":
    sys.exit(main())
