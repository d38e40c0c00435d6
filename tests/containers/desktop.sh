#!/usr/bin/env bash
# Runs the commands in the section "The lab on macOS and Windows" of docs/containers.md, on a
# terminal. Only the image's name is replaced. If PowerShell is installed, it runs them too.
# It also runs the command of docs/classroom.md, on loopback. tests/containers.rs runs this:
#
#     desktop.sh RELEASE_DIR
#
# Exits with 77 if it cannot run on this machine.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
image=quarry:test-desktop

skip() {
    echo "SKIPPED: lab from one docker run: $1" >&2
    exit 77
}

# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
trap 'rm -rf "$scratch"' EXIT

section=$(sed -n '/^## The lab on macOS and Windows$/,/^## /p' "$root/docs/containers.md")

# documented PATTERN: prints the only command of the section that matches.
documented() {
    local lines
    lines=$(sed -n 's/^\$ //p' <<< "$section" | grep -- "$1")
    [ "$(wc -l <<< "$lines")" = 1 ] && echo "$lines"
}

run_lab=$(documented '^docker run ') || fail "the section has exactly one docker run"
run_scenario=$(documented ' network run ') || fail "the section has exactly one network run"
stop_lab=$(documented '^docker stop ') || fail "the section has exactly one docker stop"
linux_options=$(grep -o -- '--user [^`]*' <<< "$section") || fail "the section has options for Linux"
lesson_flags=$(grep -o -- '--scenario [a-z-]*' <<< "$section" | head -n 1) || fail "the section names a lesson"
[[ $run_lab =~ --name\ ([a-z-]+).*\ 127\.0\.0\.1:([0-9]+):.*\ quarry\ network ]] ||
    fail "the command has a name, a port on loopback and the image"
container=${BASH_REMATCH[1]} port=${BASH_REMATCH[2]}
run_lab=${run_lab/ quarry network/ $image network}

# eventually COMMAND…: retries the command for up to three minutes.
eventually() {
    local end=$((SECONDS + 180))
    until "$@"; do
        ((SECONDS < end)) || return 1
        sleep 0.5
    done
}

# Both Bash and PowerShell read these commands in the same way: plain words, and "${PWD}" in quotes.
is_portable() { [[ ${1/\"\$\{PWD\}:\/lab\"/} =~ ^[-a-z0-9\ ./:=]+$ ]]; }

# in_shell COMMAND: prints a line for sh that runs the command in $shell.
in_shell() { printf 'exec %s -c %q' "$shell" "$1"; }

# start COMMAND: runs the command on a terminal, whose keyboard is descriptor 3. Sets the dashboard's
# address and token from the URL that it prints. A class prints the command for that URL.
start() {
    rm -f "$scratch/keyboard" && mkfifo "$scratch/keyboard" && exec 3<> "$scratch/keyboard"
    : > "$scratch/terminal"
    SHELL=$BASH script --quiet --flush --return --command "stty rows 50 cols 160; $(in_shell "$1")" \
        "$scratch/terminal" <&3 > /dev/null &
    terminal=$!
    check "the lab prints its URL" eventually has_printed_url
    check "three or more nodes are linked" eventually status_is '.ready and (.nodes | length >= 3 and all(.up))'
}

has_printed_url() {
    kill -0 "$terminal" 2> /dev/null || fail "the command has ended"
    local printed
    printed=$(< "$scratch/terminal")
    if [[ $printed == *"network class dashboard"* ]]; then
        printed="Dashboard: $(docker exec "$container" quarry network class dashboard)"
    fi
    [[ $printed =~ Dashboard:\ (http://[0-9.:]+/)#token=([0-9a-f]{32}) ]] &&
        dashboard=${BASH_REMATCH[1]} token=${BASH_REMATCH[2]}
}

http() { curl --silent --noproxy '*' --max-time 120 "$@"; }
status_is() { http --fail --header "Authorization: Bearer $token" "${dashboard}api/status" | jq --exit-status "$1" > /dev/null; }
page_has() { [[ $(http --fail "$dashboard$1") == *"$2"* ]]; }

# The stream begins with the whole log, and never ends.
log_has() { [[ $(http --max-time 2 "${dashboard}api/events") == *"$1"* ]]; }

# act TOKEN ACTION: posts an action as the dashboard's page does, and prints the HTTP status.
act() {
    http --output /dev/null --write-out '%{http_code}' --header "Authorization: Bearer $1" \
        --header "Origin: ${dashboard%/}" --data "$2" "${dashboard}api/action"
}

is_healthy() { [ "$(docker inspect --format '{{.State.Health.Status}}' "$container")" = healthy ]; }
is_removed() { ! docker container inspect "$container" > /dev/null 2>&1; }
has_ended() { ! kill -0 "$terminal" 2> /dev/null; }

# The status is 137 if Docker had to kill the lab.
ends_cleanly() { eventually has_ended && wait "$terminal" && eventually is_removed; }

# writes_results: runs the documented scenario, and looks for its files in the current directory.
writes_results() {
    quietly bash -c "$(in_shell "$run_scenario")" && test -s results/report.html &&
        jq --exit-status '.status == "passed"' results/summary.json > /dev/null
}

# enter NAME: changes to a new directory. Docker Desktop lets every user of a container write to a
# shared directory, and on Linux the mode has to allow that.
enter() { mkdir -m 777 "$scratch/$1" && cd "$scratch/$1"; }

test_lab() {
    enter "a lab"
    start "$run_lab"
    check "only the dashboard is published, on loopback" \
        test "$(docker port "$container")" = "$port/tcp -> 127.0.0.1:$port"
    check "the printed URL serves the page" page_has "" "<title>"
    check "watching needs no token" page_has api/status '"nodes"'
    check "a wrong token controls nothing" test "$(act "${token//?/0}" '{"action":"heal"}')" = 403
    check "the printed token mines a block" test "$(act "$token" '{"action":"mine","node":1}')" = 200
    check "all nodes receive it" eventually status_is '.nodes | all(.height > 0)'
    local node tip
    tip=$(http --fail "${dashboard}api/status" | jq --raw-output '.nodes[0].tip')
    for node in 1 2 3; do
        check "the explorer of node $node shows it" eventually page_has "explorer/$node/block/$tip" "$tip"
    done
    check "Docker reports the lab as healthy" eventually is_healthy
    check "the results of a scenario are on the host" writes_results
    printf '\003' >&3
    check "Ctrl-C ends the lab and removes the container" ends_cleanly
}

test_lesson_with_linux_options() {
    mkdir -m 700 "$scratch/own" && cd "$scratch/own"
    # Root could write anywhere, so it takes the part of another user.
    local user options=$linux_options
    user=$(id -u)
    if [ "$user" = 0 ]; then
        user=12345 options=${options/\$(id -u)/12345}
        chown $user .
    fi
    start "${run_lab/docker run/docker run $options} $lesson_flags"
    check "the lesson shows its first step" eventually log_has '"step":1,'
    check "Next is accepted" test "$(act "$token" '{"action":"next"}')" = 200
    check "and leads to the second step" eventually log_has '"step":2,'
    check "Docker reports the lesson as healthy" eventually is_healthy
    check "the results are written to a private directory" writes_results
    check "and belong to its owner" test "$(stat --format %u results/summary.json)" = "$user"
    quietly bash -c "$stop_lab"
    check "docker stop ends the lesson and removes the container" ends_cleanly
}

# student_is FILTER: checks the page of the student whose token is $student.
student_is() {
    http --fail --header "Authorization: Bearer $student" --header "Host: ${class_url#http://}" \
        "${dashboard}api/class/me" | jq --exit-status "$1" > /dev/null
}

# The class gets the lab's container name and a directory for its volume, so that `finish` removes both.
test_class() {
    enter class
    local command class_url code student
    command=$(section=$(< "$root/docs/classroom.md") documented '^docker run ') ||
        fail "the classroom's page has exactly one docker run"
    class_url=${command##* }
    command=${command/--name quarry-class -p /--name $container -p 127.0.0.1:}
    command=${command/-v quarry-class:/-v $PWD:}
    command=${command/ quarry network/ $image network}
    check "the class is published on loopback" grep --quiet -- '-p 127.0.0.1:' <<< "$command"
    start "$command"
    docker exec "$container" quarry network status --json > "$scratch/status"
    code=$(jq --raw-output .class.code "$scratch/status")
    check "the join URL has the public address" \
        test "$(jq --raw-output .class.join_url "$scratch/status")" = "$class_url/join?code=$code"
    student=$(http --fail --header "Host: ${class_url#http://}" --header "Origin: $class_url" \
        --data "{\"code\":\"$code\",\"name\":\"Ada\"}" "${dashboard}api/class/join" | jq --raw-output .token)
    check "a student joins and gets coins" eventually student_is '.balance.confirmed == "10.00000000"'
    check "the class is private" test "$(http --output /dev/null --write-out '%{http_code}' "${dashboard}api/status")" = 403
    check "the student is no teacher" test "$(act "$student" '{"action":"heal"}')" = 403
    quietly bash -c "$stop_lab"
    check "docker stop ends the class" ends_cleanly
    start "$command"
    check "the student has the coins in a new container" eventually student_is '.balance.confirmed == "10.00000000"'
    quietly bash -c "$stop_lab"
    check "docker stop ends that class too" ends_cleanly
}

test_powershell() {
    shell="pwsh -NoProfile -NonInteractive"
    enter "a lab in PowerShell"
    start "$run_lab"
    check "PowerShell puts the results on the host" writes_results
    quietly bash -c "$(in_shell "$stop_lab")"
    check "and stops the lab" ends_cleanly
}

fails_health_check() {
    local status=0
    docker run --rm --network none --entrypoint sh "$image" \
        -c "$(docker inspect --format '{{index .Config.Healthcheck.Test 1}}' "$image")" 2> /dev/null || status=$?
    ((status == 1))
}

finish() {
    [ ! -e "$scratch/failed" ] || tail -n 30 "$scratch/terminal" || true
    docker ps --all --quiet --filter "name=^$container\$" --filter "ancestor=$image" |
        xargs --no-run-if-empty docker rm --force --volumes > /dev/null || true
    # The results belong to the container's user.
    docker run --rm --network none --user 0 --volume "$scratch:/scratch" --entrypoint find "$image" \
        /scratch -mindepth 1 -delete || true
    docker image rm "$image" > /dev/null || true
    rm -rf "$scratch"
}

for command in "$run_lab" "$run_scenario" "$stop_lab"; do
    check "'${command:0:11}' needs no shell's own syntax" is_portable "$command"
done
for tool in docker curl jq script; do
    command -v $tool > /dev/null || skip "$tool is not installed"
done
is_removed || skip "a container named $container exists"
"$root/tests/containers/image.sh" "$1" "$image"
trap finish EXIT

shell=bash
test_lab
test_lesson_with_linux_options
test_class
if command -v pwsh > /dev/null; then test_powershell; else say "PowerShell is not installed"; fi
check "a container with neither a node nor a lab is unhealthy" fails_health_check
say passed
