"""Every operation at every interface, with another user's id, token and memory ids.

The requests are generated from the tables of operations, tools, skills and commands, so
new ones are covered as they are added. One with a required field that `seed` has no value for
fails here, as does one that acts as an agent without a `user_id`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, Final

import click
import httpx
import msgspec
import pytest
import trio
from click.testing import CliRunner

from mnemesh.client.wire import messages
from node.a2a.skills import SKILLS
from node.access.tokens import Permission
from node.api.operation import Operation
from node.api.table import OPERATIONS
from node.cli import transport
from node.cli.main import cli
from node.mcp.catalog import TOOLS
from tests.support.a2a_calls import refused_for, rpc, task
from tests.support.mcp_calls import tool
from tests.support.port import Port, Raw, call, port
from tests.support.services import Edge, edge, served
from tests.support.users import OTHER, OWNER, SECRET, over_http, rows_of_owner, seed

__all__ = ["edge", "port", "served"]

pytestmark = pytest.mark.postgres

WITHOUT_USERS: Final = {
    "list_projects": "names projects only",
    "retire_agent": "ends an agent for all of its users",
    "list_users": "is only for those who see all users",
}
"""Operations within an agent or project that cannot be called for a user."""
SHOW_NOTHING: Final = frozenset(
    {
        *("get_agent", "agent_identity"),  # the same for all users
        *("totals", "graph_totals", "refresh_items"),  # numbers
        "overview",  # only labels; tested in `test_overview.py`
        "find_speakers",  # only names that the caller gave; tested in `test_user_list.py`
        "entity_health",  # empty until contexts were compared with prompts
        "map_memories",  # computed by a subprocess; tested in `test_users.py`
    }
)
"""Reads whose result has no text or id of the user who calls them."""
ENDLESS: Final = frozenset({"watch", "map"})
"""Operations and commands that wait for something; tested in `test_users.py`."""
ERASING: Final = frozenset({"erase_agent", "erase_self", "erase_user", "retire_agent"})
"""They would end the test's agent or token, so only their refusal is tested."""
PRIVILEGED: Final = {Permission.ADMIN, Permission.ERASE, Permission.AUDIT}


def is_privileged(operation: Operation[Any, Any]) -> bool:
    """Whether only admins and privacy officers may call it; they see all users."""
    need = operation.need
    return {*(need if isinstance(need, tuple) else [need])} <= PRIVILEGED


ROUTED: Final = sorted(
    (
        each
        for each in OPERATIONS.values()
        if each.route and each.name not in ENDLESS | ERASING and not is_privileged(each)
    ),
    key=lambda each: each.need != Permission.RECALL,
)
"""Reads come first, before the caller has data of the same names."""
FOR_USERS: Final = [each for each in ROUTED if hasattr(each.input_type, "user_id")]


async def token_of(edge: Edge, role: str = "agent", **more: Any) -> str:
    scope = {"agent": "default"} if role == "agent" else "all"
    made = await edge.post("/api/auth/token", {"role": role, "scope": scope, **more})
    return str(made.json()["token"])


def as_general(operation: Operation[Any, Any], given: dict[str, Any]) -> dict[str, Any]:
    """An input without a user, with the mark that keeps a write from being refused at once."""
    return given | {"general": True} if hasattr(operation.input_type, "general") else given


def test_every_operation_that_acts_as_an_agent_takes_a_user() -> None:
    lacking = {
        name
        for name, each in OPERATIONS.items()
        if not each.knows_users
        and (hasattr(each.input_type, "agent_id") or each.reach == "within")
        and not is_privileged(each)
    }
    assert lacking == WITHOUT_USERS.keys()


@pytest.mark.slow
async def test_the_generated_reads_find_the_data_for_its_owner(edge: Edge) -> None:
    seeded = await seed(edge)
    silent = set()
    for operation in (each for each in ROUTED if each.need == Permission.RECALL):
        if not operation.knows_users:
            continue
        user = {"user_id": OWNER} if operation in FOR_USERS else {}
        for given in seeded.inputs(operation):
            if seeded.leaks(given, await answer_of(edge, operation, given | user)):
                break
        else:
            silent.add(operation.name)
    assert silent == SHOW_NOTHING


async def answer_of(
    edge: Edge, operation: Operation[Any, Any], given: dict[str, Any], token: str | None = None
) -> str:
    response = await over_http(edge, operation, given, token)
    assert response.status_code < 500, (operation.name, given, response.text)
    return response.text


async def test_no_operation_leaks_over_http(edge: Edge) -> None:
    seeded = await seed(edge)
    bound, operator = await token_of(edge, user_id=OTHER), await token_of(edge, "operator")
    before = await rows_of_owner(edge)
    for operation in ROUTED:
        for given in seeded.inputs(operation):
            callers = [(as_general(operation, given), operator), (given, bound)]
            if operation in FOR_USERS:
                callers.append((given | {"user_id": OTHER}, operator))
            for sent, token in callers:
                response = await answer_of(edge, operation, sent, token)
                assert not seeded.leaks(sent, response), (operation.name, sent, response)
    assert await rows_of_owner(edge) == before

    for operation in FOR_USERS:
        given = seeded.inputs(operation)[-1]
        attempts = [(given | {"user_id": OWNER}, bound)]
        if hasattr(operation.input_type, "all_users"):
            attempts += [(given | {"all_users": True}, each) for each in (bound, operator)]
        for sent, token in attempts:
            refused = await over_http(edge, operation, sent, token)
            assert refused.status_code == 403 or '"forbidden"' in refused.text, operation.name
        for bad in ("", "u" * 257):
            refused = await over_http(edge, operation, given | {"user_id": bad})
            assert re.search("(user_id|to_user) must", refused.text), (operation.name, refused.text)
    for operation in OPERATIONS.values():
        if operation.route and not operation.knows_users:
            path = re.sub(r"{\w+}", "1", operation.route.path)
            refused = await edge.request(operation.route.method, path, token=bound)
            assert refused.status_code == 403, operation.name
    erasure = {"user_id": OWNER, "agent_id": "default"}
    assert (await edge.post("/api/erasures/user", erasure, token=bound)).status_code == 403
    assert await rows_of_owner(edge) == before


async def heard(raw: Raw, request: messages.Invoke, users: messages.Users | None) -> str:
    """The reply to a request as text."""
    await raw.say(msgspec.structs.replace(request, users=users))
    body = b""
    while isinstance(reply := await raw.hear(), messages.ResultPart):
        body += reply.data
    if isinstance(reply, messages.Failed):
        assert reply.code != "internal", request
        return f"{reply.code}: {reply.text}"
    return (body + reply.data).decode(errors="replace")


@pytest.mark.slow
async def test_no_message_leaks_on_the_agent_port(port: Port) -> None:
    edge = port.edge
    seeded = await seed(edge)
    local, bound = await port.raw(), await port.raw(hello=False)
    await bound.say(messages.Hello(messages.VERSION, token=await token_of(edge, user_id=OTHER)))
    assert isinstance(await bound.hear(), messages.Welcome)
    assert SECRET in await heard(local, call(1, "list"), messages.Users(OWNER))
    before = await rows_of_owner(edge)
    requests = [call(1, each.name, **given) for each in FOR_USERS for given in seeded.inputs(each)]
    for request in requests:
        for raw, users in ((local, messages.Users(OTHER)), (bound, None)):
            reply = await heard(raw, request, users)
            assert not seeded.leaks(request.input.decode(), reply), (request, users, reply)
        assert "forbidden" in await heard(bound, request, messages.Users(OWNER)), request
    assert await rows_of_owner(edge) == before


@pytest.mark.slow
async def test_no_tool_or_skill_leaks(edge: Edge) -> None:
    seeded = await seed(edge)
    bound = await token_of(edge, user_id=OTHER)
    any_user = {"place": "/mcp?any_user=true"}
    assert SECRET in str(await tool(edge, "list_memories", {"user_id": OWNER}, **any_user))
    await edge.services.recall_log.store()
    before = await rows_of_owner(edge)
    in_url = {"place": f"/mcp?user={OTHER}"}
    for each in TOOLS:
        for given in seeded.requests(each.required, each.fields.keys() - {*each.required}):
            for user, how in (
                ({}, {"place": "/mcp?general=true"}),
                ({"user_id": OTHER}, any_user),
                ({}, in_url),
                ({}, {"token": bound}),
            ):
                answer = await tool(edge, each.name, given | user, **how)
                assert answer.get("code") != "internal", (each.name, given)
                assert not seeded.leaks(given, str(answer)), (each.name, given, answer)
        given = next(seeded.requests(each.required, ()))
        for how in ({}, in_url, {"token": bound}):
            answer = await tool(edge, each.name, given | {"user_id": OWNER}, **how)
            assert answer["code"] == "forbidden", each.name
        assert "user_id must" in (await tool(edge, each.name, given | {"user_id": ""}))["error"]

    owners_task = {"id": seeded.values["id"][-2]}
    for name, skill in SKILLS.items():
        if is_privileged(skill.operation):
            continue
        for given in seeded.inputs(skill.operation):
            general = as_general(skill.operation, given)
            for sent, token in (
                (general, None),
                (given | {"user_id": OTHER}, None),
                (given, bound),
            ):
                answer = await task(edge, name, sent, token=token)
                assert not seeded.leaks(given, str(answer)), (name, given, answer)
            answer = await task(edge, name, given | {"user_id": OWNER}, token=bound)
            assert refused_for(answer) == "forbidden", name
    for token in (None, bound):
        for method in ("GetTask", "CancelTask", "SubscribeToTask"):
            assert "error" in await rpc(edge, method, owners_task, token=token), method
        listed = await rpc(edge, "ListTasks", {"includeArtifacts": True}, token=token)
        assert listed["tasks"]
        assert not seeded.leaks({}, str(listed)) - {*seeded.values["ids"][0]}
    assert await rows_of_owner(edge) == before


def commands(
    group: click.Group, path: tuple[str, ...] = ()
) -> Iterator[tuple[tuple[str, ...], click.Command]]:
    context = click.Context(group)
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        assert command is not None
        if isinstance(command, click.Group):
            yield from commands(command, (*path, name))
        else:
            yield (*path, name), command


@pytest.mark.slow
async def test_every_request_of_a_command_names_its_user(
    served: Edge, monkeypatch: pytest.MonkeyPatch, tmp_path: Any
) -> None:
    seeded = await seed(served)
    before = await rows_of_owner(served)
    sent: list[httpx.Request] = []
    send = transport.Address.send

    def recorded(address: transport.Address, request: transport.Request) -> transport.Response:
        sent.append(httpx.Request(request.method, request.path, content=request.body))
        return send(address, request)

    monkeypatch.setattr(transport.Address, "send", recorded)
    file = tmp_path / "lines.jsonl"
    file.write_text('{"content": "A line", "operation": "pin_entity", "payload": {}}\n')
    memory = seeded.values["id"][0]
    known = {name: str(each[0]) for name, each in seeded.values.items()}
    known |= {"memory_id": memory, "ids": memory, "sources": str(file), "file": str(file)}
    routes = [
        (each.route.method, re.sub(r"{\w+}", "[^/]+", each.route.path))
        for each in FOR_USERS
        if each.route
    ]
    checked = 0
    for path, command in commands(cli):
        if not any(each.name == "user_id" and not each.expose_value for each in command.params):
            continue
        if path[0] in ENDLESS:
            continue
        positional = [each for each in command.params if isinstance(each, click.Argument)]
        given = [known.get(each.name or "", "Harbour") for each in positional]
        sent.clear()
        runner = CliRunner(env=served.environment)
        result = await trio.to_thread.run_sync(runner.invoke, cli, [*path, *given, "--user", OTHER])
        assert not seeded.leaks(given, result.output), (path, result.output)
        for request in sent:
            if any(
                request.method == method and re.fullmatch(form, request.url.path)
                for method, form in routes
            ):
                named = request.url.params.get("user_id", "") + request.content.decode()
                assert OTHER in named, (path, request.url)
                checked += 1
    assert checked > 30
    assert await rows_of_owner(served) == before
