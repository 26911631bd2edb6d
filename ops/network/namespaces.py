"""Network namespaces, joined by a bridge and by routers with NAT.

The namespaces have no names and no interface in the machine's own network. Each lives as long as
this process or a process in it, so a run that is killed leaves nothing to clean up. Needs Linux,
root, iproute2 and nftables. `python -m ops.network.namespaces` says whether all of that is there.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

CURRENT: Final = "/proc/thread-self/ns/net"
NAT: Final = """
table ip nat {
    chain postrouting { type nat hook postrouting priority srcnat; oif wan masquerade random; }
}
table inet firewall {
    chain input { type filter hook input priority filter; iif wan drop; }
    chain forward { type filter hook forward priority filter; iif wan ct state new drop; }
}
"""
"""A strict home router: a random port per connection, and no answer to unsolicited packets."""


class Unsupported(Exception):
    """This machine cannot build the network; the text says why."""


class Namespace:
    """A new network namespace with its loopback interface up."""

    def __init__(self) -> None:
        with _returning():
            os.unshare(os.CLONE_NEWNET)
            self._descriptor = os.open(CURRENT, os.O_RDONLY)
        self.ip("link set lo up")

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Sockets and processes that this thread creates in the block belong to the namespace."""
        with _returning():
            os.setns(self._descriptor, os.CLONE_NEWNET)
            yield

    def ip(self, *commands: str) -> None:
        """Run commands of iproute2."""
        self._run(["ip", "-batch", "-"], "\n".join(commands))

    def nft(self, rules: str) -> None:
        """Load rules of nftables."""
        self._run(["nft", "-f", "-"], rules)

    def connect(self, name: str, other: Namespace, other_name: str) -> None:
        """Lay a cable between a new interface here and one in another namespace."""
        there = f"/proc/{os.getpid()}/fd/{other._descriptor}"
        self.ip(
            f"link add {name} type veth peer name {other_name} netns {there}", f"link set {name} up"
        )
        other.ip(f"link set {other_name} up")

    def route_with_nat(self) -> None:
        """Forward packets, and translate the addresses of those that leave through `wan`."""
        with self.entered(), open("/proc/sys/net/ipv4/ip_forward", "w", encoding="ascii") as switch:  # noqa: PTH123
            switch.write("1")
        self.nft(NAT)

    def close(self) -> None:
        os.close(self._descriptor)

    def _run(self, command: list[str], text: str) -> None:
        with self.entered():
            done = subprocess.run(command, input=text, text=True, capture_output=True, check=False)
        if done.returncode:
            raise OSError(f"{command[0]} failed: {done.stderr.strip()}")


def check_support() -> None:
    """Build a router once. Raises Unsupported."""
    if not sys.platform.startswith("linux"):
        raise Unsupported("network namespaces need Linux")
    for program, package in (("ip", "iproute2"), ("nft", "nftables")):
        if shutil.which(program) is None:
            raise Unsupported(f"`{program}` is missing: install the package {package}")
    try:
        router, other = Namespace(), Namespace()
        router.connect("wan", other, "eth0")
        other.ip("link add internet type bridge")
        router.route_with_nat()
    except OSError as error:
        raise Unsupported(
            f"this machine cannot create network namespaces with NAT ({error}); run as root, "
            "and start a container with --privileged"
        ) from error
    router.close()
    other.close()


@contextmanager
def _returning() -> Iterator[None]:
    """Put this thread back into its namespace after the block."""
    home = os.open(CURRENT, os.O_RDONLY)
    try:
        yield
    finally:
        try:
            if os.fstat(home).st_ino != os.stat(CURRENT).st_ino:  # noqa: PTH116
                os.setns(home, os.CLONE_NEWNET)
        finally:
            os.close(home)


if __name__ == "__main__":
    try:
        check_support()
    except Unsupported as reason:
        sys.exit(str(reason))
