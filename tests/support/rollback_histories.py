"""Histories in which the database goes back, through the API of a node on a real server.

A history is a text of steps, as in `erasure_histories`. `copy`, `dump` and `backup` keep the
present state, and `go_back` returns to it by a failover or a restore. No model is needed:
afterwards the node must serve nothing that a certificate counts as erased, grant nothing that it
refused before, name each memory whose earlier text is back, and have indexes that equal its rows.
"""

from __future__ import annotations

import json
import secrets
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import Any

import trio

from erasure import driver
from node.admin import restore
from node.admin.doctor.graph_audit import audit_graph
from node.agents.tickets import IssuedTicket
from node.workers import retention
from storage.model import id_text
from storage.rows.deletion import scopes
from storage.rows.deletion.deletion_log import FILE_NAME
from storage.rows.local import node_state
from tests.support.agent_calls import Caller
from tests.support.cluster import PostgresServer
from tests.support.erasure_histories import Interrupted, pick
from tests.support.memory import ADDRESS, other_identity
from tests.support.rollbacks import Site
from tests.support.services import Edge

AGENTS = ("ann", "bob", "cat")
USERS = (None, "uma@example.org", "vic@example.org")
LONER = "dan"
"""An agent that is in no project until it shares its memories."""
PROJECTS = ("team", "guild")
OFFICER = "Olga Officer"
LIMITS = ("forget", "modify", "batchForget", "admin", "forceDelete", "erase")
CONFIG = {
    "auth": {"rate_limits": {name: {"max": 10_000} for name in LIMITS}},
    "gossip": {"advertise": ADDRESS},
    "retention": {"batch_limit": 1},
    "erasure": {"content_suppression": "30d"},
}


@dataclass
class RollbackHistory:
    """One node with three agents of a project, who read each other's shared memories."""

    site: Site
    stack: AsyncExitStack
    edge: Edge = field(init=False)
    notes: dict[str, dict[str, Any]] = field(default_factory=dict)  # whose each memory is, by id
    touched: set[str] = field(default_factory=set)  # memories that a step may have hidden
    tokens: list[dict[str, Any]] = field(default_factory=list)
    erasures: list[str] = field(default_factory=list)
    erased: set[str] = field(default_factory=set)  # memories that an erasure has removed
    peer: str = ""
    earlier: tuple[PostgresServer | Path, set[str]] | None = None
    """The kept state, and the memories that it has."""

    async def run(self, steps: str) -> None:
        self.site.config = CONFIG | self.site.config
        await self.restart()
        await self.call("POST /api/projects", name="team")
        for name in AGENTS:
            await self.call("POST /api/agents", name=name, project="team", read_policy="shared")
        await self.call("POST /api/agents", name=LONER)
        keys = other_identity(self.site.folder / "peer")
        self.peer, pem = keys.node().node_id.hex(), (keys.folder / "node.crt").read_text("ascii")
        await self.call("POST /api/projects/team/admit", certificate_pem=pem)
        await self.take(steps)

    async def take(self, steps: str) -> None:
        for step in steps.split():
            name, _, number = step.partition(":")
            with suppress(Interrupted):
                await getattr(self, name)(int(number or 0))

    async def call(self, route: str, **fields: Any) -> Any:
        """The answer; a refusal, as for an erased agent, ends the step."""
        method, path = route.split()
        given = {name: value for name, value in fields.items() if value is not None}
        answer = await self.edge.request(
            method, path, **{"json" if method == "POST" else "params": given}
        )
        refusals = ("it was erased", "the agent is moving; finish the move")
        if answer.is_client_error and answer.json()["error"].startswith(refusals):
            raise Interrupted
        assert answer.status_code in (200, 201, 202, 404, 409, 410), (route, answer.text)
        if answer.is_error:
            raise Interrupted
        return answer.json() if "nd" not in answer.headers["content-type"] else answer.text

    # Work

    async def remember(self, n: int) -> None:
        await self._remember(agent_id=pick(AGENTS, n), user_id=pick(USERS, n // 3))

    async def remember_alone(self, _: int) -> None:
        await self._remember(agent_id=LONER, user_id=None)

    async def share(self, n: int) -> None:
        """The loner shares what it has stored, with the team or with a project that is new."""
        with suppress(Interrupted):
            await self.call("POST /api/projects", name=pick(PROJECTS, n))
        await self.call(f"POST /api/projects/{pick(PROJECTS, n)}/share", agent=LONER, earlier=True)

    async def _remember(self, **owner: str | None) -> None:
        text = f"quagga word{len(self.notes)}"
        general = owner["user_id"] is None
        row = await self.call("POST /api/memory/remember", content=text, general=general, **owner)
        self.notes[row["id"]] = owner

    async def import_for_nobody(self, n: int) -> None:
        """Import a row as the releases did that kept its user as mere metadata."""
        await self._import(n, general=True, metadata={"user_id": pick(USERS[1:], n)})

    async def import_for_user(self, n: int) -> None:
        """Import the same row again, which gives its memory to the user."""
        await self._import(n, user_id=pick(USERS[1:], n), previous_source_ids=[f"a.csv#{n}"])

    async def _import(self, n: int, **fields: Any) -> None:
        source = {"source_type": "file", "source_id": f"a.csv#{n}"}
        line = {"content": f"quagga row{n}", "to_agent": AGENTS[0], **source, **fields}
        headers, body = {"Content-Type": "application/x-ndjson"}, json.dumps(line)
        answer = await self.edge.request(
            "POST", "/api/memory/import", content=body, headers=headers
        )
        assert answer.json().get("stored") == 1, answer.text

    async def talk(self, n: int) -> None:
        said = [{"role": "user", "content": "a quagga speaks"}]
        await self.call(
            "POST /api/sessions/append", session=f"talk{n % 2}", messages=said, general=True
        )

    async def edit(self, n: int) -> None:
        general = self.notes[pick(self.notes, n)]["user_id"] is None
        await self._change("modify", n, hides=False, content=f"quagga edition{n}", general=general)

    async def token(self, _: int) -> None:
        self.tokens.append(await self.call("POST /api/auth/token", role="admin", scope="all"))

    async def ticket(self, _: int) -> None:
        """Store a ticket directly, since only a node that listens for peers issues one."""
        services = self.edge.services
        projects = services.access.current.projects
        project = next(key for key, each in projects.items() if each.name == "team")
        expires_at = services.local.wall() + timedelta(days=1)
        await services.tickets._save(IssuedTicket(secrets.token_bytes(32), project, expires_at, 1))

    async def save(self, _: int) -> None:
        """Write the files of both indexes."""
        services = self.edge.services
        await services.index.cold.tick()
        await services.index.cold.save()
        stamp = await services.workers.snapshots.stamp()
        await trio.to_thread.run_sync(lambda: services.workers.snapshots.write_now(stamp=stamp))

    # Protection

    async def request(self, n: int) -> None:
        """Register a request of a data subject; odd numbers also answer it."""
        made = await self.call("POST /api/requests", reference=f"quagga {n}", basis="gdpr-15")
        if n % 2:
            answer = {"identity_checked": True, "decision": "granted"}
            await self.call(f"POST /api/requests/{made['request']}", **answer)

    async def delete(self, n: int) -> None:
        await self._change("delete", n)

    async def recover(self, n: int) -> None:
        await self._change("recover", n)

    async def forget(self, n: int) -> None:
        await self._change("forget", n)

    async def forget_imports(self, _: int) -> None:
        """Import an exported memory, and forget it."""
        caller = Caller(self.edge.services, AGENTS[0])
        line = {"format": 1, "id": secrets.token_hex(16), "content": "quagga line"}
        (result,) = (await caller.take([line]))["results"]
        await caller("forget", ids=[result["id"]])

    async def forget_graph(self, _: int) -> None:
        """Archive rows of a user's graph, bring one back, and then remove the whole graph."""
        caller = Caller(self.edge.services, AGENTS[0], USERS[1])
        for value in ("grass", "hay"):
            claim = {"entity": "quagga", "aspect": "food", "claim_key": "main", "value": value}
            await caller.change("set_claim_value", **claim)
        await caller.change("create_aspect", entity="quagga", name="stripes")
        await caller.change("archive_aspect", entity="quagga", aspect="stripes")
        await caller.change("create_aspect", entity="quagga", name="stripes")
        await caller.change("archive_entity", entity="quagga")
        await caller("forget_user_graph")

    async def seclude(self, n: int) -> None:
        await self._change("modify", n, visibility=pick(("private", "archived"), n // 5))

    async def end_talk(self, n: int) -> None:
        await self.call("POST /api/sessions/forget", session=f"talk{n % 2}")

    async def restrict(self, n: int) -> None:
        self.touched.add(chosen := pick(self.notes, n))
        await self.call("POST /api/restrictions", memories=[chosen])

    async def restrict_user(self, n: int) -> None:
        await self.call("POST /api/users/restrict", **self._user(n))

    async def unrestrict_user(self, n: int) -> None:
        await self.call("POST /api/users/unrestrict", **self._user(n))

    async def hold(self, n: int) -> None:
        await self.call("POST /api/holds", memories=[pick(self.notes, n)], ground="law")

    async def hold_user(self, n: int) -> None:
        await self.call("POST /api/users/hold", ground="other", **self._user(n))

    async def hold_agent(self, n: int) -> None:
        scope = {"kind": "agent", "id": pick(AGENTS, n)}
        await self.call("POST /api/holds", scope=scope, ground="gdpr-17-3-e")

    async def release(self, n: int) -> None:
        held = await self.edge.world.rows("SELECT DISTINCT hold_id FROM erasure_holds ORDER BY 1")
        await self.call(f"DELETE /api/holds/{pick(held, n)[0]}")
        await driver.resume(self.edge.services.erasure)

    async def revoke(self, n: int) -> None:
        await self.call(f"DELETE /api/auth/tokens/{pick(self.tokens, n)['id']}")

    async def revoke_ticket(self, n: int) -> None:
        tickets = (await self.call("GET /api/tickets"))["tickets"]
        await self.call(f"DELETE /api/tickets/{pick(tickets, n)['id']}")

    async def revoke_node(self, _: int) -> None:
        await self.call("POST /api/projects/team/revoke", node_id=self.peer)

    async def isolate(self, n: int) -> None:
        await self.call(f"GET /api/agents/{pick(AGENTS, n)}")
        await self.call("POST /api/agents", name=pick(AGENTS, n), read_policy="isolated")

    async def remove(self, n: int) -> None:
        await self.call(f"DELETE /api/agents/{self._agent(n)}")

    async def retire(self, n: int) -> None:
        name = pick((*AGENTS, LONER), n)
        self.touched |= {key for key, owner in self.notes.items() if owner["agent_id"] == name}
        await self.call("POST /api/agents/retire", agent_id=name)

    async def move(self, n: int) -> None:
        await self.call(f"POST /api/agents/{self._agent(n)}/move", to=self.peer)

    async def erase_user(self, n: int) -> None:
        await self._erase("/user", **self._user(n))

    async def erase_agent(self, n: int) -> None:
        await self._erase("", scope={"kind": "agent", "id": self._agent(n)})

    async def erase_project(self, n: int) -> None:
        self.touched |= {*self.notes}
        await self._erase("", scope={"kind": "project", "id": pick(PROJECTS, n)})

    async def erase_listed(self, n: int) -> None:
        self.touched.add(chosen := pick(self.notes, n))
        await self._erase("/selection", memories=[chosen])

    # The database

    async def restart(self, _: int = 0) -> None:
        await self.stack.aclose()
        self.edge = await self.stack.enter_async_context(self.site.node())

    async def short_run(self, _: int) -> None:
        """The node starts after a month, and stops when its retention has had one turn."""
        self.site.sql(
            "UPDATE memories SET deleted_at = deleted_at - interval '31 days'",
            "UPDATE node_state SET value = '2001-01-01T00:00:00Z' WHERE key LIKE 'last_run:%'",
        )
        await self.restart()
        db, worker = self.edge.services.db, self.edge.services.workers.retention
        before = await db.read(node_state.last_run, retention.TASK)
        await worker.clock.confirm()
        with trio.fail_after(60):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(worker.run, 0.0)
                while await db.read(node_state.last_run, retention.TASK) == before:  # noqa: ASYNC110
                    await trio.sleep(0.05)
                nursery.cancel_scope.cancel()
        state = (await worker.states())["deleted memories"]
        assert (state.due, worker.backlog) == (state.held, None)

    async def copy(self, _: int) -> None:
        """A replica stops following."""
        self.earlier = self.site.servers.fall_behind(), {*self.notes}

    async def dump(self, _: int) -> None:
        self.earlier = self.site.dump(), {*self.notes}

    async def backup(self, _: int) -> None:
        """An encrypted backup; the site needs a keyring."""
        self.earlier = await self.site.back_up(self.edge), {*self.notes}

    async def go_back(self, _: int) -> None:
        assert self.earlier is not None
        (state, kept), self.earlier = self.earlier, None
        await self.edge.services.index.cold.catch_up()
        await self.edge.services.orders.reconcile()  # as a running node does after an erasure
        granted, protected = await self._granted(), await self._protected()
        texts = await self._texts()
        await self.stack.aclose()
        if isinstance(state, Path) and state.is_dir():
            done = await self.site.restore_backup(state, self.site.use_keyring())
            ended_tokens = done.ended_tokens
        else:
            go = self.site.restore if isinstance(state, Path) else self.site.servers.fail_over
            go(state)
            ended_tokens = await self.site.finish_restore()
        assert not ended_tokens, "the log knows which tokens were revoked"
        await self.restart()
        assert {each[-1] for each in await self._granted()} & self.erased == set(), "I29"
        regained = await self._granted() - granted
        assert regained == set(), f"I32: {regained}"
        after = await self._protected()
        after -= {x for x in after - protected if x[0] == "digest"}  # of texts before an edit
        assert after == protected, f"I32: {after - protected} new, {protected - after} lost"
        services, now = self.edge.services, await self._texts()
        named = (await restore.check_restore(services.db, services.workspace.ledger)).outdated
        assert {*named} >= {key for key in now.keys() & texts if now[key] not in texts[key]}, "I29"
        untouched = {each for each in granted if each[-1] in kept - self.touched}
        assert untouched - await self._granted() == set(), "I27"
        await self.edge.services.index.residency.load(self.edge.services.db)
        await self.edge.services.index.cold.tick()
        assert (await audit_graph(self.edge.services.index)).drift == {}, "I33"
        folder = self.edge.services.workspace.ledger
        logged = b"".join(each.read_bytes() for each in folder.glob(f"{FILE_NAME}*"))
        names = ("quagga", "team", "talk0", OFFICER, *filter(None, USERS))
        assert [name for name in names if name.encode() in logged] == [], "I14"

    async def _granted(self) -> set[tuple[object, ...]]:
        """All that the node lets someone do."""
        world, found = self.edge.world, set[tuple[object, ...]]()
        for agent in filter(None, map(world.services.agents.named, (*AGENTS, LONER))):
            for user in USERS:
                answer = await world.recall(agent.for_user(user), "quagga", limit=50)
                found |= {("reads", agent.name, user, id_text(x.memory.id)) for x in answer.hits}
        for token in self.tokens:
            if (await self.edge.get("/api/auth/whoami", token=token["token"])).is_success:
                found.add(("token", token["id"]))
        tickets = (await self.call("GET /api/tickets"))["tickets"]
        found |= {("ticket", each["id"]) for each in tickets if each["state"] == "open"}
        found |= {("member", each) for each in world.access.current.nodes()}
        for table in (
            "agent_id FROM agents",
            "agent_id FROM agents WHERE NOT retired",
            "id FROM sessions",
        ):
            found |= {(table, row[0]) for row in await world.rows(f"SELECT {table}")}
        return found

    async def _protected(self) -> set[tuple[object, ...]]:
        """All that must be exactly as before."""
        world, found = self.edge.world, set[tuple[object, ...]]()
        for query in (
            "handle FROM scopes WHERE restricted",
            "digest FROM suppressed_texts",
            "to_jsonb(r)::text FROM subject_requests r",
            "hold_id, ground, placed_at, s.handle FROM erasure_holds JOIN scopes s USING (scope_id)"
            " WHERE released_at IS NULL",
        ):
            found |= {(query[:6], *row) for row in await world.rows(f"SELECT {query}")}
        found |= {("moved", *each) for each in (await world.db.read(scopes.moves)).items()}
        for erasure_id in self.erasures:
            certificate = await self.call(f"GET /api/erasures/{erasure_id}/certificate")
            found.add(("certificate", json.dumps(certificate)))
        return found

    async def _texts(self) -> dict[str, str]:
        """The texts of the memories that are neither deleted nor erased, by id."""
        rows = await self.edge.world.rows("SELECT id, content FROM live_rows WHERE kind = 'cell'")
        return {id_text(memory_id): content for memory_id, content in rows}

    def _agent(self, n: int) -> str:
        name = pick(AGENTS, n)
        self.touched |= {key for key, owner in self.notes.items() if owner["agent_id"] == name}
        return name

    def _user(self, n: int) -> dict[str, Any]:
        user = pick(USERS[1:], n)
        self.touched |= {key for key, owner in self.notes.items() if owner["user_id"] == user}
        return {"user_id": user} | (
            {"project": "team"} if n % 3 == 2 else {"agent_id": AGENTS[n % 3]}
        )

    async def _change(self, verb: str, n: int, *, hides: bool = True, **fields: Any) -> None:
        chosen = pick(self.notes, n)
        if hides:
            self.touched.add(chosen)
        await self.call(f"POST /api/memory/{verb}", id=chosen, **self.notes[chosen], **fields)

    async def _erase(self, path: str, **fields: Any) -> None:
        begun, before = None, await self._texts()
        async with trio.open_nursery() as nursery:
            await nursery.start(driver.run, self.edge.services.erasure)  # the call waits for it
            with suppress(Interrupted):
                begun = await self.call(f"POST /api/erasures{path}", by=OFFICER, **fields)
            nursery.cancel_scope.cancel()
        await driver.resume(self.edge.services.erasure)
        if begun is not None and begun["erasure_id"] not in self.erasures:
            self.erasures.append(begun["erasure_id"])
            self.erased |= before.keys() - await self._texts()
