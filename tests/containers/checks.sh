# shellcheck shell=bash
# Assertions for the tests of the chart and the notices. The script that sources this file removes
# the directory $scratch when it ends.

scratch=$(mktemp -d)

say() { echo "$(basename "$0" .sh): $*"; }

fail() {
    say "FAILED after $SECONDS s: $1" | tee "$scratch/failed"
    exit 1
}

# check WHAT COMMAND…
check() {
    "${@:2}" || fail "$1"
    say "$1"
}

# quietly COMMAND…: shows the output only if the command fails.
quietly() { "$@" > "$scratch/output" 2>&1 || { cat "$scratch/output" && false; }; }

# prints TEXT COMMAND…
prints() { quietly "${@:2}" && grep -qF -- "$1" "$scratch/output"; }

# fails_with TEXT COMMAND…
fails_with() {
    ! "${@:2}" > "$scratch/output" 2>&1 && grep -qF -- "$1" "$scratch/output" && return
    head -n 5 "$scratch/output"
    false
}

# Copies standard input with a byte order mark and CRLF.
as_on_windows() { printf '\xef\xbb\xbf' && sed 's/$/\r/'; }

# write_parent DIRECTORY CHART: a chart named shop that depends on CHART twice. Its Service has the
# release's name, as `helm create` arranges for a release named after its chart.
write_parent() {
    mkdir -p "$1"/{charts,templates}
    cp -R "$2" "$1/charts/quarry"
    cat > "$1/Chart.yaml" << 'END'
apiVersion: v2
name: shop
version: 1.0.0
dependencies:
  - {name: quarry, version: "*", condition: quarry.enabled}
  - {name: quarry, version: "*", condition: second.enabled, alias: second}
END
    echo '{apiVersion: v1, kind: Service, metadata: {name: {{ .Release.Name }}}}' > "$1/templates/service.yaml"
}
