"""Calls operations for one agent of a node, and describes all that the agent answers."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from node.access.authority import Credential
from node.access.tokens import Permission
from node.api.inputs import parse
from node.api.operation import Call
from node.api.results import encode
from node.api.route import Reply
from node.api.table import OPERATIONS
from node.services import Services

Json = dict[str, Any]
ADMIN = Credential("admin", "admin", frozenset(Permission), "all")
_ID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass
class Caller:
    """An agent, acting for a user or for none."""

    services: Services
    agent: str
    user: str | None = None
    credential: Credential = ADMIN

    def of(self, user: str | None) -> Caller:
        return Caller(self.services, self.agent, user, self.credential)

    async def __call__(self, operation: str, /, **fields: Any) -> Any:
        own: Json = {"agent_id": self.agent, "user_id": self.user}
        if operation in ("remember", "put_items", "append_turns", "change_ontology"):
            own["general"] = self.user is None
        return await self.plain(operation, **own | fields)

    async def plain(self, name: str, /, **fields: Any) -> Any:
        """The result as JSON; that of a stream is the list of its lines."""
        operation = OPERATIONS[name]
        given = parse(operation.input_type, fields)
        call = Call(self.services, self.services.authority, self.credential, operation)
        call = call.for_input(given)
        result = await operation.handler(call, given)
        if operation.view is not None:
            result = operation.view(call, given, result)
        if isinstance(result, Reply) and result.stream is not None:
            text = b"".join([part async for part in result.stream])
            return [*map(json.loads, text.splitlines())]
        return json.loads(encode(result.body if isinstance(result, Reply) else result))

    async def note(self, content: str, *claims: Json, **fields: Any) -> str:
        """Store a memory with claims and `links`; returns its id."""
        facts = {"apply": True, "claims": [*claims], "links": fields.pop("links", [])}
        await self("remember", content=content, facts=facts, **fields)
        return await self.id_of(content)

    async def change(self, operation: str, **payload: Any) -> Any:
        """Change the graph without a source text."""
        return await self("change_ontology", operation=operation, payload=payload)

    async def export(self) -> list[Json]:
        lines: list[Json] = await self("export_memories")
        return lines

    async def take(self, lines: Sequence[Json], **fields: Any) -> Json:
        """Import the lines as the agent's own."""
        adopted = [line | {"to_agent": self.agent, "adopt": True} | fields for line in lines]
        report: Json = await self.plain("import_memories", lines=dict(enumerate(adopted, 1)))
        return report

    async def memories(self) -> list[Json]:
        """Its live memories of exactly this user, the superseded ones too."""
        lines = await self("export_memories", all_users=False)
        return [line for line in lines if line["kind"] == "cell"]

    async def texts(self) -> set[str]:
        """The texts of its current memories."""
        return {each["content"] for each in await self.memories() if "superseded_at" not in each}

    async def id_of(self, content: str) -> str:
        (found,) = (str(x["id"]) for x in await self.memories() if x["content"] == content)
        return found

    async def names(self) -> list[str]:
        """The names of the entities that it sees."""
        return sorted(each["name"] for each in await self._entities())

    async def _entities(self) -> list[Json]:
        return [each["entity"] for each in (await self("list_entities", limit=200))["items"]]

    async def answers(self) -> Json:
        """What it says about its memories and its graph, without ids."""
        memories = await self.memories()
        texts = {each["id"]: each["content"] for each in memories}
        found: Json = {}
        for each in memories:
            events = (await self("history", id=each["id"]))["events"]
            found[f"memory {each['content']}"] = {
                **{name: each[name] for name in ("type", "visibility", "sequence", "position")},
                "superseded by": each["superseded_by"] and texts.get(each["superseded_by"], "?"),
                "hints": each.get("hints"),
                "history": [_without_ids(event) for event in events],
            }
        for entity in await self._entities():  # a user's entity can have the name of a general one
            about = [*found.get(f"entity {entity['name']}", ()), await self._about(entity)]
            found[f"entity {entity['name']}"] = sorted(about, key=json.dumps)
        pending = await self("list_proposals", status="pending")
        found["pending"] = sorted(json.dumps(each["payload"]) for each in pending["items"])
        found["assertions"] = sorted(x["content"] for x in (await self("list_assertions"))["items"])
        found["contradictions"] = len((await self("list_contradictions"))["items"])
        return found

    async def _about(self, entity: Json) -> Json:
        name = {"entity": entity["id"]}
        claims = []
        for aspect in (await self("list_aspects", **name))["items"]:
            named = name | {"aspect": aspect["aspect"]["id"]}
            for each in (await self("list_claims", **named, status="all"))["items"]:
                if each["status"] != "deleted":
                    claims.append([each[x] for x in ("claimKey", "content", "status", "version")])
        links = (await self("list_links", **name))["items"]
        return {
            "pinned": entity["pinned"],
            "claims": sorted(claims),
            "links": sorted((x["sourceEntityName"], x["targetEntityName"]) for x in links),
            "aliases": sorted(x["alias"] for x in (await self("list_aliases", **name))["items"]),
        }


def _without_ids(event: Json) -> str:
    kept = {name: value for name, value in event.items() if not name.lower().endswith("at")}
    return _ID.sub("ID", json.dumps(kept | {"id": None}))
