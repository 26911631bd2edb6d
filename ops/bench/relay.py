"""A server and two laptops behind NAT, in network namespaces: joining, relaying, and a stall.

One laptop asks the same questions of the same memories in two projects, in turns. In one the server
answers over a direct link, in the other the second laptop through the server. The network adds no
delay, so the difference is the relay's own cost; on a real one, the longer way adds to it.
"""

from __future__ import annotations

import os
import random
import signal
import ssl
import statistics
import time
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import trio
from rich.console import Console

from gossip.drivers.circuits import Circuits
from gossip.drivers.links import Links
from gossip.drivers.tls import PinnedCertificates
from gossip.drivers.transport import dial
from gossip.wire.hello import PROTOCOL_VERSION, RELAYS
from gossip.wire.messages import CircuitClose, CircuitCredit, CircuitData, Hello, Ping, Pong
from ops.bench.result import Result, Timing
from ops.corpus import load_default
from ops.mesh.api import BATCH
from ops.network.hosts import Host, await_links, open_network, until
from ops.network.namespaces import Unsupported
from storage.identity.keyring import KeyStore

QUESTIONS: Final = 200
PAUSE_S: Final = 0.055
"""Between questions; a member answers 10 a second."""
CIRCUITS: Final = 16
STALL_S: Final = 12
"""Just below the time after which the relay gives up on a silent member."""
FILLED_S: Final = 4
MIB: Final = 1 << 20


def run(console: Console, size: int = 1_000) -> int:
    """Run the benchmark with `size` memories on each answering node."""
    result = Result("relay")
    texts = [each.text for each in random.Random(1).sample(load_default(), size)]
    try:
        with open_network() as network:
            hub, ann, bob = network.server("hub"), network.laptop("ann"), network.laptop("bob")
            _join(hub, ann, result)
            ann.select()  # so that it has to ask
            ann.run("reload")
            bob.select()
            bob.run("join", _ticket(hub, "far"))
            ann.run("join", _ticket(hub, "far"))
            _ask(hub, ann, bob, texts, result)
            _stall(hub, ann, bob, result)
    except Unsupported as reason:
        console.print(str(reason))
        return 2
    result.show(console, "direct")
    return 0 if result.ok else 1


def _ticket(hub: Host, project: str) -> str:
    return str(hub.api.post(f"/api/projects/{project}/tickets")["ticket"])


def _add_agent(host: Host, name: str, project: str) -> None:
    """An agent without a description, which attracts no copies."""
    host.api.post("/api/agents", {"name": name, "project": project, "read_policy": "shared"})


def _join(hub: Host, ann: Host, result: Result) -> None:
    """Time the commands that a user types, on a laptop without a workspace."""
    hub.listen()
    hub.up()
    for project in ("near", "far"):
        hub.api.post("/api/projects", {"name": project})
    _add_agent(hub, "writer", "near")
    hub.api.remember("writer", "near", "We deploy on Tuesdays")
    question = "recall", "when do we deploy?", "--agent", "near", "--reach", "mesh"
    begun = time.monotonic()
    ann.run("join", hub.run("invite", "near").stdout.strip())
    ann.run("agent", "add", "near", "--project", "near", "--memory", "shared")
    until(lambda: "Tuesdays" in ann.run(*question).stdout, "the first recall")
    what = "seconds from `invite` to the first recall across both machines"
    result.check("invite_to_recall_s", what, time.monotonic() - begun, "<=", 15)


def _ask(hub: Host, ann: Host, bob: Host, texts: Sequence[str], result: Result) -> None:
    _add_agent(ann, "far", "far")
    _add_agent(bob, "writer", "far")
    for host, project in ((hub, "near"), (bob, "far")):
        for start in range(0, len(texts), BATCH):
            host.api.remember_batch("writer", project, texts[start : start + BATCH])
    await_links(hub, ann, bob)
    until(lambda: ann.member(bob)["route"] == "relayed", "a relayed link")
    answering = {"near": hub.node_id, "far": bob.node_id}

    def ask(agent: str, text: str) -> tuple[float, float] | None:
        """Seconds of the whole recall and of the member's answer; None without that answer."""
        time.sleep(PAUSE_S)
        query = " ".join(text.split()[:12])[:400]
        body = {"agent_id": agent, "query": query, "reach": "mesh", "explain": True}
        begun = time.perf_counter()
        nodes = ann.api.post("/api/memory/recall", body)["mesh"].get("nodes", ())
        seconds = time.perf_counter() - begun
        for each in nodes:
            if each["node"] == answering[agent] and each["hits"]:
                return seconds, each["durationMs"] / 1_000
        return None

    until(lambda: ask("near", texts[0]) and ask("far", texts[0]), "both digests")
    asked = texts[:QUESTIONS]
    pairs = [(ask("far", text), ask("near", text)) for text in asked]
    both = [(far, near) for far, near in pairs if far and near]
    result.check("answered", "share answered on both routes", len(both) / len(asked), ">=", 0.95)
    for at, name in enumerate(("recall", "round trip")):
        far, near = (tuple(pair[side][at] for pair in both) for side in (0, 1))
        result.compare(f"relayed {name}", 1, Timing(far, sum(far)), Timing(near, sum(near)))
        ratio = statistics.median(far) / statistics.median(near)
        what = f"median {name} through the relay, by that of a direct link"
        result.check(f"relayed_{name.replace(' ', '_')}", what, ratio, "<=", 2)


def _stall(hub: Host, ann: Host, bob: Host, result: Result) -> None:
    """Pause one laptop, and send to it in the other's name as fast as the relay accepts.

    A node would stop by itself after a few unanswered copies, which says nothing about the relay.
    """
    links, target = _links_of(ann, hub), bytes.fromhex(bob.node_id)
    ann.down()
    os.kill(bob.pid, signal.SIGSTOP)
    with ann.namespace.entered():
        sizes, pings, sent = trio.run(_flood, links, hub, target)
    result.figures["stall_accepted_mib"] = round(sent / MIB, 2)
    what = f"MiB that the relay grew with {CIRCUITS} stalled circuits"
    result.check("stall_growth_mib", what, (max(sizes) - sizes[0]) / MIB, "<=", CIRCUITS / 2)
    what = f"of these, MiB after the first {FILLED_S} s"
    result.check("stall_late_growth_mib", what, (sizes[-1] - sizes[FILLED_S]) / MIB, "<=", 1)
    what = "slowest ping of the relay meanwhile, on the sender's link"
    result.check("stall_ping_ms", what, max(pings) * 1_000, "<=", 250)


def _links_of(host: Host, peer: Host) -> Links:
    """What it takes to dial `peer` as this host's node, with no feature but relaying."""
    identity = KeyStore(host.workspace / "keys").node()
    about: dict[str, Any] = peer.api.get("/api/node")
    ids = [uuid.UUID(each["id"]).bytes for each in host.api.get("/api/projects")["projects"]]
    named = tuple((each, 0, bytes(32)) for each in ids)

    def hello(nonce: bytes, _: bytes) -> Hello:
        own, mesh = identity.node_id, about["mesh_id"]
        return Hello(PROTOCOL_VERSION, (RELAYS,), own, mesh, nonce, named, (), False)

    certificate = ssl.PEM_cert_to_DER_cert(about["certificate_pem"])
    return Links(PinnedCertificates(identity, [certificate]), hello, lambda _: ids)


async def _flood(links: Links, hub: Host, target: bytes) -> tuple[list[int], list[float], int]:
    """The relay's resident bytes and the time of a ping for each second, and the bytes it took."""
    channel = await dial(hub.address, links)
    circuits, sent = Circuits(channel), 0
    pong, pongs = trio.open_memory_channel[Pong](1)

    async def read() -> None:
        while True:
            message = await channel.receive()
            if isinstance(message, CircuitCredit | CircuitData | CircuitClose):
                circuits.take(message)
            elif isinstance(message, Pong):
                await pong.send(message)

    async def write() -> None:
        nonlocal sent
        circuit, chunk = circuits.connect(target), os.urandom(16_384)
        while True:
            await circuit.send_all(chunk)
            sent += len(chunk)

    sizes, pings = [_resident(hub.pid)], []
    async with trio.open_nursery() as nursery:
        for task in (read, circuits.run, *[write] * CIRCUITS):
            nursery.start_soon(task)
        for second in range(STALL_S):
            await trio.sleep(1)
            begun = trio.current_time()
            await channel.send(Ping(second))
            await pongs.receive()
            pings.append(trio.current_time() - begun)
            sizes.append(_resident(hub.pid))
        nursery.cancel_scope.cancel()
    await channel.aclose()
    return sizes, pings, sent


def _resident(pid: int) -> int:
    pages = Path(f"/proc/{pid}/statm").read_text(encoding="ascii").split()[1]
    return int(pages) * os.sysconf("SC_PAGE_SIZE")
