"""Sends the requests that `record.py` recorded, and compares the answers."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from operator import itemgetter
from pathlib import Path
from typing import Any

import httpx

from mnemesh import BlockingClient
from tests.upgrade import surface

RELEASES = Path(__file__).with_name("releases")
FIRST = "6989423b"
SECOND = "23549ae6"
THIRD = "d86247df"
FOURTH = "ad64d274"
FIFTH = "50ebb5d7"
SIXTH = "3cc63505"
SEVENTH = "b29d1d19"
EIGHTH = "a7af2228"
NINTH = "478911b8"
COMMITS = (FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH, EIGHTH, NINTH)
HOME = "home"
"""The folder beside the workspaces with the files that were imported, from 0.9 on."""
SPOOLED = "The deploy key is in the blue folder"
"""A prompt that waits in the spool, from 0.3 on."""
SHOP, BANK = "example.com/acme/shop", "example.com/acme/bank"
PROMPTS = {SHOP: "The staging server is called heron", BANK: "The staging server is called otter"}
"""What the hooks captured in two repositories, from 0.4 on."""
TRAVELLER = {"agent_id": "shop", "user_id": "tom"}
CHANGED_SESSIONS = {
    "edited": ("Lyon", "Turin"),
    "forgotten at the start": ("Cork", "Derry"),
    "forgotten in the middle": ("Oslo", "Visby"),
    "forgotten at the end": ("Graz", "Linz"),
}
"""The towns whose exchanges are left in the traveller's sessions, from 0.5 on."""
REMOVED_TOWN = "Quimper"
"""Each of those sessions also had an exchange about this town."""
TEAM = {"a": "ann", "b": "bob", "c": "cleo"}
"""An agent of the project on each node."""
TEAM_NOTES = {
    "edited": "A dinner recipe: steam the leeks for eight minutes",
    "rule": "Never cook dinner with peanuts",
    "outdated": "For dinner, boil the beans for one hour",
    "current": "For dinner, boil the beans for two hours",
}
"""What all three nodes hold, from 0.6 on. The last note corrects the one before it."""
REPORTS = 400
"""Routine reports on the node `c`, from 0.6 on. Its snapshot has their graph."""
TWICE_STORED = ("Basel", "Bern")
"""The towns of the session `stored twice`, which has a superseded copy of the second exchange."""

VOLATILE = frozenset({"access_count", "last_accessed", "last_accessed_at", "overdue"})
"""Fields that change by reading or with time."""
SET_AT_THE_END = frozenset({"ended_at", "summary", "summary_kind", "checkpoint"})
"""Fields of a session."""
CONTEXTS_KEPT = timedelta(days=90)
MAPS = frozenset({"nearness", "drift", "examples"})
"""Objects whose keys are data that depends on timing."""
RPC_HEADERS = {
    "Accept": "application/json, text/event-stream",
    "MCP-Protocol-Version": "2025-11-25",
    "A2A-Version": "1.0",
}
MCP_LISTS = ("tools/list", "resources/list", "resources/templates/list", "prompts/list")


def since(commit: str) -> tuple[str, ...]:
    """A release and all later ones."""
    return COMMITS[COMMITS.index(commit) :]


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 300
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.2)


def exchanges(*towns: str) -> list[dict[str, str]]:
    """A conversation with a question and an answer about each town."""
    messages = []
    for town in towns:
        messages.append({"role": "user", "content": f"Do you deliver to {town}?"})
        messages.append({"role": "assistant", "content": f"Parcels reach {town} in two days."})
    return messages


def deliveries_of(workspace: Path, agent: str, after: int = 0) -> list[list[Any]]:
    """The position and the text of each delivery that a running node keeps for an agent."""
    with BlockingClient(workspace, agent=agent) as client:
        return [[each.seq, each.memory.content] for each in client.watch(after=after, idle_s=2)]


def run_import(command: Sequence[str | Path], files: Path, environment: Mapping[str, str]) -> Any:
    """Run an import in the folder `HOME` of `files`; returns its report.

    An import knows a file by its machine and its path below the home folder. Both are fixed here,
    so that the files are the same ones wherever the archive is unpacked.
    """
    home = files / HOME
    fixed = {"HOME": str(home), "MNEMESH_MACHINE": "recorded"}
    printed = subprocess.check_output(
        [*command, "--json"], cwd=home, env={**environment, **fixed}, timeout=120
    )
    return json.loads(printed)


class Caller:
    """HTTP calls that work with every release."""

    def __init__(self, url: str, token: str | None) -> None:
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        self.http = httpx.Client(base_url=url, headers=headers, timeout=120, trust_env=False)

    def call(self, method: str, route: str, **options: Any) -> Any:
        answer = self.http.request(method, route, **options)
        assert answer.is_success, (route, answer.text)
        return answer.json()

    def get(self, route: str, **query: Any) -> Any:
        return self.call("GET", route, params=query)

    def post(self, route: str, **body: Any) -> Any:
        return self.call("POST", route, json=body)

    def texts_by_id(self, agent: str) -> dict[str, str]:
        """The current memories that an agent reads."""
        listed = self.get("/api/memories", agent_id=agent, limit=200)["memories"]
        return {each["id"]: each["content"] for each in listed}

    def rpc(self, route: str, method: str, params: Mapping[str, Any]) -> Any:
        message = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
        return self.call("POST", route, json=message, headers=RPC_HEADERS)["result"]

    def answer(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Status and JSON of a recorded request; of an error, the code."""
        route, body = request["route"], request["body"]
        headers = RPC_HEADERS if route == "/mcp" else {}
        method = "GET" if body is None else "POST"
        got = self.http.request(method, route, json=body, params=request["query"], headers=headers)
        if "ndjson" in got.headers["content-type"]:
            answer = [json.loads(line) for line in got.text.split("\n") if line]
        else:
            answer = got.json() if got.is_success else {"code": got.json()["code"]}
        return {"status": got.status_code, "answer": answer}

    def surface(self, *, with_mcp: bool = True) -> set[str]:
        lists = [self.rpc("/mcp", method, {}) for method in MCP_LISTS if with_mcp]
        mcp = {key: value for each in lists for key, value in each.items()}
        return surface.served(self.get("/openapi.json"), self.http.get("/metrics").text, mcp)


def replay(http: Caller, recorded: dict[str, Any], kind: str) -> list[str]:
    """How the present answers differ from the recorded `values` or `fields`."""
    found: list[str] = []
    for each in recorded[kind]:
        now, route = http.answer(each), each["route"]
        if route == "/api/memory/export":  # the first release had another order
            for lines in (each["answer"], now["answer"]):
                lines.sort(key=itemgetter("id"))
        if now["status"] != each["status"]:
            found.append(f"{route} answered {each['status']} and answers {now}")
        else:
            found += differences(each["answer"], now["answer"], route, values=kind == "values")
    return sorted(set(found))


def differences(old: Any, new: Any, path: str, *, values: bool) -> Iterator[str]:
    """What `old` has and `new` lacks; without `values`, only names and types of fields count."""
    if isinstance(old, dict) and isinstance(new, dict):
        if path.endswith("/report.records"):  # retention drops expired diffs soon after the start
            old = {tier: count for tier, count in old.items() if tier != "pg.diffs"}
        for key, value in old.items():
            if key not in new:
                yield f"{path}.{key} is missing"
            elif key not in MAPS:
                exact = values and key not in VOLATILE and not _changes_by_itself(old, key)
                yield from differences(value, new[key], f"{path}.{key}", values=exact)
    elif isinstance(old, list) and isinstance(new, list):
        if values and len(old) != len(new):
            yield f"{path} had {len(old)} entries and has {len(new)}"
            return
        for pair in list(zip(old, new, strict=False))[: None if values else 1]:
            yield from differences(*pair, f"{path}[]", values=values)
    elif values:
        if old != new:
            yield f"{path} was {old!r} and is {new!r}"
    elif old is not None and new is not None and _kind(old) is not _kind(new):
        yield f"{path} was {type(old).__name__} and is {type(new).__name__}"


def _changes_by_itself(record: dict[str, Any], key: str) -> bool:
    """Soon after its start, a node ends idle sessions and purges the records of old contexts."""
    if "session" not in record or "ended_at" not in record:
        return False
    if key == "contexts":
        return datetime.now(UTC) - datetime.fromisoformat(record["started_at"]) > CONTEXTS_KEPT
    return record["ended_at"] is None and key in SET_AT_THE_END


def _kind(value: object) -> type:
    return float if type(value) is int else type(value)
