"""Every argument that takes the id of an agent, a project or a node also takes its name.

The arguments are found by the words in their names. A new one fails the first tests until a table
here says what it names, and then gets the checks of its kind.
"""

from __future__ import annotations

import dataclasses
import inspect
import json
import re
import typing
from dataclasses import replace

import click
import pytest
from pydantic import TypeAdapter, ValidationError

from erasure import driver
from erasure.tombstone import NoSigningKey
from node.access.authority import TRUSTED_LOCAL
from node.agents.node_names import find_node
from node.api.inputs import Input, adapter, parse
from node.api.operation import Call
from node.api.results import encode
from node.api.table import OPERATIONS
from node.cli.main import cli
from node.config.load import Config
from node.mcp.catalog import TOOLS
from storage.errors import InvalidInput, NotFound
from storage.model import ReadPolicy, id_text
from tests.support.mesh import town, until
from tests.support.team import KEEPS_ALL

__all__ = ["town"]

pytestmark = pytest.mark.postgres

WORDS = {"agent", "agents", "project", "projects", "node", "nodes", "member", "peer", "home"}
WORDS |= {"holder", "owner", "author", "recipient", "to", "without"}
ONLY_NODE_IDS = re.compile(r"\^\[0-9a-f(A-F)?\]\{32\}\$")

AGENT_FIELDS = {"agent", "agent_id", "not_agent", "to_agent"}
PROJECT_FIELDS = {"project", "to_project"}
NAME_NOTHING = {"all_agents", "to_user"}
NOWHERE = "1b4e28ba-2fa1-41d2-883f-0016d3cca427"  # the id of no memory
NODE_FIELDS = {
    ("move_agent", "to"): lambda node: {"name": "mover", "to": node},
    ("adopt_agent", "home"): lambda node: {"key": "ab" * 32, "name": "x", "home": node},
    ("add_key_holder", "node_id"): lambda node: {"name": "team", "node_id": node},
    ("rotate_project_key", "without"): lambda node: {"name": "team", "without": node},
    ("set_address", "node_id"): lambda node: {
        "name": "team",
        "node_id": node,
        "address": "127.0.0.1:1",
    },
    ("search_subject", "node_id"): lambda node: {"words": ["x"], "node_id": node},
    ("report_subject", "node_id"): lambda node: {"words": ["x"], "node_id": node},
    ("erase_selection", "node_id"): lambda node: {
        "elsewhere": [{"node_id": node, "memories": [NOWHERE]}]
    },
    ("erase_selection", "not_searched"): lambda node: {
        "memories": [NOWHERE],
        "not_searched": [node],
    },
    **{
        (name, "node_id"): lambda node, more=more: {
            "elsewhere": [{"node_id": node, "memories": [NOWHERE]}],
            **more,
        }
        for name, more in (
            ("restrict", {}),
            ("lift_restriction", {}),
            ("place_hold", {"ground": "law"}),
            ("copy_matches", {}),
        )
    },
    ("list_restricted", "node_id"): lambda node: {"node_id": node},
    ("revoke_node", "node_id"): lambda node: {"name": "team", "node_id": node},
    ("declare_wiped", "node_id"): lambda node: {"name": "team", "node_id": node},
}
"""A request for each field that names a node."""


def is_suspect(name):
    return not WORDS.isdisjoint(name.split("_"))


def input_classes(annotation):
    if (
        inspect.isclass(annotation)
        and not typing.get_args(annotation)
        and issubclass(annotation, Input)
    ):
        yield annotation
    for part in typing.get_args(annotation):
        yield from input_classes(part)


def fields_of(kind):
    """The name and annotation of each field of an input, and of the inputs within it."""
    hints = typing.get_type_hints(kind, include_extras=True)
    for field in dataclasses.fields(kind):
        yield field.name, hints[field.name]
        for inner in input_classes(hints[field.name]):
            yield from fields_of(inner)


def test_each_field_of_an_operation_that_names_something_takes_a_name():
    unlisted = set()
    for operation in OPERATIONS.values():
        for name, annotation in fields_of(operation.input_type):
            if name in AGENT_FIELDS | PROJECT_FIELDS:
                TypeAdapter(annotation).validate_python("ann on laptop")
            elif is_suspect(name) and name not in NAME_NOTHING:
                unlisted.add((operation.name, name))
    assert unlisted - NODE_FIELDS.keys() == set()


def test_no_operation_or_tool_demands_the_form_of_a_node_id():
    schemas = {name: adapter(each.input_type).json_schema() for name, each in OPERATIONS.items()}
    schemas |= {f"tool {tool.name}": tool.full_schema for tool in TOOLS}
    assert [name for name, each in schemas.items() if ONLY_NODE_IDS.search(json.dumps(each))] == []
    in_tools = {name for tool in TOOLS for name in tool.fields if is_suspect(name)}
    assert in_tools <= AGENT_FIELDS | PROJECT_FIELDS


def parameters_of(command):
    yield from command.params
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from parameters_of(command.get_command(context, name))


def test_each_parameter_of_a_command_that_names_something_takes_any_text():
    found = [each for each in parameters_of(cli) if is_suspect(each.name)]
    passed_on = {"agent", "agent_id", "agent_name", "not_agent", "project", "project_name"}
    resolved_by_member_id = {"to", "node_id", "member"}
    assert {each.name for each in found} - NAME_NOTHING == passed_on | resolved_by_member_id
    for each in found:
        if each.name not in NAME_NOTHING:
            assert each.type.convert("ann on laptop", each, None) == "ann on laptop"


def test_the_setting_that_grants_rights_to_a_node_says_why_it_needs_the_id():
    with pytest.raises(ValidationError, match="any member can give itself that name"):
        Config.model_validate({"erasure": {"officer_nodes": ["laptop"]}})
    config = Config.model_validate({"erasure": {"officer_nodes": ["AB" * 16]}})
    assert config.erasure.officer_nodes == ("ab" * 16,)


def test_a_node_is_never_mistaken_for_one_that_calls_itself_like_its_id():
    honest, impostor, other = b"\x12" * 16, b"\x34" * 16, b"\x56" * 16
    names = {honest: "Laptop", impostor: honest.hex(), other: "laptop"}
    for text in (honest.hex(), id_text(honest), "12121212", "Laptop"):
        assert find_node(text, names) == honest
    with pytest.raises(InvalidInput, match=f"{honest.hex()}, {other.hex()}"):
        find_node("LAPTOP", names)
    with pytest.raises(InvalidInput, match="matches several nodes"):
        find_node("12121212", names | {impostor: "12121212"})
    with pytest.raises(NotFound, match="no member has the name or id 1212;"):
        find_node("1212", names)


async def call(node, operation_name, **fields):
    operation = OPERATIONS[operation_name]
    caller = Call(node.services, node.services.authority, TRUSTED_LOCAL, operation)
    reply = await caller.reply(parse(operation.input_type, fields))
    if reply.stream is not None:
        return json.loads(b"".join([part async for part in reply.stream]).splitlines()[0])
    return json.loads(encode(reply.body))


async def team_of(town, *names):
    """Linked nodes in the project `team` that call themselves so, and the project's id."""
    nodes = [
        await town.node(f"{name}{number}", settings=replace(KEEPS_ALL, name=name))
        for number, name in enumerate(names)
    ]
    project = await town.join("team", *nodes)
    await nodes[0].linked(*nodes[1:])

    async def knows_names():
        return all(nodes[0].mesh.links.roster.name_of(each.id) for each in nodes[1:])

    await until(knows_names, "the names have arrived")
    return *nodes, project


async def writer(node, name, project, reader):
    """An agent of `node` with one memory, which has reached the node `reader`."""
    agent = await node.agent(name, "knitting wool", project, ReadPolicy.SHARED)
    memory = await node.remember(agent, f"wool of {name} on {node.settings.name}")
    await until(lambda: reader.has(memory.id), "the copy has arrived")
    return agent


@pytest.mark.slow
async def test_each_field_for_a_node_refuses_an_unknown_or_ambiguous_name(town):
    server, first, second, project = await team_of(town, "server", "laptop", "laptop")
    await server.agent("mover", "knitting wool", project)
    both = ", ".join(sorted([first.id.hex(), second.id.hex()]))
    for (operation, _), request in NODE_FIELDS.items():
        with pytest.raises(InvalidInput, match=f"laptop matches several nodes.*{both}"):
            await call(server, operation, **request("laptop"))
        with pytest.raises(NotFound, match="no member has the name or id phone"):
            await call(server, operation, **request("phone"))
    assert len(server.projects.resolve("team").nodes) == 3


@pytest.mark.slow
async def test_a_name_stands_for_the_node_of_that_project(town):
    server, laptop, project = await team_of(town, "server", "laptop")
    namesake = await town.node("namesake", settings=replace(KEEPS_ALL, name="laptop"))
    await town.join("other", server, namesake)
    await server.linked(namesake)
    await server.agent("mover", "knitting wool", project)

    async def by_name(operation, field="node_id", node="Laptop"):
        return await call(server, operation, **NODE_FIELDS[operation, field](node))

    assert laptop.id.hex() in (await by_name("add_key_holder"))["holders"]
    assert (await by_name("rotate_project_key", "without"))["holders"] == [server.id.hex()]
    assert (await by_name("search_subject", node="server"))["node_id"] == server.id.hex()
    assert (await by_name("move_agent", "to"))["home"] == laptop.id.hex()
    assert (await by_name("revoke_node"))["revoked"] == laptop.id.hex()
    assert namesake.id in server.projects.resolve("other").nodes


@pytest.mark.slow
async def test_the_name_of_another_nodes_agent_works_as_its_id(town):
    server, laptop, project = await team_of(town, "server", "laptop")
    await server.agent("reader", "knitting wool", project, ReadPolicy.SHARED)
    ann = await writer(laptop, "ann", project, server)

    async def answers(name):
        scope = {"kind": "agent", "id": name}
        listed = await call(server, "list", agent_id="reader", agent=name)
        as_ann = await call(server, "list", agent_id=name)
        recalled = await call(
            server, "recall", query="wool", agent_id="reader", filters={"agent": name}
        )
        return [
            [each["content"] for each in (*listed["memories"], *as_ann["memories"])],
            len(recalled["results"]),
            (await call(server, "report_agent", name=name))["id"],
            (await call(server, "erase", scope=scope, dry_run=True))["plan"]["tiers"],
        ]

    by_id = await answers(id_text(ann.id))
    assert by_id[:3] == [["wool of ann on laptop"] * 2, 1, id_text(ann.id)]
    assert await answers("Ann") == await answers("ann on laptop") == by_id
    with pytest.raises(NotFound, match="only its own node can act for ann on laptop"):
        await call(server, "remove_agent", name="ann")


@pytest.mark.slow
async def test_an_erasure_by_name_never_takes_a_namesake(town):
    server, laptop, phone, project = await team_of(town, "server", "laptop", "phone")
    anns = [await writer(node, "ann", project, server) for node in (laptop, phone)]
    remote_bob = await writer(laptop, "bob", project, server)
    await writer(server, "bob", project, server)

    async def erase(name):
        begun = await call(server, "erase", scope={"kind": "agent", "id": name})
        await driver.drive(server.services.erasure, begun["erasure_id"])
        return begun["erasure_id"]

    async def authors():
        rows = await server.rows("SELECT agent_id FROM live_rows WHERE kind = 'cell'")
        return {row["agent_id"] for row in rows}

    listed = f"ann on laptop ({id_text(anns[0].id)}), ann on phone ({id_text(anns[1].id)})"
    with pytest.raises(InvalidInput, match=re.escape(listed)):
        await erase("ann")
    with pytest.raises(NotFound, match="neither a known name nor an id"):
        await erase("ann on tablet")
    for name in ("ann on laptop", id_text(anns[0].id)):
        with pytest.raises(NoSigningKey, match="its own node can erase the agent ann on laptop"):
            await erase(name)
    assert await erase("bob") == await erase("bob")
    assert await authors() == {remote_bob.id, anns[0].id, anns[1].id}


@pytest.mark.slow
async def test_a_filter_prefers_the_colleague_to_a_local_namesake_in_another_project(town):
    server, laptop, project = await team_of(town, "server", "laptop")
    await server.agent("reader", "knitting wool", project, ReadPolicy.SHARED)
    await server.agent("ann", "knitting wool", await town.join("other", server))
    await writer(laptop, "ann", project, server)
    found = await call(server, "list", agent_id="reader", agent="ann")
    assert [each["content"] for each in found["memories"]] == ["wool of ann on laptop"]
