"""Hosts in network namespaces on one bridge. They end with the process, and need `unshare -rn`."""

import ctypes
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

CLONE_NEWNET = 0x40000000
CURRENT = "/proc/thread-self/ns/net"


def call(function: str, *arguments: int) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), function)(*arguments) != 0:
        raise OSError(f"{function} failed: {os.strerror(ctypes.get_errno())}")


@contextmanager
def returning() -> Iterator[None]:
    with open(CURRENT) as before:
        try:
            yield
        finally:
            call("setns", before.fileno(), CLONE_NEWNET)


class Host:
    def __init__(self, address: str) -> None:
        self.address = address
        with returning():
            call("unshare", CLONE_NEWNET)
            self.namespace = os.open(CURRENT, os.O_RDONLY)

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Puts the new sockets and processes of this thread on the host."""
        with returning():
            call("setns", self.namespace, CLONE_NEWNET)
            yield

    def ip(self, *commands: str) -> None:
        with self.entered():
            subprocess.run(["ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Lan:
    def __init__(self) -> None:
        self.hosts = [Host("")]
        self.hosts[0].ip("link add switch type bridge mcast_snooping 0", "link set switch up")

    def add(self) -> Host:
        number = len(self.hosts)
        host = Host(f"10.77.{number // 256}.{number % 256}")
        self.hosts.append(host)
        namespace = f"/proc/{os.getpid()}/fd/{host.namespace}"
        self.hosts[0].ip(
            f"link add port{number} type veth peer name eth0 netns {namespace}",
            f"link set port{number} master switch up",
        )
        host.ip(
            "link set lo up",
            f"addr add {host.address}/16 dev eth0",
            "link set eth0 up",
            "route add default dev eth0",
        )
        return host

    def close(self) -> None:
        for host in self.hosts:
            os.close(host.namespace)
