"""Hostile text in each string field of each ontology operation; the payload types name the fields.

All other fields are valid, so that the text gets as far as it can.
"""

from __future__ import annotations

from collections.abc import Iterator
from random import Random
from typing import Any, Final

import pytest
from msgspec import inspect

from node.knowledge.change_table import PAYLOADS
from node.knowledge.make_changes import ChangeRequest, apply_all, try_all
from storage.errors import InvalidInput, NotFound
from storage.model import AgentProfile
from storage.rows.knowledge.proposals import Proposal
from tests.support.memory import World
from tests.support.ontology import change, values

pytestmark = pytest.mark.postgres

SYNTAX: Final = 'x\'); DROP TABLE entities;-- $1 :id {"a":[ \\u0000 !&|:* \u202e🎉\\'
UNSTORABLE: Final = ("zero\x00byte", "lone\ud800half")
HOSTILE: Final = (SYNTAX, "%%_%", Random(1).randbytes(5_000).hex(), *UNSTORABLE)
"""The pattern matches every name; the 10 kB do not compress, so they fit no index."""


def request(operation: str, payload: dict[str, Any]) -> ChangeRequest:
    return ChangeRequest(operation=operation, payload=payload, evidence=[{"quote": "so"}])


def hostile_values(kind: inspect.Type) -> Iterator[tuple[str, Any]]:
    """Each hostile text with its form for a field, if JSON has strings there."""
    if isinstance(kind, inspect.UnionType):
        for each in kind.types:
            yield from hostile_values(each)
    elif isinstance(kind, inspect.ListType):
        yield from ((text, [value]) for text, value in hostile_values(kind.item_type))
    elif not isinstance(kind, inspect.NoneType | inspect.BoolType | inspect.FloatType):
        yield from ((text, text) for text in HOSTILE)


def fields_of(operation: str) -> tuple[inspect.Field, ...]:
    kind = inspect.type_info(PAYLOADS[operation])
    assert isinstance(kind, inspect.StructType)
    return kind.fields


async def valid_payloads(world: World, agent: AgentProfile) -> dict[str, dict[str, Any]]:
    """Make a small graph; a payload for each operation that succeeds on it."""
    known: dict[str, Any] = {
        **dict.fromkeys(("entity", "source_entity"), "Harbour"),
        **dict.fromkeys(("aspect", "claim_key", "kind"), "hours"),
        **dict.fromkeys(("name", "new_name", "alias", "interface", "value", "content"), "Fresh"),
        "target_entity": "Pilot",
        "sources": ["Pilot"],
        "link_type": "uses",
        "predicate": "claims",
    }

    def payload(operation: str) -> dict[str, Any]:
        return {each.name: known[each.name] for each in fields_of(operation) if each.required}

    async def make(operation: str, **given: Any) -> Any:
        wanted = request(operation, payload(operation) | given)
        return (await apply_all(world.context, agent, [wanted]))[0]

    known["attribute"] = (await make("set_claim_value", value="six")).result["attributeId"]
    known["link"] = (await make("create_link")).result["dependencyId"]
    known["alias_id"] = (await make("create_entity_alias", alias="Port")).result["aliasId"]
    known["assertion"] = (await make("create_assertion", content="early")).result["assertionId"]
    await make("create_aspect", aspect="Pilot")
    await make("create_entity", name="Haven")
    await make("set_task", entity="Dredging")
    known["proposal_id"] = (await make("merge_entities", sources=["Haven"])).id.hex()
    special = {"supersede_claim_value": {"old_value": "six"}, "finish_task": {"entity": "Dredging"}}
    return {name: payload(name) | special.get(name, {}) for name in PAYLOADS}


@pytest.mark.slow
async def test_every_string_field_takes_hostile_text_or_refuses_it(world: World) -> None:
    """No refusal comes from the database, and none repeats a long text."""
    ann = await world.agent("ann")
    faults = []
    for operation, valid in (await valid_payloads(world, ann)).items():
        (plain,) = await try_all(world.context, ann, [request(operation, valid)])
        assert isinstance(plain, Proposal), (operation, plain)
        for field in fields_of(operation):
            for text, value in hostile_values(field.type):
                asked = request(operation, valid | {field.name: value})
                try:
                    (outcome,) = await try_all(world.context, ann, [asked])
                except InvalidInput as error:
                    outcome = error
                if isinstance(outcome, Proposal):
                    is_right = text not in UNSTORABLE
                else:
                    is_right = type(outcome) in (InvalidInput, NotFound) and len(str(outcome)) < 600
                if not is_right:
                    faults.append(f"{operation}.{field.name} {text[:9]!a}: {outcome!a:.90}")
    assert not faults, "\n".join(faults)


async def test_syntax_is_stored_and_found_as_text(world: World) -> None:
    ann = await world.agent("ann")
    for text in (SYNTAX, "%%_%"):
        with pytest.raises(NotFound):
            await change(world, ann, "pin_entity", entity=text)
        slot = dict.fromkeys(("entity", "aspect", "claim_key"), text)
        await change(world, ann, "set_claim_value", **slot, value=text)
        assert await values(world, ann, slot) == [text]
