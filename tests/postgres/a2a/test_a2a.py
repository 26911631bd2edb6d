"""Tasks of agents of other makers, over both bindings of A2A."""

from __future__ import annotations

import json
import sys
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any

import httpx
import pytest
import trio
from a2a.types import a2a_pb2 as types
from a2a.utils.errors import TaskNotCancelableError, TaskNotFoundError

from erasure import driver
from node.a2a import bindings, skills, task_feed, tasks
from node.a2a.operations import tasks as operations
from node.a2a.skills import Sender
from node.access.authority import TRUSTED_LOCAL
from node.asgi.application import Application
from node.memory.forget import forget
from storage.model import ReadPolicy, id_text
from storage.rows.maintenance import a2a_tasks
from tests.support.a2a_calls import (
    JSONRPC,
    REST,
    a2a_client,
    answer_in,
    message,
    refused_for,
    rpc,
    task,
)
from tests.support.services import PORT, Edge, edge, served
from tests.support.watching import SEA, announce, sailors

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres


@pytest.mark.slow
async def test_tasks_of_both_bindings_can_be_read_again(
    served: Edge,
) -> None:
    async def use(binding: str, streaming: bool) -> None:
        async with a2a_client(served, binding, streaming=streaming) as client:

            async def ended(request: types.SendMessageRequest) -> types.Task:
                (event,) = [each async for each in client.send_message(request)]
                assert event.task.status.state == types.TASK_STATE_COMPLETED
                return event.task

            text = f"Alice likes {binding} {streaming}"
            stored = answer_in(await ended(message("remember", content=text)))
            asked = await ended(message("recall", query=text, limit=1))
            (hit,) = answer_in(asked)["results"]
            assert (hit["id"], hit["content"]) == (stored["id"], text)

            again = await client.get_task(types.GetTaskRequest(id=asked.id))
            (memory,) = answer_in(again)["memories"]
            assert (memory["id"], memory["content"]) == (stored["id"], text)
            assert again.context_id == asked.context_id

            gone = await ended(message("forget", ids=[stored["id"]]))
            assert answer_in(gone) == {"forgotten": [stored["id"]], "already": []}
            again = await client.get_task(types.GetTaskRequest(id=asked.id))
            assert answer_in(again) == {"memories": [], "gone": [stored["id"]]}

            wanted = types.ListTasksRequest(page_size=2, context_id=asked.context_id)
            assert [each.id for each in (await client.list_tasks(wanted)).tasks] == [asked.id]
            with pytest.raises(TaskNotFoundError):
                await client.get_task(types.GetTaskRequest(id="unknown"))

    for binding in (JSONRPC, REST):
        for streaming in (False, True):
            await served.asyncio_thread.call(use, binding, streaming)
    kept = await served.world.rows("SELECT payload::text FROM a2a_tasks")
    assert len(kept) == 12
    assert "Alice" not in str(kept)


async def until_silence(answer: httpx.Response) -> AsyncIterator[str]:
    """The lines of a stream up to the first comment."""
    async for line in answer.aiter_lines():
        yield line
        if line.startswith(":"):
            return


async def test_a_subscription_goes_on_where_it_broke_off_until_it_is_cancelled(
    served: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bindings, "KEEP_ALIVE_S", 0.05)
    world = served.world
    project, (ada, _) = await sailors(world, "ada", "bob")

    said: list[str] = []

    async def follow(stream: Any, count: int) -> tuple[str, list[str]]:
        """The id of the task, and the contents of its next deliveries."""
        found: list[str] = []
        task_id = ""
        async with aclosing(stream):
            async for event in stream:
                if event.HasField("task"):
                    task_id = event.task.id
                    said.append(f"{SEA} {len(said)}")
                    await served.asyncio_thread.to_trio(announce, world, ada, project, said[-1])
                else:
                    (part,) = event.artifact_update.artifact.parts
                    found.append(part.data.struct_value["memory"])
                if len(found) == count:
                    break
        return task_id, [each["content"] for each in found]

    async def use() -> None:
        async with a2a_client(served, token=served.token("agent", {"agent": "bob"})) as client:
            task_id, first = await follow(client.send_message(message("watch")), 1)
            assert first == said[:1]
            request = types.SubscribeToTaskRequest(id=task_id)
            _, both = await follow(client.subscribe(request), 2)
            assert both == said[:2]  # the client may not have got the first

            place = f"{served.url}/a2a/rest/tasks/{task_id}:subscribe"
            headers = served.admitted | {"A2A-Version": "1.0"}
            async with (
                httpx.AsyncClient() as http,
                http.stream("GET", place, headers=headers) as raw,
            ):
                lines = [line async for line in until_silence(raw)]
            assert lines[-1] == ": still here"

            events = client.subscribe(request)
            assert (await anext(events)).task.id == task_id
            cancelled = await client.cancel_task(types.CancelTaskRequest(id=task_id))
            assert cancelled.status.state == types.TASK_STATE_CANCELED
            rest = [each async for each in events]
            assert rest[-1].status_update.status.state == types.TASK_STATE_CANCELED
            with pytest.raises(TaskNotCancelableError):
                await client.cancel_task(types.CancelTaskRequest(id=task_id))

    await served.asyncio_thread.call(use)


@pytest.mark.slow
@pytest.mark.parametrize("wish", [{"about": "tax returns"}, {"tags": "urgent"}])
async def test_a_task_keeps_what_its_watch_asked_for(served: Edge, wish: dict[str, str]) -> None:
    world = served.world
    project, (ada, _) = await sailors(world, "ada", "bob")
    token = served.token("agent", {"agent": "bob"})
    watched = await task(served, "watch", wish, token=token)
    await announce(world, ada, project, SEA)
    await world.store(ada, "The tax return is due in May", project_id=project, tags=("urgent",))

    async def first() -> str:
        async with a2a_client(served, token=token) as client:
            request = types.SubscribeToTaskRequest(id=watched["id"])
            async with aclosing(client.subscribe(request)) as events:
                await anext(events)
                (part,) = (await anext(events)).artifact_update.artifact.parts
                return part.data.struct_value["memory"]["content"]

    assert await served.asyncio_thread.call(first) == "The tax return is due in May"


@pytest.mark.slow
async def test_a_task_with_removals_gets_notices(served: Edge) -> None:
    project, (ada, _) = await sailors(served.world, "ada", "bob")
    token = served.token("agent", {"agent": "bob"})
    watched = await task(served, "watch", {"everything": True, "removals": True}, token=token)
    memory = await announce(served.world, ada, project, SEA)

    async def forget_it() -> None:
        await forget(served.world.context, ada, [memory.id])

    async def notice() -> str:
        async with a2a_client(served, token=token) as client:
            request = types.SubscribeToTaskRequest(id=watched["id"])
            async with aclosing(client.subscribe(request)) as events:
                await anext(events)
                await anext(events)
                await served.asyncio_thread.to_trio(forget_it)
                (part,) = (await anext(events)).artifact_update.artifact.parts
                return part.data.struct_value["removed"]

    assert await served.asyncio_thread.call(notice) == id_text(memory.id)


@pytest.mark.slow
async def test_an_erasure_is_a_task_with_a_certificate_and_removes_those_of_its_agent(
    served: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tasks, "POLL_S", 0.01)
    for name in ("ann", "bob"):
        await served.world.agent(name)
        await task(served, "remember", {"content": f"heron of {name}", "agent_id": name})
        await task(served, "recall", {"query": "heron", "agent_id": name})
    officer = served.token("officer")

    async def use() -> None:
        async with a2a_client(served, REST, token=officer) as client:
            asked = message("erase", scope={"kind": "agent", "id": "ann"})
            events = [each async for each in client.send_message(asked)]
            erasure = await client.get_task(types.GetTaskRequest(id=events[0].task.id))
            assert erasure.status.state == types.TASK_STATE_COMPLETED
            assert answer_in(erasure)["certificate"]["payloadType"]
            with pytest.raises(TaskNotCancelableError):
                await client.cancel_task(types.CancelTaskRequest(id=erasure.id))

    await served.asyncio_thread.call(use)
    bob = served.services.agents.resolve("bob")
    left = await served.world.rows("SELECT agent_id FROM a2a_tasks")
    assert left == [(bob.id,)] * 2
    refused = await task(served, "recall", {"query": "heron", "agent_id": "ann"})
    assert refused_for(refused) == "scope_erased"


async def test_a_token_of_one_agent_or_project_finds_no_other_task(edge: Edge) -> None:
    red = await edge.world.project("red")
    await edge.world.agent("alice", ReadPolicy.SHARED, project_id=red)
    await edge.world.agent("bob", ReadPolicy.SHARED)
    edge.configure(auth={"mode": "team"})
    tokens = {
        "alice": edge.token("agent", {"agent": "alice"}, id="tok_alice"),
        "bob": edge.token("agent", {"agent": "bob"}, id="tok_bob"),
        "red": edge.token("operator", {"project": "red"}, id="tok_red"),
        "all": edge.token("admin", id="tok_all"),
    }
    made = {}
    for who, agent in (("alice", "alice"), ("bob", "bob"), ("red", "alice")):
        given = {"content": f"said by {who}", "agent_id": agent}
        made[who] = (await task(edge, "remember", given, token=tokens[who]))["id"]
    reach = {"alice": {"alice", "red"}, "bob": {"bob"}, "red": {"red"}, "all": set(made)}
    missing = await rpc(edge, "GetTask", {"id": "0" * 32}, token=tokens["all"])
    for who, token in tokens.items():
        for owner, task_id in made.items():
            found = await rpc(edge, "GetTask", {"id": task_id}, token=token)
            if owner in reach[who]:
                assert found["artifacts"], (who, owner)
                continue
            assert found == missing, (who, owner)
            for method in ("CancelTask", "SubscribeToTask"):
                refused = await rpc(edge, method, {"id": task_id}, token=token)
                assert refused["error"]["code"] == missing["error"]["code"], (who, owner, method)
        agent = "bob" if who == "bob" else "alice"
        page = await rpc(edge, "ListTasks", {"tenant": agent, "pageSize": 1}, token=token)
        assert page["totalSize"] == len(reach[who] - ({"bob"} if who == "all" else set())), who
        if page["nextPageToken"]:
            more = {"tenant": agent, "pageSize": 1, "pageToken": page["nextPageToken"]}
            after = await rpc(edge, "ListTasks", more, token=token)
            assert {after["tasks"][0]["id"], page["tasks"][0]["id"]} == {made["alice"], made["red"]}


async def test_a_subscription_is_followed_and_cancelled_by_its_maker_or_who_may_modify(
    edge: Edge,
) -> None:
    await edge.world.agent("bob")
    edge.configure(auth={"mode": "team"})
    roles = {"reader": "readonly", "other": "readonly", "agent": "agent"}
    tokens = {who: edge.token(role, {"agent": "bob"}, id=who) for who, role in roles.items()}
    for maker, other, told in (
        ("reader", "other", "forbidden: the task was created with another credential"),
        ("agent", "reader", "forbidden: the task was created with another credential"),
        ("reader", "agent", ""),
        ("other", "other", ""),
    ):
        watched = await task(edge, "watch", {}, token=tokens[maker])
        assert (await rpc(edge, "GetTask", {"id": watched["id"]}, token=tokens[other]))["id"]
        for method in ("SubscribeToTask", "CancelTask") if told else ("CancelTask",):
            answer = await rpc(edge, method, {"id": watched["id"]}, token=tokens[other])
            assert answer.get("error", {"message": ""})["message"].startswith(told), (maker, other)
        found = await rpc(edge, "GetTask", {"id": watched["id"]}, token=tokens[maker])
        state = "TASK_STATE_WORKING" if told else "TASK_STATE_CANCELED"
        assert found["status"]["state"] == state


async def test_what_is_refused_says_why_and_is_not_stored(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    for skill, given, text in (
        ("remember", {"content": 5}, "content must be a string, not 5"),
        ("recall", {"query": "x", "depth": 1}, "unknown field: depth"),
        ("fly", {}, "skill must be one of remember, recall, forget, erase, watch"),
    ):
        refused = await task(edge, skill, given)
        assert refused["status"]["state"] == "TASK_STATE_REJECTED"
        assert refused["status"]["message"]["parts"][0]["text"] == f"invalid: {text}"
    assert await edge.world.value("SELECT count(*) FROM a2a_tasks") == 0

    text = {"messageId": "1", "role": "ROLE_USER", "parts": [{"text": "remember the roof leaks"}]}
    done = (await rpc(edge, "SendMessage", {"message": text}))["task"]
    assert done["artifacts"][0]["parts"][0]["data"]["content"] == "the roof leaks"
    push = {"taskPushNotificationConfig": {"url": "http://127.0.0.1/"}}
    for change, code in (
        ({"message": text | {"taskId": done["id"]}}, -32004),
        ({"message": text | {"taskId": "unknown"}}, -32001),
        ({"message": text | {"contextId": "a text"}}, -32602),
        ({"message": text | {"parts": [{"url": "http://127.0.0.1/"}]}}, -32005),
        ({"message": text, "configuration": push}, -32003),
        ({}, -32602),
    ):
        assert (await rpc(edge, "SendMessage", change))["error"]["code"] == code, change

    for method in ("GetTask", "CancelTask", "SubscribeToTask"):
        assert (await rpc(edge, method, {"id": "\0"}))["error"]["code"] == -32001

    monkeypatch.setattr(a2a_tasks, "MAX_OPEN", 1)
    assert refused_for(await task(edge, "watch", {})) == ""
    assert refused_for(await task(edge, "watch", {})) == "conflict"


async def test_what_would_stop_all_requests_is_refused_before_it_is_read(
    edge: Edge, caplog: pytest.LogCaptureFixture
) -> None:
    """The SDK takes seconds for a body of many values, in the loop that answers everybody."""
    caplog.set_level("CRITICAL", logger="a2a")  # as in a node: the SDK logs what clients send
    text = '{"text": ",, \\" ,,"}'
    for count, status in ((4_000, 200), (5_001, 413)):
        parts = ", ".join([text] * count)
        raw = f'{{"message": {{"messageId": "1", "role": 1, "parts": [{parts}]}}}}'
        headers = {"Content-Type": "application/json", "A2A-Version": "1.0"}
        place = "/a2a/rest/message:send"
        answer = await edge.request("POST", place, content=raw.encode(), headers=headers)
        assert answer.status_code == status, answer.text
    body = {"jsonrpc": "2.0", "id": "\ud800", "method": "GetTask", "params": {"id": "1"}}
    assert (await edge.post("/a2a/jsonrpc", body)).json()["code"] == "invalid"


async def test_an_agent_keeps_a_limited_number_of_ended_tasks(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(operations, "TRIM_SUFFIX", "")  # each time
    monkeypatch.setattr(a2a_tasks, "MAX_ENDED", 2)
    watched = await task(edge, "watch", {})
    made = []
    for _ in range(4):
        edge.world.pass_time(seconds=1)
        made.append((await task(edge, "recall", {"query": "roof"}))["id"])
    left = await edge.world.rows("SELECT task_id FROM a2a_tasks")
    assert {each for (each,) in left} == {watched["id"], *made[2:]}


async def test_a_cancel_ends_a_stream_that_is_about_to_wait(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    watched = await task(edge, "watch", {})
    sender = Sender(edge.services, edge.authority, TRUSTED_LOCAL, 0, "")
    followed = await task_feed.subscribe(sender, watched["id"], 0)

    async def cancelled_meanwhile(*given: object) -> bool:
        followed.end()
        return True

    monkeypatch.setattr(task_feed, "note_delivery", cancelled_meanwhile)
    with trio.fail_after(5):
        assert await followed.read() is None


async def test_a_subscription_outlives_the_process_and_ends_after_seven_days_without_a_reader(
    edge: Edge,
) -> None:
    watched = await task(edge, "watch", {})
    edge.application = Application(edge.services, edge.authority, PORT)
    found = await rpc(edge, "GetTask", {"id": watched["id"]})
    assert found["status"]["state"] == "TASK_STATE_WORKING"
    for days, state in ((7, "TASK_STATE_WORKING"), (1, "TASK_STATE_FAILED")):
        edge.world.pass_time(days=days)
        await edge.services.workers.retention.sweep()
        found = await rpc(edge, "GetTask", {"id": watched["id"]})
        assert found["status"]["state"] == state


async def test_a_new_reader_changes_the_status_of_a_subscription_once_an_hour_at_most(
    edge: Edge,
) -> None:
    watched = await task(edge, "watch", {})
    call = Sender(edge.services, edge.authority, TRUSTED_LOCAL, 0, "").call(operations.get_task)
    first = await rpc(edge, "GetTask", {"id": watched["id"]})
    for seconds, is_same in ((1, True), (3600, False)):
        edge.world.pass_time(seconds=seconds)
        assert await operations.note_delivery(call, watched["id"], 0)
        assert (await rpc(edge, "GetTask", {"id": watched["id"]}) == first) is is_same


async def test_rest_answers_in_the_media_type_of_the_request_and_refuses_files(edge: Edge) -> None:
    plain, own = "application/json", "application/a2a+json"
    for parts, accept, expected in (
        ([{"text": "roof"}], "*/*", (200, plain)),
        ([{"text": "roof"}], own, (200, own)),
        ([], "*/*", (400, plain)),
        ([{"raw": "dGNr"}], "*/*", (415, plain)),
    ):
        body = {"message": {"messageId": "1", "role": "ROLE_USER", "parts": parts}}
        headers = {"Accept": accept, "A2A-Version": "1.0"}
        answer = await edge.post("/a2a/rest/message:send", body, headers=headers)
        assert (answer.status_code, answer.headers["content-type"]) == expected


async def test_the_card_is_open_and_says_when_the_extra_is_missing(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = "/.well-known/agent-card.json"
    card = await edge.get(path, local=False)
    assert card.headers["cache-control"] == "max-age=3600"
    assert card.headers["last-modified"].endswith(" GMT")
    found = card.json()
    assert found["supportedInterfaces"][0]["url"] == f"http://127.0.0.1:{PORT}/a2a/jsonrpc"
    assert not found["capabilities"].get("pushNotifications", False)
    older = {"messageId": "1", "role": "user", "parts": [{"kind": "text", "text": "roof"}]}
    answer = await rpc(edge, "message/send", {"message": older}, version="0.3")
    assert answer["status"]["state"] == "completed"
    refused = await edge.post("/a2a/jsonrpc", {}, local=False)
    assert (refused.status_code, refused.headers["www-authenticate"]) == (401, "Bearer")
    large = {"content": b" " * (3 << 20), "headers": {"Content-Type": "application/json"}}
    assert (await edge.request("POST", "/a2a/rest/message:send", **large)).status_code == 413
    other = {"content": b"{}", "headers": {"Content-Type": "text/plain"}}
    text = await edge.request("POST", "/a2a/rest/message:send", **other)
    assert (text.status_code, text.json()["error"]["code"]) == (415, 415)
    text = await edge.request("POST", "/a2a/jsonrpc", **other)
    assert text.json()["error"]["code"] == -32005
    assert (await edge.get("/a2a/elsewhere")).status_code == 404

    monkeypatch.setitem(sys.modules, "a2a", None)
    edge.application = Application(edge.services, edge.authority, PORT)
    missing = await edge.get(path, local=False)
    assert missing.status_code == 404
    assert "pip install 'a2a-sdk[http-server]" in missing.json()["error"]
    with trio.fail_after(5):
        assert (await edge.get("/health")).status_code == 200


async def test_a_revoked_token_follows_an_erasure_no_further(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tasks, "POLL_S", 0)
    await edge.world.agent("bob")
    begun = await task(edge, "erase", {"scope": {"kind": "agent", "id": "bob"}})
    read = skills.read_to_follow

    async def then_revoked(sender: Sender, task_id: str) -> skills.ShownTask:
        found = await read(sender, task_id)
        edge.authority.revoke(["thief"])
        await driver.drive(edge.services.erasure, task_id)
        return found

    monkeypatch.setattr(skills, "read_to_follow", then_revoked)
    stream = await edge.get(
        f"/a2a/rest/tasks/{begun['id']}:subscribe",
        token=edge.token("officer", id="thief"),
        headers={"A2A-Version": "1.0"},
    )
    assert "payloadType" not in stream.text
    assert "token revoked" in stream.text


async def test_one_token_leaves_open_tasks_for_others(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(a2a_tasks, "MAX_OPEN", 2)
    await edge.world.agent("bob")
    for who, code in (("a", ""), ("a", "conflict"), ("b", ""), ("c", "conflict")):
        token = edge.token("readonly", {"agent": "bob"}, id=who)
        assert refused_for(await task(edge, "watch", {}, token=token)) == code, who


async def test_nesting_and_other_encodings_do_not_hide_values(edge: Edge) -> None:
    nested = json.dumps({"x": [[[[[0]]]]] * 2_500}).encode()
    wide = json.dumps({"\u2200": [0] * 10_001}, ensure_ascii=False).encode("utf-16")
    headers = {"Content-Type": "application/json", "A2A-Version": "1.0"}
    place = "/a2a/rest/message:send"
    answers = [
        await edge.request("POST", place, content=raw, headers=headers) for raw in (nested, wide)
    ]
    assert [each.status_code for each in answers] == [413, 413]


async def test_a_page_of_tasks_ends_at_its_byte_limit(
    edge: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tasks, "PAGE_BYTES", 15_000)
    made: list[str] = []
    for number in range(4):
        edge.world.pass_time(seconds=1)
        made.insert(0, (await task(edge, "remember", {"content": f"{number}" * 10_000}))["id"])
    asked = {"includeArtifacts": True}
    first = await rpc(edge, "ListTasks", asked)
    second = await rpc(edge, "ListTasks", asked | {"pageToken": first["nextPageToken"]})
    pages = [[each["id"] for each in page["tasks"]] for page in (first, second)]
    assert (pages, second["nextPageToken"]) == ([made[:2], made[2:]], "")


async def test_an_integer_beyond_a_double_is_answered_as_a_string(edge: Edge) -> None:
    metadata = {"n": [10**400, -(10**400), 7]}
    await edge.post("/api/memory/remember", {"content": "the roof leaks", "metadata": metadata})
    found = await task(edge, "recall", {"query": "the roof leaks"})
    (hit,) = found["artifacts"][0]["parts"][0]["data"]["results"]
    assert hit["metadata"] == {"n": [str(10**400), str(-(10**400)), 7]}
