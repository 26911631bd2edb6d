"""The web page, monitoring, MCP, A2A, the hooks and the commands."""

from __future__ import annotations

import json
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from ops.bench.breadth.call import Call, Job
from ops.bench.breadth.store import AGENT, Store, new_name
from ops.mesh.nodes import NodeFailed

MCP_HELLO: Final = {
    "protocolVersion": "2025-06-18",
    "capabilities": {},
    "clientInfo": {"name": "breadth", "version": "1"},
}
CODER: Final = "coder"


def page(store: Store) -> Iterator[Call]:
    def draw_map() -> None:
        route = "/api/embeddings/projection"
        while b'"computing"' in store.get(route, agent_id=AGENT, limit=20_000)[:40]:
            time.sleep(0.5)

    newest = {"agent_id": "helper0", "about": "helper0", "all_users": "true", "limit": 1}
    totals = partial(store.get, "/api/totals", agent_id=AGENT, all_users="true")
    yield Call("page, totals", totals, Job.EVERY_ROW)
    yield Call("page, agents", partial(store.get, "/api/agents"), Job.TENFOLD)
    yield Call("page, newest of an agent", partial(store.get, "/api/memories", **newest))
    yield Call("page, map", draw_map, Job.TENFOLD)
    audit = partial(store.post, "/api/audit/graph", repair=False)
    yield Call("audit of the index", audit, Job.EVERY_ROW)
    for route in ("/health", "/metrics", "/api/status", "/api/members", "/api/projects"):
        yield Call(f"GET {route}", partial(store.get, route))


def protocols(store: Store) -> Iterator[Call]:
    started: list[subprocess.Popen[str]] = []

    def send(method: str, params: object) -> None:
        line = json.dumps(_message(method, params))
        answer = json.loads(store.exchange(started[-1], line))
        if "result" not in answer or answer["result"].get("isError"):
            raise NodeFailed(f"MCP {method}: {answer}")

    def start() -> None:
        started.append(store.serve(sys.executable, "-m", "mnemesh", "mcp", "--agent", "helper0"))
        send("initialize", MCP_HELLO)

    def tool(name: str, **arguments: object) -> None:
        if not started:
            start()
        send("tools/call", {"name": name, "arguments": arguments})

    def recall_over_http() -> object:
        params = {"name": "recall", "arguments": {"query": store.question()}}
        headers = {"Accept": "application/json, text/event-stream"}
        return store.request("POST", "/mcp?agent=helper0", _message("tools/call", params), headers)

    def recall_over_a2a() -> object:
        data = {"skill": "recall", "query": store.question(), "agent_id": AGENT}
        message = {"messageId": new_name(), "role": "ROLE_USER", "parts": [{"data": data}]}
        headers = {"A2A-Version": "1.0"}
        return store.request("POST", "/a2a/rest/message:send", {"message": message}, headers)

    yield Call("MCP, start", start)
    yield Call("MCP, recall", lambda: tool("recall", query=store.question()))
    yield Call("MCP, context", lambda: tool("context", query=store.question()))
    yield Call("MCP, remember", lambda: tool("remember", content=store.text()))
    yield Call("MCP, list", partial(tool, "list_memories"))
    yield Call("MCP, status", partial(tool, "memory_status"))
    yield Call("MCP over HTTP, recall", recall_over_http)
    yield Call("A2A, recall", recall_over_a2a)


def hooks(store: Store) -> Iterator[Call]:
    session = str(uuid.uuid4())
    transcript = store.home / f"{session}.jsonl"

    def hook(event: str, **fields: object) -> None:
        settings = json.loads((store.home / ".claude" / "settings.json").read_text("utf-8"))
        (group,) = settings["hooks"][event]
        fields |= {"hook_event_name": event, "session_id": session, "cwd": str(store.home)}
        fields |= {"transcript_path": str(transcript)}
        printed = store.run("sh", "-c", group["hooks"][0]["command"], stdin=json.dumps(fields))
        if problem := json.loads(printed or "{}").get("systemMessage"):
            raise NodeFailed(f"the hook {event}: {problem}")

    def log(turns: int) -> None:
        with transcript.open("a", encoding="utf-8") as file:
            for turn in store.chat(turns):
                line = {"type": turn["role"], "uuid": str(uuid.uuid4()), "message": turn}
                print(json.dumps(line | {"sessionId": session, "entrypoint": "cli"}), file=file)

    def stop(_: object = None) -> None:
        hook("Stop")
        store.wait_until_idle(30)  # the node stores the turns after the hook has ended

    def talk() -> None:
        if not transcript.exists():
            store.project.agent(CODER).ping()
            store.command("hooks", "install", "claude-code", "--agent", CODER)
            log(store.count(100))
            stop()
        log(2)

    yield Call("hook, start", lambda _: hook("SessionStart", source="startup"), prepare=talk)
    yield Call(
        "hook, prompt", lambda _: hook("UserPromptSubmit", prompt=store.question()), prepare=talk
    )
    yield Call("hook, stop", stop, prepare=talk)


def commands(store: Store) -> Iterator[Call]:
    def script() -> object:
        code = "import mnemesh, sys; mnemesh.BlockingClient(sys.argv[1]).recall(sys.argv[2])"
        return store.run(sys.executable, "-c", code, store.node.workspace, store.question())

    as_agent = "--agent", "helper0"
    yield Call("script with one recall", script)
    yield Call("mnemesh recall", lambda: store.command("recall", store.question(), *as_agent))
    yield Call("mnemesh remember", lambda: store.command("remember", store.text(), *as_agent))
    yield Call("mnemesh list", partial(store.command, "list", *as_agent))
    yield Call("mnemesh user list", partial(store.command, "user", "list", "--agent", AGENT))
    for name in ("--help", "members", "status", "doctor"):
        yield Call(f"mnemesh {name}", partial(store.command, name))


def _message(method: str, params: object) -> dict[str, Any]:
    return {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
