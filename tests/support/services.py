"""The HTTP side of a node, with and without a socket."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import httpx
import pytest
import trio
import yaml

from erasure import driver
from node.access.authority import Authority
from node.access.tokens import Claims, TokenScope, sign
from node.asgi import server
from node.asgi.application import Application
from node.embed.embedder import BundledEmbedder, load_bundled
from node.services import Services
from node.upgrade.context import UpgradeContext
from storage.model import Scope, ScopeKind
from storage.postgres.asyncio_thread import AsyncioThread
from storage.postgres.pool import Database
from tests.support.memory import World, config, make_world

SECRET = bytes(range(32))
LOCAL = "the-credential-of-this-user"
PORT = 3850


@cache
def bundled() -> BundledEmbedder:
    """The real embedder, loaded once for the session."""
    return load_bundled()


@dataclass
class Edge:
    """A node's HTTP side without a socket."""

    world: World
    authority: Authority
    application: Application
    asyncio_thread: AsyncioThread
    url: str = ""
    secret: bytes = SECRET

    @property
    def services(self) -> Services:
        return self.world.services

    def configure(self, **sections: Any) -> None:
        """Put another configuration in force."""
        self.services.reloader.current = config(**sections)

    def token(
        self,
        role: str,
        scope: str | Mapping[str, str] = "all",
        *,
        id: str = "tok_test",
        ttl_s: int = 3600,
    ) -> str:
        """A token for the whole node, or for the agent or project that `scope` names."""
        now = int(self.world.now[0].timestamp())
        return sign(Claims(id, role, self._scope(scope), now, now + ttl_s), SECRET)

    def _scope(self, named: str | Mapping[str, str]) -> TokenScope:
        """The scope with ids; an unknown name gets an id that nothing has."""
        if isinstance(named, str):
            return "all"
        ((kind, name),) = named.items()
        if kind == "agent":
            agent = self.services.agents.find(name)
            return Scope(ScopeKind.AGENT, agent.id if agent else self.world.node.new_id())
        project = self.services.access.current.find(name)
        return Scope(ScopeKind.PROJECT, project.project_id if project else self.world.node.new_id())

    async def request(
        self,
        method: str,
        path: str,
        *,
        token: str | None = None,
        local: bool = True,
        peer: str = "127.0.0.1",
        headers: Mapping[str, str] | None = None,
        **content: Any,
    ) -> httpx.Response:
        """One request through the whole application, inside the asyncio thread.

        In mode `local` it carries the local credential unless that is unwanted.
        """
        sent = dict(headers or {})
        if token is None and local and self.authority.mode == "local":
            token = LOCAL
        if token is not None:
            sent["Authorization"] = f"Bearer {token}"

        async def ask() -> httpx.Response:
            transport = httpx.ASGITransport(self.application, client=(peer, 40000))
            async with httpx.AsyncClient(
                transport=transport, base_url=f"http://127.0.0.1:{PORT}"
            ) as client:
                return await client.request(method, path, headers=sent, **content)

        return await self.asyncio_thread.call(ask)

    @property
    def admitted(self) -> dict[str, str]:
        """The header with which the running server knows this user."""
        credential = self.services.workspace.credential.read_text(encoding="ascii").strip()
        return {"Authorization": f"Bearer {credential}"}

    @property
    def environment(self) -> dict[str, str]:
        """What the command line needs to find the running server and nothing else."""
        workspace = self.services.workspace.root
        return {
            "MNEMESH_URL": self.url,
            "MNEMESH_TOKEN": "",
            "MNEMESH_WORKSPACE": str(workspace),
            "XDG_STATE_HOME": str(workspace.parent / "state"),
        }

    async def get(self, path: str, **options: Any) -> httpx.Response:
        return await self.request("GET", path, **options)

    async def post(self, path: str, body: Any = None, **options: Any) -> httpx.Response:
        """A JSON body, encoded so that even lone surrogates go through."""
        headers = {"Content-Type": "application/json"} | options.pop("headers", {})
        return await self.request(
            "POST", path, content=json.dumps(body).encode(), headers=headers, **options
        )


@pytest.fixture
async def edge(db: Database, asyncio_thread: AsyncioThread, tmp_path: Path) -> AsyncIterator[Edge]:
    """The HTTP side of a node on an empty database; a test has five minutes."""
    with trio.fail_after(300):
        world = await make_world(db, tmp_path, embedder=bundled())
        world.services.workspace.auth_secret.write_bytes(SECRET)
        authority = world.services.authority
        authority.local_credential = LOCAL
        yield Edge(world, authority, Application(world.services, authority, PORT), asyncio_thread)


@pytest.fixture
async def served(edge: Edge, nursery: trio.Nursery) -> AsyncIterator[Edge]:
    """The same on a real socket, with the loop that drives erasures; see `Edge.url`."""
    edge.configure(network={"port": 0})
    await nursery.start(driver.run, edge.services.erasure)
    with edge.services.workspace.lock():
        edge.url = await nursery.start(server.serve, edge.services)
        yield edge


def asking(edge: Edge, request: str, **headers: str) -> bytes:
    """The head of a request to the running server, by the user of the node."""
    lines = [f"{request} HTTP/1.1", "Host: localhost"]
    lines += [f"{name}: {value}" for name, value in (edge.admitted | headers).items()]
    return "\r\n".join([*lines, "", ""]).encode("ascii")


def upgrade_context(services: Services) -> UpgradeContext:
    """What the steps of an upgrade get of this node."""
    return UpgradeContext(services.workspace, services.reloader, services.db, services.local)


def write_config(folder: Path, **sections: Any) -> None:
    """Write `agent.yaml` with these sections."""
    file = folder / "agent.yaml"
    file.write_text(yaml.safe_dump(sections), encoding="utf-8")
    file.chmod(0o600)
