"""The addresses at which peers can dial this node."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from ipaddress import ip_address
from typing import Final

import psutil

from gossip.cores.roster import MAX_ADDRESSES
from gossip.settings import GossipSettings, parse_address

WILDCARDS: Final = {"0.0.0.0": socket.AF_INET, "::": socket.AF_INET6}
BRIDGES: Final = ("docker", "br-", "virbr", "podman", "cni")
"""Interfaces that other machines can rarely reach; their addresses come last."""


def own_addresses(settings: GossipSettings, bound: Sequence[str]) -> tuple[str, ...]:
    """`gossip.advertise`, else the listening addresses; a wildcard stands for each interface."""
    if settings.advertise is not None:
        return (settings.advertise,)
    found: list[str] = []
    for address in bound or filter(None, [settings.listen]):
        host, port = parse_address(address)
        hosts = _interface_hosts(WILDCARDS[host]) if host in WILDCARDS else [host]
        found += [f"[{each}]:{port}" if ":" in each else f"{each}:{port}" for each in hosts]
    return tuple(dict.fromkeys(found))[:MAX_ADDRESSES]


def _interface_hosts(family: socket.AddressFamily) -> list[str]:
    """The IP addresses of the interfaces that are up; loopback only if there is no other."""
    states = psutil.net_if_stats()
    interfaces = psutil.net_if_addrs()
    found = [
        ip_address(each.address)
        for name in sorted(interfaces, key=lambda name: name.startswith(BRIDGES))
        for each in interfaces[name]
        if each.family == family and (name not in states or states[name].isup)
    ]
    outer = [each for each in found if not each.is_loopback and not each.is_link_local]
    return [str(each) for each in outer or [each for each in found if each.is_loopback]]
