#!/usr/bin/env bash
# Tests what the Helm chart renders, without a cluster. tests/containers.rs runs this:
#
#     chart.sh RELEASE_DIR      the directory with this build's `quarry`
#
# Exits with 77 if a tool is missing.
# shellcheck disable=SC2016 # jq expands the variables in its expressions.
set -euo pipefail

root=$(cd "$(dirname "$0")/../.." && pwd)
chart=$root/deploy/helm
quarry=$(cd "$1" && pwd)/quarry
tools=${XDG_CACHE_HOME:-$HOME/.cache}/quarry/tools
PATH=$PATH:$tools/bin:$tools/kubernetes/bin
for tool in helm jq; do
    command -v $tool > /dev/null || { echo "SKIPPED: Helm chart: $tool is not installed" >&2 && exit 77; }
done
unset "${!QUARRY_@}" "${!HELM_@}"
# The user's current context would choose the namespace.
export KUBECONFIG=/dev/null

# shellcheck source=tests/containers/checks.sh
. "$root/tests/containers/checks.sh"
trap 'rm -rf "$scratch"' EXIT
cd "$scratch"

# A chart that converts the documents of a YAML file to JSON.
mkdir -p to-json/templates
echo '{apiVersion: v2, name: to-json, version: 1.0.0}' > to-json/Chart.yaml
cat > to-json/templates/objects.yaml << 'END'
{{- range splitList "\n---\n" .Values.yaml }}
---
{{ fromYaml . | toJson }}
{{- end }}
END

# load RELEASE CHART ARGUMENT…: renders the objects that `holds` examines.
load() {
    helm template "$@" > objects.yaml
    helm template to-json --set-file yaml=objects.yaml | grep '^{' | jq --slurp . > objects.json
}

# holds WHAT EXPRESSION: checks a jq expression over the array of objects.
holds() {
    check "$1" quietly jq --exit-status '
        def the($kind): map(select(.kind == $kind)) | if length == 1 then .[0] else error("not one \($kind)") end;
        def pods: .[].spec.template.spec // empty;
        def variables: the("StatefulSet").spec.template.spec.containers[0].env;
        def variable($name): variables[] | select(.name == $name);
        def names: map("\(.kind)/\(.metadata.name)") | sort;
        def distinct: length == (unique | length);
        ['"$2"'] | length > 0 and all(. == true)' objects.json
}

render() { helm template quarry "$chart" "$@"; }

# notes ARGUMENT…: `helm template` leaves the notes out, unless a template has their text.
notes() {
    rm -rf with-notes && cp -R "$chart" with-notes
    echo 'notes: {{ include "quarry/templates/NOTES.txt" . | quote }}' > with-notes/templates/notes.yaml
    helm template quarry with-notes --show-only templates/notes.yaml "$@"
}

# rejects TEXT ARGUMENT…
rejects() { check "rejects ${*:2}" fails_with "$1" render "${@:2}"; }

test_files() {
    check "the chart passes helm lint" quietly helm lint --strict "$chart"
    check "its default chain is the image's" cmp "$root/deploy/lab.toml" "$chart/files/lab.toml"
    local version
    version=$("$quarry" --version | cut -d ' ' -f 2)
    check "its version is Quarry's" grep -qxF "version: $version" "$chart/Chart.yaml"
    check "and so is its appVersion" grep -qxF "appVersion: \"$version\"" "$chart/Chart.yaml"
    load quarry "$chart"
    holds "and the image's tag, so that an upgrade replaces the image" "pods.containers[0].image == \"quarry:$version\""
    holds "Prometheus finds the metrics of the nodes and of the lab" 'the("StatefulSet", "Deployment").spec.template
        | .metadata.annotations as $notes | $notes["prometheus.io/scrape"] == "true", $notes["prometheus.io/path"] == "/metrics",
        (.spec.containers[0].ports[] | select(.name == "explorer" or .name == "http") | "\(.containerPort)") == $notes["prometheus.io/port"]'
    load quarry "$chart" --set image.tag=latest
    holds "the default tag of 0.6.0 still works" 'pods.containers[0].image == "quarry:latest"'
}

test_chain_specs() {
    "$quarry" --datadir data --chain dev chain show > dev.toml
    as_on_windows < dev.toml > windows.toml
    iconv -f UTF-8 -t UTF-16 dev.toml > utf-16.toml
    check "a chain spec saved on Windows is the same spec" cmp \
        <(render --set-file chainSpec=dev.toml --show-only templates/configmap.yaml) \
        <(render --set-file chainSpec=windows.toml --show-only templates/configmap.yaml)
    # 2^256 / (0x07ffff × 256^27) = 2,097,156 hashes per block.
    check "four nodes share the work of a dev block in 10 s" \
        prints 'hash-rate: "52428.9"' render --set-file chainSpec=dev.toml --set nodes=4
    rejects --set-file --set chainSpec=dev.toml
    rejects UTF-8 --set-file chainSpec=utf-16.toml
    rejects 'fixed difficulty' --set-file chainSpec=dev.toml --set blockTime=2s
}

test_invalid_values() {
    rejects nodes --set nodes=-1
    rejects nodes --set nodes=five
    rejects node --set node=5
    rejects size --set storage.size=10GB
    rejects cpu --set resources.requests.cpu=half
    # As a number, this is the same as 1.1.
    rejects tag --set-json image.tag=1.10
    rejects topology --set dashboard.topology=tree
    rejects blockTime --set blockTime=2
    rejects '20ms to 60m' --set blockTime=5ms
    rejects dashboard.enabled=false --set nodes=513
    check "rejects a release name that no Service can have" \
        fails_with 'release name' helm template 1.net "$chart"
}

test_common_values() {
    check "1,000 nodes render without the dashboard" \
        prints 'replicas: 1000' render --set nodes=1000,dashboard.enabled=false

    load quarry "$chart" --namespace 2026 --set nodes=0,image.tag=20261226,networkKey.enabled=true \
        --set resources.requests.cpu=.5,dashboard.resources.limits.memory=129e6,storage.size=.5Gi
    holds "every object is in the namespace" '.[].metadata.namespace == "2026"'
    holds "nodes=0 stops every pod" 'the("StatefulSet", "Deployment").spec.replicas == 0'
    holds "a tag may be a number" 'pods.containers[0].image == "quarry:20261226"'
    holds "a quantity may start with a point" \
        'the("StatefulSet").spec.template.spec.containers[0].resources.requests.cpu == ".5"'

    cat > values.yaml << 'END'
image: {tag: 20261226}
podSecurityContext: {runAsUser: 1000680000, runAsNonRoot: false, fsGroup: null}
securityContext: {readOnlyRootFilesystem: false}
END
    load quarry "$chart" --values values.yaml
    holds "a number in a values file has no exponent" 'pods.containers[0].image == "quarry:20261226"'
    holds "fields of the pods' security context are replaced and removed" 'pods.securityContext
        == {runAsUser: 1000680000, runAsNonRoot: false, runAsGroup: 10001, seccompProfile: {type: "RuntimeDefault"}}'
    holds "and so are the containers'" 'pods.containers[0].securityContext
        == {readOnlyRootFilesystem: false, allowPrivilegeEscalation: false, capabilities: {drop: ["ALL"]}}'
}

# An upgrade that changed any of these would fail, or leave the volumes behind.
test_installed_names() {
    local release
    for release in quarry lab; do
        load $release "$chart" --set networkKey.enabled=true
        holds "the release $release has its names" 'names == (["ConfigMap/N", "Deployment/N-dashboard",
            "Secret/N-credentials", "Secret/N-network-key", "Service/N", "Service/N-dashboard", "Service/N-entrance",
            "StatefulSet/N"]
            | map(sub("/N"; "/'$release'")))'
        holds "and its immutable fields" '"'$release'" as $name
            | {"app.kubernetes.io/name": "quarry", "app.kubernetes.io/instance": $name} as $labels
            | the("Deployment").spec.selector.matchLabels == $labels + {"app.kubernetes.io/component": "dashboard"},
              (the("StatefulSet").spec | .serviceName == $name, .volumeClaimTemplates[].metadata == {name: "data"},
                .selector.matchLabels == $labels + {"app.kubernetes.io/component": "node"})'
    done

    # `helm upgrade --reuse-values` gives the templates none of the values that an older chart lacked.
    local secrets=(--set credentials.existingSecret=own)
    cp -R "$chart" older
    grep -vE '^(fullnameOverride|clusterDomain|lanAddress|portPrefix|podSecurityContext|securityContext):' "$chart/values.yaml" > older/values.yaml
    render "${secrets[@]}" > expected.yaml
    check "the optional values have their defaults in the templates" \
        cmp expected.yaml <(helm template quarry older "${secrets[@]}")
}

test_dependency() {
    write_parent shop "$chart"
    load shop shop --set quarry.enabled=true,global.region=north,second.networkKey.enabled=true
    holds "the parent and two aliases share no name" 'names | distinct'
    holds "and no selector" 'map(.spec.selector.matchLabels // empty) | length == 4 and distinct'
    holds "each alias has the release's name as a prefix" \
        'map(select(.kind == "StatefulSet").metadata.name) | sort == ["shop-quarry", "shop-second"]'
    holds "every pod refers to objects that exist" 'names as $names | pods | .. | objects
        | (.secretKeyRef.name // .secretName // empty | "Secret/" + .),
          (.configMapKeyRef.name // .configMap.name // empty | "ConfigMap/" + .),
          (select(.name == "QUARRY_PEER" or .name == "QUARRY_ATTACH").value | "Service/" + rtrimstr(".default.svc"))
        | IN($names[]) and . != "Service/shop"'
    load shop shop --set quarry.enabled=false,second.enabled=false
    holds "enabled=false leaves the parent alone" 'names == ["Service/shop"]'
    load quarry shop --set second.fullnameOverride=chain
    holds "a release named quarry keeps that name, and fullnameOverride sets one" \
        'map(select(.kind == "StatefulSet").metadata.name) | sort == ["chain", "quarry"]'
}

# The manual's example names a version range and a path, which Helm resolves.
test_documented_dependency() {
    mkdir -p documented/{shop,quarry/deploy}
    cp -R "$chart" documented/quarry/deploy/helm
    printf '%s\n' 'apiVersion: v2' 'name: shop' 'version: 1.0.0' > documented/shop/Chart.yaml
    grep -A 1 -x dependencies: "$root/docs/reference/deployment.md" >> documented/shop/Chart.yaml
    check "the manual's dependency accepts this chart" quietly helm dependency update --skip-refresh documented/shop
    load shop documented/shop
    holds "and has the documented name" 'the("StatefulSet").metadata.name == "shop-quarry"'
}

test_existing_secrets() {
    local secrets=(--set "networkKey.enabled=true,networkKey.existingSecret=key,credentials.existingSecret=own")
    load quarry "$chart" "${secrets[@]}"
    holds "existing Secrets replace the generated ones" '.[].kind != "Secret"'
    holds "the nodes mount the existing key" '[pods.volumes[] | select(.name == "network-key").secret.secretName] == ["key"]'
    check "every rendering is then the same" cmp objects.yaml <(render "${secrets[@]}")
}

test_variables() {
    load quarry "$chart" --set 'networkKey.enabled=true,env.QUARRY_RPC_AUTH=app:00$00' --set-json env.QUARRY_PORT_OFFSET=1e3
    holds "env.QUARRY_RPC_AUTH adds a user to the lab's" 'variable("QUARRY_RPC_AUTH").value == "$(LAB_RPC_AUTH),app:00$00",
        variable("LAB_RPC_AUTH").valueFrom.secretKeyRef == {name: "quarry-credentials", key: "rpc-auth"}'
    holds "a variable refers only to earlier ones" 'variables as $all | range($all | length) as $i
        | $all[$i].value // "" | scan("\\$\\((\\w+)\\)")[0] | IN($all[:$i][].name)'
    holds "a number becomes text" 'variable("QUARRY_PORT_OFFSET").value == "1000"'

    jq '{env: [.[] | select(.kind == "StatefulSet").spec.template.spec.containers[0].env[] | {(.name): "own"}] | add}' \
        objects.json > values.yaml
    load quarry "$chart" --set networkKey.enabled=true --values values.yaml
    holds "env can set each variable of the chart, without a duplicate" \
        'variables | (map(.name) | distinct), (.[].value | endswith("own"))'
}

test_entrance() {
    load net "$chart"
    holds "by default no Service leads out of the cluster" '.[] | select(.kind == "Service").spec.type == null'
    holds "the entrance leads to the first pod" \
        '.[] | select(.metadata.name == "net-entrance").spec.selector == {"statefulset.kubernetes.io/pod-name": "net-1"}'
    holds "a rendering that cannot see the volumes keeps their genesis block" \
        'the("ConfigMap").data["chain.toml"] | contains("message = \"Quarry lab\"")'
    holds "and gives none of their coins away" 'variable("QUARRY_FAUCET").value == "0"'
    holds "the pods know the ports that the notes forward" 'variable("QUARRY_PUBLISHED_P2P").value == "127.0.0.1:7657",
        [pods.containers[0].env[] | select(.name == "QUARRY_PUBLISHED_EXPLORER").value] == ["127.0.0.1:7659", "127.0.0.1:7659"]'
    check "the notes forward them" prints '7657:7667 7658:7668 7659:7669' notes
    check "and lead to the page that says how to connect" prints http://127.0.0.1:7659/connect notes
    rejects --dry-run=server --set lanAddress=192.0.2.7
    "$quarry" --chain dev chain show > dev.toml
    rejects 'genesis block' --set lanAddress=192.0.2.7 --set-file chainSpec=dev.toml
    rejects 'genesis block' --set lanAddress=192.0.2.7 --set-file "chainSpec=$chart/files/lab.toml"
    quietly "$quarry" --datadir own init-blockchain --address 1111111111111111111114oLvT2
    load net "$chart" --set lanAddress=192.0.2.7 --set-file chainSpec=own/network.toml
    holds "lanAddress opens P2P and the explorer, but not RPC" \
        '[.[] | select(.spec.type == "NodePort").spec.ports[] | [.port, .nodePort]] == [[7667, 30657], [7669, 30659]]'
    holds "the pods know those ports" 'variable("QUARRY_PUBLISHED_P2P").value == "192.0.2.7:30657",
        [pods.containers[0].env[] | select(.name == "QUARRY_PUBLISHED_EXPLORER").value] == ["192.0.2.7:30659", "192.0.2.7:30659"]'
    check "as do the notes" prints http://192.0.2.7:30659/connect notes --set lanAddress=192.0.2.7 --set-file chainSpec=own/network.toml
}

test_host_names() {
    load net "$chart" --namespace lab --set clusterDomain=k8s.example,env.QUARRY_ALLOW_HOST=own.example
    local forms='("", ".lab", ".lab.svc", ".lab.svc.k8s.example", ".lab.svc.k8s.example.")'
    holds "a node accepts the Service's names, its own and the user's" '
        [("net", "net-$(ORDINAL).net", "net-entrance") + '"$forms"', "net-$(ORDINAL)", "own.example"] as $expected
        | variable("QUARRY_ALLOW_HOST").value | split(",") | sort == ($expected | sort)'
    holds "the dashboard accepts its Service's names" '["net-dashboard" + '"$forms"'] as $expected
        | the("Deployment").spec.template.spec.containers[0].args | any(. == "--allow-host=" + ($expected | join(",")))'
}

test_entrance
test_files
test_chain_specs
test_invalid_values
test_common_values
test_installed_names
test_dependency
test_documented_dependency
test_existing_secrets
test_variables
test_host_names
say passed
