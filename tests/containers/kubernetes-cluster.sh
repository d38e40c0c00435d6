#!/usr/bin/env bash
# Runs a command beside a one-machine Kubernetes cluster, and removes the cluster when it ends:
#
#     kubernetes-cluster.sh IMAGE COMMAND…
#
# The cluster has etcd, the API server, the controller manager, the scheduler, a kubelet with
# containerd and the CNI bridge plugin, CoreDNS, and $VOLUMES (12) local volumes. It has no
# kube-proxy, so only headless Services carry traffic. IMAGE is copied from Docker, and must contain
# /bin/sleep. COMMAND finds kubectl and helm on its PATH, and $KUBECONFIG set.
#
# Everything runs in new network, mount, PID, IPC, UTS and cgroup namespaces, with no route out.
# Needs root and `deploy/setup kubernetes`. Exits with 77 where it cannot run.
set -euo pipefail

PATH=${XDG_CACHE_HOME:-$HOME/.cache}/quarry/tools/kubernetes/bin:$PATH
CNI_PLUGINS=/usr/lib/cni
# The address of the control plane, the kubelet and the name server, on the pods' bridge.
HOST_IP=10.244.0.1
PAUSE_IMAGE=quarry-test-pause:$$

say() { echo "cluster: $*"; }

skip() {
    echo "SKIPPED: kubernetes: $1" >&2
    exit 77
}

is_cgroup_v2() { [ -e /sys/fs/cgroup/cgroup.controllers ]; }

# --- Outside the namespaces.

# Prints the directory of the cluster's cgroup in each hierarchy.
cluster_cgroups() {
    local name=quarry-test-$$ controllers path
    if is_cgroup_v2; then
        # A cgroup that has processes, as this script's does, cannot delegate its controllers.
        echo "/sys/fs/cgroup/$name"
        return
    fi
    while IFS=: read -r _ controllers path; do
        controllers=${controllers#name=}
        path=/sys/fs/cgroup/${controllers:-unified}${path%/}
        [ ! -d "$path" ] || echo "$path/$name"
    done < /proc/self/cgroup
}

create_cgroups() {
    local cgroup file
    for cgroup in "${cgroups[@]}"; do
        mkdir "$cgroup"
        if ! is_cgroup_v2 && [ -e "$cgroup/cpuset.cpus" ]; then
            for file in cpuset.cpus cpuset.mems; do
                cat "$cgroup/../$file" > "$cgroup/$file"
            done
        fi
    done
}

remove_cgroups() {
    local cgroup status=0
    for cgroup in "${cgroups[@]}"; do
        [ ! -d "$cgroup" ] || find "$cgroup" -depth -type d -exec rmdir {} + || status=1
    done
    return $status
}

clean_up() {
    local status=$? tries
    set +e
    # `unshare` passes this on to the first process of the PID namespace, which takes all others
    # with it. The mounts and the network end with the last process.
    [ -z "$cluster" ] || kill -KILL "$cluster"
    wait 2> /dev/null
    for ((tries = 0; tries < 60; tries++)); do
        ! remove_cgroups 2> /dev/null || break
        sleep 0.5
    done
    remove_cgroups || status=1
    docker image rm "$PAUSE_IMAGE" > /dev/null 2>&1
    rm -rf --one-file-system "$work"
    exit "$status"
}

# The pause container only holds a pod's namespaces open, which `sleep` does as well.
export_images() {
    local container
    container=$(docker create --entrypoint /bin/sleep "$1" infinity)
    docker commit "$container" "$PAUSE_IMAGE" > /dev/null
    docker rm --volumes "$container" > /dev/null
    docker save --output "$work/images.tar" "$1" "$PAUSE_IMAGE"
}

outside() {
    local program status=0
    [ "$(id -u)" = 0 ] || skip "only root can run a kubelet"
    for program in etcd kube-apiserver kube-controller-manager kube-scheduler kubelet kubectl helm \
        coredns containerd ctr runc openssl ip unshare "$CNI_PLUGINS/bridge"; do
        command -v "$program" > /dev/null || skip "$program is missing: run deploy/setup kubernetes"
    done
    unshare --net --mount --pid --cgroup --fork true || skip "namespaces cannot be created here"

    work=$(mktemp -d)
    cluster=
    mapfile -t cgroups < <(cluster_cgroups)
    trap clean_up EXIT
    trap 'exit 1' INT TERM HUP
    export_images "$1"
    shift
    create_cgroups
    printf '%s\n' "${cgroups[@]}" > "$work/cgroups"
    unshare --net --mount --pid --ipc --uts --kill-child --mount-proc \
        bash "$0" --enter "$work" "$PAUSE_IMAGE" "$@" &
    cluster=$!
    wait "$cluster" || status=$?
    cluster=
    exit $status
}

# --- Inside the namespaces.

# Replaces what the kubelet and containerd would otherwise change on the host.
isolate_from_host() {
    local directory setting file hierarchies link target type options
    hierarchies=$(findmnt --raw --noheadings --types cgroup,cgroup2 --output TARGET,FSTYPE,FS-OPTIONS)
    mkdir "$work/links"
    find /sys/fs/cgroup -maxdepth 1 -type l -exec cp --no-dereference {} "$work/links" \;
    umount --recursive /sys/fs/cgroup
    mount -t sysfs sysfs /sys
    # Mounted again, each hierarchy starts at the cluster's own cgroup.
    [[ $hierarchies == '/sys/fs/cgroup '* ]] || mount -t tmpfs tmpfs /sys/fs/cgroup
    while read -r target type options; do
        [[ $target == /sys/fs/cgroup* ]] || continue
        mkdir -p "$target"
        options=$(tr , '\n' <<< "$options" | grep -v '^release_agent=' | paste -s -d ,)
        mount -t "$type" -o "$options" "$type" "$target"
    done <<< "$hierarchies"
    for link in "$work"/links/*; do
        [ ! -L "$link" ] || cp --no-dereference "$link" /sys/fs/cgroup
    done
    if is_cgroup_v2; then
        mkdir /sys/fs/cgroup/init
        echo $$ > /sys/fs/cgroup/init/cgroup.procs
    fi

    mount -t tmpfs tmpfs /run
    for directory in /var/lib /var/log; do
        mkdir -p "$work$directory"
        mount --bind "$work$directory" "$directory"
    done
    # The kubelet sets these for the whole kernel, unless it reads the values that it wants.
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        file=$(mktemp --tmpdir="$work")
        echo "${setting#*=}" > "$file"
        [ ! -e "/proc/sys/${setting%=*}" ] || mount --bind "$file" "/proc/sys/${setting%=*}"
    done
    mount --make-rshared /

    hostname machine
    ip link set lo up
    # Without an address of its own, a bridge takes that of a pod and changes it when the pod ends.
    ip link add cni0 address 02:00:00:00:00:01 type bridge
    ip address add $HOST_IP/16 dev cni0
    ip link set cni0 up
}

write_configuration() {
    local token
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" > tokens.csv
    openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=cluster \
        -addext "subjectAltName=IP:$HOST_IP" -keyout tls.key -out tls.crt 2> /dev/null
    install -m 0600 /dev/stdin "$KUBECONFIG" << END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://$HOST_IP:6443", certificate-authority: "$work/tls.crt"}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
END
    cat > containerd.toml << END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/$PAUSE_IMAGE"
# Lowering the score needs CAP_SYS_RESOURCE, which root lacks on some virtual machines.
restrict_oom_score_adj = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "$CNI_PLUGINS"
conf_dir = "$work/cni"
END
    mkdir cni
    cat > cni/pods.conflist << END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0",
  "ipam": {"type": "host-local", "subnet": "10.244.0.0/16", "gateway": "$HOST_IP"}}]}
END
    cat > kubelet.yaml << END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$HOST_IP]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: $work/volume-plugins
makeIPTablesUtilChains: false
oomScoreAdj: 0
failSwapOn: false
failCgroupV1: false
# The image cannot be pulled again, and a full disk is no reason to evict a test's pods.
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
END
    cat > Corefile << END
cluster.local {
    bind $HOST_IP
    errors
    kubernetes {
        kubeconfig $KUBECONFIG test
    }
}
. {
    bind $HOST_IP
    template ANY ANY {
        rcode NXDOMAIN
    }
}
END
}

# daemon PROGRAM ARGUMENT…
daemon() { "$@" > "$work/$1.log" 2>&1 & }

# wait_for WHAT COMMAND…
wait_for() {
    local what=$1 start=$SECONDS
    shift
    until "$@" > "$work/waiting.log" 2>&1; do
        if ((SECONDS - start >= 300)); then
            tail -n 15 "$work"/*.log
            say "FAILED: not within 300 s: $what"
            exit 1
        fi
        sleep 1
    done
}

start_daemons() {
    daemon etcd --data-dir etcd --unsafe-no-fsync
    daemon containerd --config containerd.toml
    daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $HOST_IP \
        --tls-cert-file tls.crt --tls-private-key-file tls.key --token-auth-file tokens.csv \
        --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/16 \
        --service-account-issuer https://kubernetes.default.svc --service-account-key-file tls.key \
        --service-account-signing-key-file tls.key --kubelet-preferred-address-types InternalIP
    wait_for "containerd has the images" ctr --namespace k8s.io images import images.tar
    wait_for "the API server is ready" kubectl get --raw /readyz
    daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
        --service-account-private-key-file tls.key --root-ca-file tls.crt \
        --flex-volume-plugin-dir volume-plugins --node-monitor-grace-period 10m
    daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
    daemon kubelet --kubeconfig "$KUBECONFIG" --config kubelet.yaml --node-ip $HOST_IP
    daemon coredns -conf Corefile
    wait_for "the kubelet is ready" kubectl wait --for condition=Ready node/machine --timeout 10s
    wait_for "the controllers run" kubectl get serviceaccount default
}

# The kubelet applies a pod's fsGroup to `local` volumes, as it does to a cloud's disks. It would
# not apply it to `hostPath` volumes.
create_volumes() {
    local i
    for ((i = 0; i < ${VOLUMES:-12}; i++)); do
        mkdir -p "volumes/$i"
        cat << END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$i}
spec:
  capacity: {storage: 100Gi}
  accessModes: [ReadWriteOnce]
  local: {path: "$work/volumes/$i"}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [machine]}]
END
    done | kubectl create --filename - > /dev/null
}

# A new cgroup namespace starts at the cgroup that its process is in.
enter() {
    local cgroup
    while read -r cgroup; do
        echo $$ > "$cgroup/cgroup.procs"
    done < "$1/cgroups"
    exec unshare --cgroup bash "$0" --inside "$@"
}

inside() {
    work=$1 PAUSE_IMAGE=$2
    shift 2
    # Nothing is read from or cached in the user's home, and no proxy can be reached.
    export KUBECONFIG=$work/kubeconfig HOME=$work
    unset XDG_CACHE_HOME XDG_CONFIG_HOME XDG_DATA_HOME {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    pushd "$work" > /dev/null
    isolate_from_host
    write_configuration
    start_daemons
    create_volumes
    popd > /dev/null
    say "$(kubelet --version) is up ($SECONDS s)"
    # Not `exec`: the first process of a PID namespace must reap orphans.
    "$@"
    exit
}

if [ $$ = 1 ] && [ "${1:-}" = --enter ]; then
    enter "${@:2}"
elif [ $$ = 1 ] && [ "${1:-}" = --inside ]; then
    inside "${@:2}"
elif [ $# -ge 2 ] && [[ $1 != -* ]]; then
    outside "$@"
else
    echo "usage: $0 IMAGE COMMAND…" >&2
    exit 2
fi
