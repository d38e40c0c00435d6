#!/usr/bin/env bash
# Checks the summary of `make test`, with a command that only writes a report. tests/containers.rs runs this.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
trap 'rm -rf "$scratch"' EXIT
unset NEXTEST_PROFILE
cd "$scratch"
mkdir -p target/nextest/default

cat > junit.xml << 'END'
<testsuites><testsuite>
  <testcase name="passes"/>
  <testcase name="reorg::fails"><failure/></testcase>
  <testcase name="skips"><system-err>SKIPPED: power loss: it needs root</system-err></testcase>
  <testcase name="skips_too"><system-err>SKIPPED: full disks: it needs root</system-err></testcase>
</testsuite></testsuites>
END
summary() { python3 -B "$root/tests/summary.py" --left-out 'browser oracle' sh -c "$1" "${2:-nextest}"; }
report='cp junit.xml target/nextest/default'

check "the tests are counted" prints '1 passed, 1 failed, 2 skipped' summary "$report"
check "skips are grouped by reason" prints 'SKIPPED: full disks; power loss: it needs root' summary "$report"
check "the other suites are named" prints 'browser, oracle' summary "$report"
check "a failure is named, and fails the task" fails_with 'FAILED: reorg::fails' summary "$report; exit 100"
summary "$report" > log
check "CI rejects those skips" fails_with 'did not run' "$root/.ci/check-skips" log
check "a failed build shows no earlier result" test "$(summary 'exit 101' || echo $?)" = 101

cat > cargo.log << 'END'
test passes ... ok
SKIPPED: power loss: it needs root
test reorg::fails ... FAILED
test result: FAILED. 2 passed; 1 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.01s
test skips ... SKIPPED: full disks: it needs root
ok
test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.01s
END
check "without nextest, the tests of all programs are counted" prints '3 passed, 1 failed' summary 'cat cargo.log' cargo
check "the output is shown" prints 'test passes ... ok' summary 'cat cargo.log' cargo
check "the skips are grouped" prints 'SKIPPED: full disks; power loss: it needs root' summary 'cat cargo.log >&2' cargo
check "a failure is named" fails_with 'FAILED: reorg::fails' summary 'cat cargo.log; exit 101' cargo
check "a failed build shows no result" test "$(summary 'exit 101' cargo || echo $?)" = 101
check "a name that selects no test fails" fails_with 'no tests to run' summary 'echo test result: ok. 0 passed\; 0 failed' cargo
