"""Checks of the database, and of connections to the peers that are listed in it."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Final

import msgspec
import trio

from gossip.cores.roster import Roster
from gossip.drivers.links.tls import client_context
from gossip.drivers.members.roster_exchange import load_records
from gossip.settings import parse_address
from node.admin.doctor.local_checks import CheckResult
from node.admin.lost_database import FIND_DATABASE, lost_database
from node.config.load import Config
from node.embed.choose import for_stored
from node.embed.embedder import Embedder
from node.monitoring.server_problems import setup_problems
from node.process.workspace import Workspace
from node.telemetry.log_lines import reason
from storage.errors import MnemeshError, system_reason
from storage.identity.access_list import AccessList, NodeEntry
from storage.identity.keyring import NodeIdentity
from storage.postgres import processor
from storage.postgres.asyncio_thread import open_asyncio_thread
from storage.postgres.connector import Target
from storage.postgres.data_folder import DATABASE, ROLE
from storage.postgres.embedded import PORT, open_embedded, running_socket_dir
from storage.postgres.pool import Database, open_database
from storage.rows.local import node_state
from storage.rows.memory import memories
from storage.rows.mesh.registry import LiveAccess
from storage.settings import DatabaseSettings

MAX_CLOCK_DIFFERENCE_S: Final = 2.0
"""Clock skew between this machine and the database above which a warning is given."""
CONNECT_S: Final = 5.0
MAX_PEERS: Final = 64
"""Maximum peers to check."""


async def check_database(
    workspace: Workspace,
    config: Config,
    model: Embedder | None,
    identity: NodeIdentity | None,
    *,
    running: bool,
) -> list[CheckResult]:
    """Check the server, the embedding model of stored vectors and, given `identity`, the peers.

    Without a running node the embedded server runs for the checks.
    """
    if config.database.dsn is None:
        try:
            processor.check_processor()
        except processor.UnsupportedProcessor as error:
            return [CheckResult("database", "fault", error.problem, processor.REMEDY)]
        if problem := lost_database(workspace):
            return [CheckResult("database", "fault", problem, FIND_DATABASE)]
        if not (workspace.pg / "PG_VERSION").exists():
            return [CheckResult("database", "ok", "not created yet; the first start creates it")]
    results: list[CheckResult] = []
    try:
        async with _open_database(workspace, config, running=running) as db:
            results += await _check_server(db, embedded=config.database.dsn is None)
            if not running:  # a running node reports them itself
                for each in await setup_problems(db, config.database.dsn):
                    results.append(CheckResult(each.code, "warning", each.text, each.todo))
            results.append(await _check_vectors(db, model))
            if identity is not None:
                results += await _check_peers(db, identity)
    except* (MnemeshError, OSError) as group:
        remedy = f"see {workspace.logs / 'postgresql.log'}"
        if config.database.dsn is not None:
            remedy = "check database.dsn in agent.yaml and the server it points to"
        results.append(CheckResult("database", "fault", reason(group), remedy))
    return results


@asynccontextmanager
async def _open_database(
    workspace: Workspace, config: Config, *, running: bool
) -> AsyncIterator[Database]:
    settings = DatabaseSettings(pool_min=1, pool_max=1)
    async with open_asyncio_thread() as asyncio_thread:
        if config.database.dsn is None and not running:
            log_file = workspace.logs / "postgresql.log"
            async with (
                open_embedded(workspace.pg, log_file) as server,
                open_database(asyncio_thread, server.connect_kwargs, settings) as db,
            ):
                yield db
            return
        socket = str(running_socket_dir(workspace.pg))
        embedded = {"host": socket, "port": PORT, "user": ROLE, "database": DATABASE}
        target: Target = config.database.dsn or embedded
        async with open_database(asyncio_thread, target, settings) as db:
            yield db


async def _check_server(db: Database, *, embedded: bool) -> list[CheckResult]:
    server = await db.read(node_state.server_state)
    kind = "the embedded server" if embedded else "the server"
    results = [CheckResult("database", "ok", f"{kind} is PostgreSQL {server.version}")]
    if server.standby:
        text = f"{kind} is a read-only standby"
        results = [CheckResult("database", "fault", text, "point database.dsn at the primary")]
    if server.encoding != "UTF8":
        text = f"the database has the encoding {server.encoding}, so the node refuses to start"
        remedy = "move to a UTF8 database with `mnemesh backup` and `mnemesh restore`"
        results.append(CheckResult("encoding", "fault", text, remedy))
    if not server.fsync:
        text = f"{kind} runs with fsync off and can lose memories if the machine crashes"
        results.append(CheckResult("fsync", "fault", text, "set fsync = on in postgresql.conf"))
    skew_s = abs(server.ahead_s)
    if skew_s > MAX_CLOCK_DIFFERENCE_S:
        text = f"this machine's clock and the database's clock are {skew_s:.0f} s apart"
        results.append(
            CheckResult(
                "clock", "warning", text, "synchronise both clocks with NTP; see `timedatectl`"
            )
        )
    else:
        results.append(CheckResult("clock", "ok", "in sync with the database"))
    return results


async def _check_vectors(db: Database, model: Embedder | None) -> CheckResult:
    stored = await db.read(memories.stored_model)
    if stored is None or model is None or stored == model.model_id:
        return CheckResult("vectors", "ok", "they match the configured model")
    if for_stored(model, stored) is not model:
        text = (
            "they were created by an earlier version that did not record the model's configuration "
            "or weights hash"
        )
        return CheckResult("vectors", "warning", text, "stop the node and run `mnemesh reembed`")
    text = f"the memories were embedded with {stored}, but agent.yaml specifies {model.model_id}"
    remedy = "restore the old model in the `embedding` section, or run `mnemesh reembed`"
    return CheckResult("vectors", "fault", text, remedy)


async def _check_peers(db: Database, identity: NodeIdentity) -> list[CheckResult]:
    """Connect over TLS to each member with an address, at most MAX_PEERS."""
    access = await LiveAccess(AccessList()).reload(db)
    others = [each for each in access.nodes().values() if each.node_id != identity.node_id]
    roster = Roster()
    await load_records(db, roster, access)
    addresses = {each.node_id: roster.addresses_of(each.node_id, access) for each in others}
    own = access.nodes().get(identity.node_id)
    results: list[CheckResult] = []
    if own is not None and own.certificate != identity.certificate_der:
        text = "peers reject this node because keys/node.crt is not the certificate they know"
        remedy = (
            "stop the node, move keys/node.crt aside and run `mnemesh up`, which restores the old "
            "one"
        )
        results.append(CheckResult("keys", "fault", text, remedy))

    async def check(peer: NodeEntry) -> None:
        for address in addresses[peer.node_id]:
            result = await _check_peer(identity, msgspec.structs.replace(peer, addr=address))
            if result.verdict == "ok":
                break
        results.append(result)

    async with trio.open_nursery() as nursery:
        for peer in [each for each in others if addresses[each.node_id]][:MAX_PEERS]:
            nursery.start_soon(partial(check, peer))
    return sorted(results, key=lambda each: each.text)


async def _check_peer(identity: NodeIdentity, peer: NodeEntry) -> CheckResult:
    label = f"node {peer.node_id.hex()} at {peer.addr}"
    try:
        with trio.fail_after(CONNECT_S):
            tcp = await trio.open_tcp_stream(*parse_address(peer.addr))
            with tcp.socket:
                context = client_context(identity, [peer.certificate])
                await trio.SSLStream(tcp, context, https_compatible=True).do_handshake()
    except (OSError, trio.TooSlowError, trio.BrokenResourceError) as error:
        cause = system_reason(error) or "no answer"
        if isinstance(error.__cause__, ssl.SSLCertVerificationError):
            cause = "a different program or node is listening there"
        remedy = "start it; if its address changed, see `mnemesh project address --help`"
        return CheckResult("peer", "warning", f"{label}: {cause}", remedy)
    return CheckResult("peer", "ok", f"{label} is reachable over TLS")
