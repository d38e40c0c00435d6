//! Detects a Compose replica or a Kubernetes pod, and the modes that the kubelet imposes on volumes.
//!
//! Quarry normally requires that only its owner can read a secret file. In a pod, the kubelet
//! (Kubernetes' node agent) sets wider permissions on volumes, and there are no other users to hide
//! the file from. The checks below recognize those permissions, so that callers can accept them.
//! They never match outside a pod, where the same modes would expose the file to other people.

use std::env;
use std::fs::{self, File, Metadata};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{StatVfsMountFlags, fstatvfs};

/// The bit that makes new files inherit their directory's group.
const SETGID: u32 = 0o2000;

/// Returns whether this process runs in a pod. The kubelet sets the variable in every container,
/// even with `enableServiceLinks: false`.
pub fn is_pod() -> bool {
    env::var_os("KUBERNETES_SERVICE_HOST").is_some_and(|host| !host.is_empty())
}

/// Returns the address on which a server listens if it is given `ip`. A Helm chart cannot know the
/// IP family of its cluster, so in an IPv6 cluster, 0.0.0.0 becomes `::`, which serves both
/// families.
pub fn listen_ip(ip: IpAddr) -> IpAddr {
    if ip == Ipv4Addr::UNSPECIFIED && is_ipv6_cluster() { Ipv6Addr::UNSPECIFIED.into() } else { ip }
}

fn is_ipv6_cluster() -> bool {
    env::var("KUBERNETES_SERVICE_HOST").is_ok_and(|host| host.parse::<Ipv6Addr>().is_ok())
}

/// Returns whether this process is one of several copies of a Docker Compose service, as indicated
/// by `QUARRY_REPLICA`. Such a node connects to the other nodes on its LAN.
pub fn is_replica() -> bool {
    env::var_os("QUARRY_REPLICA").is_some_and(|number| !number.is_empty())
}

/// Returns whether `file` is on a read-only mount of a pod, as a Secret is. Such a file belongs to
/// root, so the pod can read it only through the bits for the group or for others.
pub fn is_read_only_mount(file: &File) -> bool {
    is_pod() && fstatvfs(file).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::RDONLY))
}

/// Returns whether `dir` is in a volume under `fsGroup`. Whenever a pod starts, the kubelet gives
/// that group access to everything in the volume, and marks the directories setgid.
pub fn is_fs_group_dir(dir: &Metadata) -> bool {
    is_pod() && dir.mode() & SETGID != 0
}

/// Returns whether the group of `file`, which is in `dir`, is the pod's `fsGroup`.
pub fn has_fs_group(file: &Metadata, dir: &Path) -> bool {
    fs::metadata(dir).is_ok_and(|dir| is_fs_group_dir(&dir) && dir.gid() == file.gid())
}
