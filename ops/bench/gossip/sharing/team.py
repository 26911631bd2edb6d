"""The nodes of one checkout, joined in one project, with the settings of `mnemesh init`.

With a delay, each node advertises its proxy's address and is admitted under it. The port that it
listens on appears only in its own configuration.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import yaml

from gossip.settings import GossipSettings
from ops.bench.bench_node import start
from ops.bench.gossip.sharing.link_proxy import HOST, LinkProxy, Links, link_proxy
from ops.bench.gossip.sharing.member import Member, Memories, cpu_of, open_member
from ops.mesh import evidence
from ops.mesh.mesh_run import PAUSE_S, PROJECT, NotInTime, mesh_of
from ops.mesh.nodes import Node, NodeFailed, free_port
from ops.mesh.setup import create_project, join

PROFILES: Final = "SELECT count(*) FROM profiles WHERE node_id <> $1"
WAIT_S: Final = 600.0
QUIET_WINDOW_S: Final = 1.5
QUIET_CPU_S_PER_NODE: Final = 0.04
"""Above what an idle node uses in one window."""
QUIET_SLACK_S: Final = 0.06
"""Allows for a periodic task, and for CPU time being counted in ticks of 10 ms."""


@dataclass(slots=True)
class Team:
    """A mesh, and what its members should hold. Closing `stack` stops it."""

    stack: AsyncExitStack
    folder: Path
    checkout: Path
    delay_ms: int
    capacity: int  # each member must keep at least this many copies
    over_http: bool = False
    nodes: list[Node] = field(default_factory=list)
    members: list[Member] = field(default_factory=list)
    proxies: list[LinkProxy] = field(default_factory=list)
    shared: Memories = field(default_factory=dict)
    private: Memories = field(default_factory=dict)  # of the first member
    forgotten: list[str] = field(default_factory=list)

    async def start(self, size: int) -> None:
        """Start this many nodes, and wait until they are linked."""
        self.folder.mkdir()
        nodes = [self._create_node() for _ in range(size)]
        start(nodes)
        create_project(nodes, PROJECT)
        for node in nodes:
            await self.add_member(node)
        await self.wait_for_links()

    def admit_node(self) -> Node:
        """A new, stopped node, which enters the mesh when it starts."""
        node = self._create_node()
        node.start()
        certificate = node.api.get("/api/node")["certificate_pem"]
        request = {"certificate_pem": certificate, "address": node.address}
        admission = self.nodes[0].api.post(f"/api/projects/{PROJECT}/admit", request)
        if join(node, admission["invitation"]):
            raise NodeFailed(f"node {node.name} joined before its catching up could be timed")
        node.stop()
        return node

    async def add_member(self, node: Node) -> Member:
        """Let the agent of a running node share with the project, and connect to it."""
        node.api.post(f"/api/projects/{PROJECT}/share")
        member = await self.stack.enter_async_context(open_member(node, self.over_http))
        self.members.append(member)
        return member

    async def wait_for_links(self) -> None:
        """Wait until each node knows what all others want, and may send to them."""
        deadline = time.monotonic() + WAIT_S
        for node, member in zip(self.nodes, self.members, strict=True):
            while not await self._is_linked(node, member):
                if time.monotonic() > deadline:
                    raise NotInTime(f"not within {WAIT_S:.0f} s: the links of node {node.name}")
                await asyncio.sleep(PAUSE_S)

    async def wait_for(self, ids: Sequence[str], *, present: bool = True) -> None:
        """Wait until every member has all these memories, or none of them."""
        for member in self.members:
            await member.database.wait_for(ids, present=present)

    async def settle(self) -> None:
        """Wait until the members have finished their background work. Raises NotInTime."""
        quiet_s = QUIET_SLACK_S + QUIET_CPU_S_PER_NODE * len(self.members)
        deadline = time.monotonic() + WAIT_S
        while time.monotonic() < deadline:
            before = cpu_of(self.members)
            await asyncio.sleep(QUIET_WINDOW_S)
            used = cpu_of(self.members) - before
            if used.total_s < quiet_s:
                return
        raise NotInTime(f"the nodes were still busy after {WAIT_S:.0f} s")

    def links(self) -> Links:
        """The open links of a mesh with a delay."""
        pairs = zip(self.proxies, self.members, strict=True)
        counts = [proxy.links_of(member.pid) for proxy, member in pairs]
        return Links(
            delayed=sum(each.delayed for each in counts),
            direct=sum(each.direct for each in counts),
        )

    async def count_missing(self) -> int:
        """Read everything back on every member, and count what is absent or has another text."""
        missing = 0
        for member in self.members:
            expected = self.shared | self.private if member is self.members[0] else self.shared
            found = await member.read(list(expected))
            missing += len(expected.items() - found.items())
        return missing

    async def count_stray(self) -> int:
        """Count forgotten memories that can still be read, and copies of private ones."""
        stray = 0
        private_ids = set(map(evidence.raw, self.private))
        for node, member in zip(self.nodes, self.members, strict=True):
            stray += len(await member.read(self.forgotten))
            copies = await asyncio.to_thread(evidence.held, node)
            stray += len(copies & private_ids)
        return stray

    def _create_node(self) -> Node:
        name = f"N{len(self.nodes):03}"  # padded, since `processes_below` would find N10 in N1
        listening_port = free_port()
        node = Node(
            name,
            workspace=self.folder / name,
            log=self.folder / f"{name}.log",
            gossip_port=self._port_for_peers(listening_port),
            config={},
            root=self.checkout,
        )
        created = node.command("init", "--port", "0")
        if created.returncode:
            raise NodeFailed(f"node {name} has no workspace: {created.stderr.strip()}")
        node.config = yaml.safe_load((node.workspace / "agent.yaml").read_text("utf-8"))
        gossip = node.config.setdefault("gossip", {})
        gossip["listen"] = f"{HOST}:{listening_port}"
        gossip["advertise"] = node.address
        gossip["keep_all"] = max(GossipSettings().keep_all, self.capacity)
        node.write_config()
        self.stack.callback(node.stop)
        self.nodes.append(node)
        return node

    def _port_for_peers(self, listening_port: int) -> int:
        if not self.delay_ms:
            return listening_port
        proxy = self.stack.enter_context(link_proxy(listening_port, self.delay_ms / 1000))
        self.proxies.append(proxy)
        return proxy.port

    async def _is_linked(self, node: Node, member: Member) -> bool:
        profiles = await member.database.connection.fetchval(PROFILES, bytes.fromhex(node.node_id))
        if profiles < len(self.nodes) - 1 or mesh_of(node)["quarantined"]:
            return False
        peers = node.api.get("/api/members")["members"]
        is_sparse = len(peers) > GossipSettings().membership.links
        # A first link may run through another member until the back-off of its dial has ended.
        return is_sparse or all(each["route"] == "direct" for each in peers)
