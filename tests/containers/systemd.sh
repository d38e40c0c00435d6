#!/usr/bin/env bash
# Runs the unit of the Debian package under systemd, as docs/operations.md describes it: with a backup,
# an upgrade and a removal. tests/containers.rs runs this after `make dist`:
#
#     systemd.sh RELEASE_DIR
#
# The container has no network. Its image is built once, with debootstrap.
set -euo pipefail

dist=$(cd "$(dirname "$1")/dist" && pwd)
image=quarry-test-systemd

skip() {
    echo "SKIPPED: systemd unit: $1" >&2
    exit 77
}

docker info > /dev/null 2>&1 || skip "Docker is not available"
package=$dist/$(grep -o 'quarry-node_.*\.deb' "$dist/SHA256SUMS") || skip "there is no Debian package"
if ! docker image inspect $image > /dev/null 2>&1; then
    { [ "$(id -u)" = 0 ] && command -v debootstrap > /dev/null; } || skip "it needs root and debootstrap"
    "$(dirname "$0")/stand-ins.sh" --systemd
fi

# systemd needs mounts for the unit's sandbox, and write access to the container's own cgroup. With
# --privileged, it would also reach the host's devices and kernel settings.
container=$(docker run --detach --tty --network none --cgroupns private --cap-add SYS_ADMIN \
    --security-opt apparmor=unconfined --env container=docker --tmpfs /run --volume "$package:/quarry.deb:ro" \
    $image sh -c 'umount --recursive /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup && exec /lib/systemd/systemd')
trap 'docker rm --force "$container" > /dev/null' EXIT

docker exec --interactive "$container" timeout 300 bash -euxo pipefail << 'END' || { docker logs "$container" && exit 1; }
trap 'journalctl --no-pager --lines 30 --unit quarry' ERR
q() { runuser -u quarry -- quarry --datadir /var/lib/quarry "$@"; }
property() { systemctl show --value --property "$1" quarry; }
until systemctl is-active --quiet multi-user.target; do sleep 0.2; done

dpkg --install /quarry.deb
test "$(property ActiveState) $(property UnitFileState)" = "inactive disabled"
systemd-sysusers
systemctl enable --now quarry
q rpc --wait waitforblockheight 1
block=$(q rpc getblockhash 1)
address=$(q list-addresses)

# Root can use the node, and leaves nothing behind.
quarry --datadir /var/lib/quarry get-balance
(! quarry --datadir /var/lib/quarry create-wallet 2>&1) | grep 'sudo -u'
test -z "$(find /var/lib/quarry ! -user quarry)"

install -d -m 700 -o quarry /backup
q rpc backupwallet /backup/wallet.json
q rpc backupwallet /tmp/wallet.json
# The sandbox is in force.
install -d -o quarry /etc/backup
(! q rpc backupwallet /etc/backup/wallet.json 2>&1) | grep 'Read-only file system'

dpkg-deb --raw-extract /quarry.deb /next
sed -i '/^Version:/s/$/+1/' /next/DEBIAN/control
dpkg-deb -Znone --build /next /next.deb
old=$(property MainPID)
dpkg --install /next.deb
test ! -e "/proc/$old"
test "$(q rpc --wait getblockhash 1)" = "$block"
runuser -u quarry -- test "/proc/$(property MainPID)/exe" -ef /usr/bin/quarry
for directory in backup tmp; do
    q rpc restorewallet $directory /$directory/wallet.json
    q --wallet $directory list-addresses | grep -x "$address"
done

# An upgrade does not start a service that the operator has stopped.
systemctl stop quarry
dpkg --install /next.deb
test "$(property ActiveState) $(property Result)" = "inactive success"

systemctl start quarry
q rpc --wait uptime
old=$(property MainPID)
dpkg --remove quarry-node
test ! -e "/proc/$old"
test ! -e /var/lib/quarry/dev/node.json
test "$(property LoadState)" = not-found
dpkg --purge quarry-node
test -z "$(find /etc/systemd -name quarry.service)"
test -s /var/lib/quarry/wallet.json
END
echo "systemd: passed"
