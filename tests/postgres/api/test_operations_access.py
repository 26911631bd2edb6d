"""Who may run which operation, over every route and every message that leads to it.

`JUDGED` is the whole policy of roles; `test_targets.py` has that of agents, projects and memories.
An operation, a route or a message that it does not cover fails.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

import pytest

from mnemesh.client.wire import messages
from node.a2a.skills import SKILLS
from node.access.authority import Credential, authorize
from node.access.refusals import AccessDenied
from node.agentport import listener
from node.api.table import OPERATIONS
from node.http.openapi import ALL_ROUTES
from node.http.routes import ServedRoute
from node.mcp.catalog import TOOLS
from tests.support.a2a_calls import refused_for, rpc, task
from tests.support.mcp_calls import tool
from tests.support.port import Port, port
from tests.support.services import Edge, edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres

ALICE: Final = {"agent": "alice"}
RED: Final = {"project": "red"}
CREDENTIALS: Final[dict[str, tuple[str, str | Mapping[str, str]]]] = {
    "admin": ("admin", "all"),
    "officer": ("officer", "all"),
    "operator": ("operator", "all"),
    "readonly": ("readonly", "all"),
    "agent": ("agent", ALICE),
    "project": ("operator", RED),
    "warden": ("officer", RED),
    "expired": ("admin", "all"),
    "revoked": ("admin", "all"),
    "none": ("", "all"),
}
"""Role and scope; the last three are no valid credential."""

JUDGED: Final = """
                      admin officer operator readonly agent project warden expired revoked none
remember              yes   403     yes      403      yes   yes     403    401     401     401
remember_batch        yes   403     yes      403      yes   yes     403    401     401     401
import_memories       yes   403     yes      403      yes   yes     403    401     401     401
list_imported         yes   403     yes      yes      yes   yes     403    401     401     401
place_imported        yes   403     yes      403      yes   yes     403    401     401     401
check_import          yes   403     yes      403      yes   yes     403    401     401     401
context               yes   403     yes      yes      yes   yes     403    401     401     401
profile               yes   403     yes      yes      yes   yes     403    401     401     401
start_session         yes   403     yes      403      yes   yes     403    401     401     401
append_turns          yes   403     yes      403      yes   yes     403    401     401     401
end_session           yes   403     yes      403      yes   yes     403    401     401     401
list_sessions         yes   403     yes      yes      yes   yes     403    401     401     401
list_users            yes   yes     403      403      403   403     yes    401     401     401
find_speakers         yes   403     yes      yes      yes   yes     403    401     401     401
totals                yes   403     yes      yes      yes   yes     403    401     401     401
get_session           yes   403     yes      yes      yes   yes     403    401     401     401
forget_exchanges      yes   403     yes      403      yes   yes     403    401     401     401
forget_session        yes   403     yes      403      yes   yes     403    401     401     401
recall                yes   403     yes      yes      yes   yes     403    401     401     401
search                yes   403     yes      yes      yes   yes     403    401     401     401
get                   yes   403     yes      yes      yes   yes     403    401     401     401
get_many              yes   403     yes      yes      yes   yes     403    401     401     401
history               yes   403     yes      yes      yes   yes     403    401     401     401
list                  yes   403     yes      yes      yes   yes     403    401     401     401
list_by_source        yes   403     yes      yes      yes   yes     403    401     401     401
overview              yes   403     yes      yes      yes   yes     403    401     401     401
find                  yes   403     yes      yes      yes   yes     403    401     401     401
diff                  yes   403     yes      yes      yes   yes     403    401     401     401
versions              yes   403     yes      yes      yes   yes     403    401     401     401
news                  yes   403     yes      yes      yes   yes     403    401     401     401
export_memories       yes   403     yes      yes      yes   yes     403    401     401     401
watch                 yes   403     yes      yes      yes   yes     403    401     401     401
modify                yes   403     yes      403      yes   yes     403    401     401     401
delete                yes   403     yes      403      yes   yes     403    401     401     401
forget                yes   403     yes      403      yes   yes     403    401     401     401
recover               yes   403     yes      403      yes   yes     403    401     401     401
put_items             yes   403     yes      403      yes   yes     403    401     401     401
get_items             yes   403     yes      yes      yes   yes     403    401     401     401
delete_items          yes   403     yes      403      yes   yes     403    401     401     401
search_items          yes   403     yes      yes      yes   yes     403    401     401     401
refresh_items         yes   403     yes      yes      yes   yes     403    401     401     401
list_namespaces       yes   403     yes      yes      yes   yes     403    401     401     401
list_entities         yes   403     yes      yes      yes   yes     403    401     401     401
browse_entities       yes   403     yes      yes      yes   yes     403    401     401     401
list_pinned_entities  yes   403     yes      yes      yes   yes     403    401     401     401
get_entity            yes   403     yes      yes      yes   yes     403    401     401     401
browse_entity         yes   403     yes      yes      yes   yes     403    401     401     401
outline_entity        yes   403     yes      yes      yes   yes     403    401     401     401
list_aspects          yes   403     yes      yes      yes   yes     403    401     401     401
browse_aspects        yes   403     yes      yes      yes   yes     403    401     401     401
browse_groups         yes   403     yes      yes      yes   yes     403    401     401     401
browse_claims         yes   403     yes      yes      yes   yes     403    401     401     401
expand_entity         yes   403     yes      yes      yes   yes     403    401     401     401
expand_sessions       yes   403     yes      yes      yes   yes     403    401     401     401
entity_health         yes   403     yes      yes      yes   yes     403    401     401     401
check_graph           yes   403     yes      yes      yes   yes     403    401     401     401
draw_graph            yes   403     yes      yes      yes   yes     403    401     401     401
draw_network          yes   403     yes      yes      yes   yes     403    401     401     401
last_walk             yes   403     yes      yes      yes   yes     403    401     401     401
list_communities      yes   403     yes      yes      yes   yes     403    401     401     401
graph_totals          yes   403     yes      yes      yes   yes     403    401     401     401
list_claims           yes   403     yes      yes      yes   yes     403    401     401     401
browse_values         yes   403     yes      yes      yes   yes     403    401     401     401
claim_versions        yes   403     yes      yes      yes   yes     403    401     401     401
claim_version         yes   403     yes      yes      yes   yes     403    401     401     401
claim_evidence        yes   403     yes      yes      yes   yes     403    401     401     401
explain_claim         yes   403     yes      yes      yes   yes     403    401     401     401
list_links            yes   403     yes      yes      yes   yes     403    401     401     401
get_link              yes   403     yes      yes      yes   yes     403    401     401     401
list_aliases          yes   403     yes      yes      yes   yes     403    401     401     401
list_assertions       yes   403     yes      yes      yes   yes     403    401     401     401
get_assertion         yes   403     yes      yes      yes   yes     403    401     401     401
list_contradictions   yes   403     yes      yes      yes   yes     403    401     401     401
get_contradiction     yes   403     yes      yes      yes   yes     403    401     401     401
list_proposals        yes   403     yes      yes      yes   yes     403    401     401     401
list_conflicts        yes   403     yes      yes      yes   yes     403    401     401     401
get_evidence          yes   403     yes      yes      yes   yes     403    401     401     401
get_proposal          yes   403     yes      yes      yes   yes     403    401     401     401
change_ontology       yes   403     yes      403      yes   yes     403    401     401     401
propose_change        yes   403     yes      403      yes   yes     403    401     401     401
pin_entity            yes   403     yes      403      yes   yes     403    401     401     401
unpin_entity          yes   403     yes      403      yes   yes     403    401     401     401
add_alias             yes   403     yes      403      yes   yes     403    401     401     401
remove_alias          yes   403     yes      403      yes   yes     403    401     401     401
plan_merge            yes   403     yes      403      yes   yes     403    401     401     401
add_assertion         yes   403     yes      403      yes   yes     403    401     401     401
supersede_assertion   yes   403     yes      403      yes   yes     403    401     401     401
archive_assertion     yes   403     yes      403      yes   yes     403    401     401     401
link_assertion        yes   403     yes      403      yes   yes     403    401     401     401
extract_facts         yes   403     yes      403      yes   yes     403    401     401     401
consolidate           yes   403     yes      403      yes   yes     403    401     401     401
repair_duplicates     yes   403     yes      403      yes   yes     403    401     401     401
change_ontology_batch yes   403     yes      403      yes   yes     403    401     401     401
propose_changes       yes   403     yes      403      yes   yes     403    401     401     401
approve_proposal      yes   403     yes      403      yes   yes     403    401     401     401
refuse_proposal       yes   403     yes      403      yes   yes     403    401     401     401
pipeline_state        yes   403     yes      403      403   403     403    401     401     401
retry_jobs            yes   403     403      403      403   403     403    401     401     401
list_decisions        yes   403     yes      yes      yes   yes     403    401     401     401
settle_decision       yes   403     yes      403      yes   yes     403    401     401     401
map_memories          yes   403     yes      yes      yes   yes     403    401     401     401
agent_identity        yes   403     yes      yes      yes   yes     403    401     401     401
usage                 yes   403     yes      403      403   403     403    401     401     401
get_task              yes   403     yes      yes      yes   yes     403    401     401     401
list_tasks            yes   403     yes      yes      yes   yes     403    401     401     401
cancel_task           yes   403     yes      yes      yes   yes     403    401     401     401
latency               yes   403     yes      403      403   403     403    401     401     401
recent_errors         yes   403     yes      403      403   403     403    401     401     401
recall_log            yes   403     yes      403      403   403     403    401     401     401
connect               yes   yes     yes      yes      yes   yes     yes    401     401     401
list_agents           yes   yes     yes      yes      yes   yes     yes    401     401     401
get_agent             yes   403     yes      yes      yes   yes     403    401     401     401
put_agent             yes   403     403      403      403   403     403    401     401     401
retire_agent          yes   403     yes      403      yes   yes     403    401     401     401
remove_agent          yes   403     403      403      403   403     403    401     401     401
move_agent            yes   403     403      403      403   403     403    401     401     401
adopt_agent           yes   403     403      403      403   403     403    401     401     401
get_project           yes   yes     yes      yes      yes   yes     yes    401     401     401
list_projects         yes   yes     yes      yes      yes   yes     yes    401     401     401
create_project        yes   403     403      403      403   403     403    401     401     401
join_project          yes   403     403      403      403   403     403    401     401     401
admit_node            yes   403     403      403      403   403     403    401     401     401
revoke_node           yes   403     403      403      403   403     403    401     401     401
declare_wiped         yes   403     403      403      403   403     403    401     401     401
issue_ticket          yes   403     403      403      403   403     403    401     401     401
list_tickets          yes   403     403      403      403   403     403    401     401     401
revoke_ticket         yes   403     403      403      403   403     403    401     401     401
redeem_ticket         yes   403     403      403      403   403     403    401     401     401
configure_gossip      yes   403     403      403      403   403     403    401     401     401
add_key_holder        yes   403     403      403      403   403     403    401     401     401
rotate_project_key    yes   403     403      403      403   403     403    401     401     401
rotate_node_key       yes   403     403      403      403   403     403    401     401     401
explain_delivery      yes   403     403      403      403   403     403    401     401     401
share_project         yes   403     403      403      403   403     403    401     401     401
set_address           yes   403     403      403      403   403     403    401     401     401
forget_user_graph     yes   403     403      403      403   403     403    401     401     401
erase                 yes   yes     403      403      403   403     yes    401     401     401
erase_agent           yes   yes     yes      403      yes   yes     yes    401     401     401
erase_self            yes   403     yes      403      yes   yes     403    401     401     401
erase_user            yes   yes     yes      403      yes   yes     yes    401     401     401
find_users            yes   yes     403      403      403   403     yes    401     401     401
locate_user           yes   yes     403      403      403   403     yes    401     401     401
report_user           yes   yes     403      403      403   403     yes    401     401     401
export_user           yes   yes     403      403      403   403     yes    401     401     401
export_user_records   yes   yes     403      403      403   403     yes    401     401     401
collect_user          yes   yes     403      403      403   403     yes    401     401     401
copy_user             yes   yes     403      403      403   403     yes    401     401     401
copy_matches          yes   yes     403      403      403   403     yes    401     401     401
restrict_user         yes   yes     403      403      403   403     403    401     401     401
unrestrict_user       yes   yes     403      403      403   403     403    401     401     401
hold_user             yes   yes     403      403      403   403     403    401     401     401
erase_selection       yes   yes     403      403      403   403     yes    401     401     401
clean_files           yes   yes     403      403      403   403     403    401     401     401
reopen                yes   yes     403      403      403   403     yes    401     401     401
list_erasures         yes   yes     403      403      403   403     yes    401     401     401
get_erasure           yes   yes     403      403      403   403     yes    401     401     401
open_memory           yes   yes     403      403      403   403     403    401     401     401
review_erasure        yes   yes     403      403      403   403     yes    401     401     401
erasure_evidence      yes   yes     403      403      403   403     yes    401     401     401
erasure_page          yes   yes     403      403      403   403     yes    401     401     401
erasure_certificate   yes   yes     403      403      403   403     yes    401     401     401
erasure_closure       yes   yes     403      403      403   403     yes    401     401     401
erasure_proof         yes   yes     403      403      403   403     yes    401     401     401
erasure_head          yes   yes     403      403      403   403     yes    401     401     401
erasure_trust         yes   yes     403      403      403   403     yes    401     401     401
erasure_receipts      yes   yes     403      403      403   403     yes    401     401     401
erasure_addenda       yes   yes     403      403      403   403     yes    401     401     401
report_agent          yes   yes     403      403      403   403     yes    401     401     401
search_subject        yes   yes     403      403      403   403     yes    401     401     401
report_subject        yes   yes     403      403      403   403     yes    401     401     401
add_request           yes   yes     403      403      403   403     403    401     401     401
list_requests         yes   yes     403      403      403   403     403    401     401     401
get_request           yes   yes     403      403      403   403     403    401     401     401
request_letter        yes   yes     403      403      403   403     403    401     401     401
change_request        yes   yes     403      403      403   403     403    401     401     401
restrict              yes   yes     403      403      403   403     403    401     401     401
lift_restriction      yes   yes     403      403      403   403     403    401     401     401
list_restricted       yes   yes     403      403      403   403     403    401     401     401
end_restriction       yes   yes     403      403      403   403     403    401     401     401
list_restrictions     yes   yes     403      403      403   403     403    401     401     401
user_orders           yes   yes     403      403      403   403     403    401     401     401
place_hold            yes   yes     403      403      403   403     403    401     401     401
list_holds            yes   yes     403      403      403   403     403    401     401     401
release_hold          yes   yes     403      403      403   403     403    401     401     401
ledger_head           yes   yes     403      403      403   403     403    401     401     401
ledger_entries        yes   yes     403      403      403   403     403    401     401     401
ledger_growth         yes   yes     403      403      403   403     403    401     401     401
check_ledger          yes   yes     403      403      403   403     403    401     401     401
settle_fork           yes   yes     403      403      403   403     403    401     401     401
erasure_log           yes   yes     403      403      403   403     yes    401     401     401
health                yes   yes     yes      yes      yes   yes     yes    yes     yes     yes
links                 yes   yes     yes      yes      yes   yes     yes    yes     yes     yes
ready                 yes   yes     yes      yes      yes   yes     yes    yes     yes     yes
whoami                yes   yes     yes      yes      yes   yes     yes    yes     yes     yes
describe              yes   yes     yes      yes      yes   yes     yes    401     401     401
docs_page             yes   yes     yes      yes      yes   yes     yes    401     401     401
metrics               yes   403     yes      403      403   403     403    401     401     401
status                yes   403     yes      403      403   403     403    401     401     401
node_identity         yes   403     yes      403      403   403     403    401     401     401
copies                yes   403     yes      403      403   403     403    401     401     401
members               yes   403     yes      403      403   403     403    401     401     401
reload                yes   403     403      403      403   403     403    401     401     401
get_model             yes   403     yes      403      403   403     403    401     401     401
use_model             yes   403     403      403      403   403     403    401     401     401
cancel_model_switch   yes   403     403      403      403   403     403    401     401     401
issue_token           yes   403     403      403      403   403     403    401     401     401
list_tokens           yes   403     403      403      403   403     403    401     401     401
revoke_token          yes   403     403      403      403   403     403    401     401     401
show_retention        yes   yes     yes      403      403   403     403    401     401     401
retention_sweep       yes   403     403      403      403   403     403    401     401     401
retention_recover     yes   403     403      403      403   403     403    401     401     401
audit_graph           yes   403     403      403      403   403     403    401     401     401
"""

OF_TOOLS: Final = {
    "remember": "remember",
    "remember_many": "remember_batch",
    "recall": "recall",
    "context": "context",
    "profile": "profile",
    "save_conversation": "append_turns",
    "get_memory": "get",
    "list_memories": "list",
    "update_memory": "modify",
    "forget": "forget",
    "knowledge": "list_entities",
    "propose_fact": "change_ontology",
    "memory_status": "describe",
}
"""The operation by which each tool for models is judged."""
OF_TASKS: Final = {"GetTask": "get_task", "ListTasks": "list_tasks", "CancelTask": "cancel_task"}
"""The operation by which each method of A2A on tasks is judged."""
FACT: Final = dict.fromkeys(("entity", "aspect", "claim", "value"), "x")
ARGUMENTS: Final = {
    "remember_many": {"memories": [{}]},
    "forget": {"ids": ["x"]},
    "propose_fact": FACT,
}
"""Those without which a tool calls no operation."""


def policy() -> dict[str, dict[str, str]]:
    """The answer for each operation and each kind of credential."""
    head, *rows = [line.split() for line in JUDGED.strip().splitlines()]
    return {name: dict(zip(head, answers, strict=True)) for name, *answers in rows}


async def team(edge: Edge) -> None:
    """Alice in the project red, tokens for everything, and limits that a test does not reach."""
    await edge.world.agent("alice", project_id=await edge.world.project("red"))
    limits = {name: {"max": 10_000} for name in ("forget", "modify", "batchForget", "admin")}
    limits["forceDelete"] = limits["erase"] = {"max": 10_000}
    edge.configure(auth={"mode": "team", "rate_limits": limits})
    edge.authority.revoke(["tok_revoked"])


def token_of(edge: Edge, kind: str) -> str | None:
    """A token of a kind."""
    role, scope = CREDENTIALS[kind]
    ttl_s = 0 if kind == "expired" else 3600
    return edge.token(role, scope, id=f"tok_{kind}", ttl_s=ttl_s) if role else None


def test_the_policy_covers_every_operation_and_every_operation_has_an_entry() -> None:
    names = set(OPERATIONS) | {route.operation.name for route in ALL_ROUTES}
    assert set(policy()) == names
    without_route = {name for name, each in OPERATIONS.items() if each.route is None}
    assert without_route == {"connect", *OF_TASKS.values()}


async def test_every_route_answers_by_the_policy(edge: Edge) -> None:
    await team(edge)
    wanted = policy()
    for kind in CREDENTIALS:
        token = token_of(edge, kind)
        found = {
            f"{route.method} {route.path}": await unfit(edge, route, token) for route in ALL_ROUTES
        }
        assert found == {
            f"{route.method} {route.path}": wanted[route.operation.name][kind]
            for route in ALL_ROUTES
        }, kind


async def unfit(edge: Edge, route: ServedRoute, token: str | None) -> str:
    """The judgement on a request whose input is invalid, so that it changes nothing."""
    path = re.sub(r"{\w+}", "0" * 32, route.path)
    if route.has_body:
        headers = {"Content-Type": route.media}
        content = b"\x00" if route.media == "application/json" else b""
        options: dict[str, Any] = {"content": content, "headers": headers}
    else:
        options = {"params": {"unknown": "1"}}
    answer = await edge.request(route.method, path, token=token, **options)
    if answer.status_code in (401, 403):
        return str(answer.status_code)
    assert answer.status_code == 400, (route.path, answer.text)
    return "yes"


@pytest.mark.slow
async def test_every_tool_for_models_is_answered_by_the_policy(edge: Edge) -> None:
    await team(edge)
    wanted = policy()
    assert set(OF_TOOLS) == {each.name for each in TOOLS}
    for kind in CREDENTIALS:
        token = token_of(edge, kind)
        found = {}
        for name in OF_TOOLS:
            answer = await tool(edge, name, ARGUMENTS.get(name, {}), token=token, place="/mcp")
            codes = {"unauthenticated": "401", "forbidden": "403"}
            found[name] = codes.get(answer.get("code", ""), "yes")
        assert found == {name: wanted[operation][kind] for name, operation in OF_TOOLS.items()}


async def test_every_skill_and_task_for_other_agents_is_answered_by_the_policy(edge: Edge) -> None:
    await team(edge)
    wanted = policy()
    codes = {"unauthenticated": "401", "forbidden": "403"}
    for kind in CREDENTIALS:
        token = token_of(edge, kind)
        found = {}
        for name, skill in SKILLS.items():
            refused = refused_for(await task(edge, name, {}, token=token))
            found[skill.operation.name] = codes.get(refused, "yes")
        for method, name in OF_TASKS.items():
            answer = await rpc(edge, method, {"id": "x"}, token=token)
            told = answer.get("code") or answer.get("error", {}).get("message", "")
            found[name] = codes.get(told.partition(":")[0], "yes")
        assert found == {name: wanted[name][kind] for name in found}, kind


async def test_a_hello_and_a_watch_are_answered_by_the_policy(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listener, "_same_user", lambda connection: False)
    await team(port.edge)
    wanted = policy()
    codes = {"unauthenticated": "401", "forbidden": "403"}
    for kind in CREDENTIALS:
        raw = await port.raw(hello=False)
        await raw.say(messages.Hello(messages.VERSION, "alice", token_of(port.edge, kind)))
        reply = await raw.hear()
        assert codes.get(getattr(reply, "code", ""), "yes") == wanted["connect"][kind], kind
        if isinstance(reply, messages.Welcome):
            await raw.say(messages.Watch(1))
            reply = await raw.hear()
            assert codes.get(getattr(reply, "code", ""), "yes") == wanted["watch"][kind], kind
        await raw.stream.aclose()


async def test_every_call_on_the_agent_port_is_answered_by_the_policy(
    port: Port, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(listener, "_same_user", lambda connection: False)
    await team(port.edge)
    wanted = policy()
    names = [name for name, each in OPERATIONS.items() if each.route and name != "watch"]
    for kind in [each for each in CREDENTIALS if wanted["connect"][each] == "yes"]:
        raw = await port.raw(hello=False)
        await raw.say(messages.Hello(messages.VERSION, "alice", token_of(port.edge, kind)))
        assert isinstance(await raw.hear(), messages.Welcome)
        found = {}
        for name in names:
            await raw.say(messages.Invoke(1, name, b"["))
            reply = await raw.hear()
            assert isinstance(reply, messages.Failed)
            found[name] = {"forbidden": "403", "invalid": "yes"}[reply.code]
        await raw.stream.aclose()
        assert found == {name: wanted[name][kind] for name in names}, kind


@pytest.mark.parametrize(
    "path", [route.path for route in ALL_ROUTES if route.method == "POST" and not route.has_body]
)
async def test_a_route_without_fields_runs_nothing_for_a_body_with_some(
    edge: Edge, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise AssertionError("the operation ran")

    monkeypatch.setattr(type(edge.services.workers.retention), "sweep", refuse)
    monkeypatch.setattr(type(edge.services.reloads), "run", refuse)
    for content in (b'{"dry_run": true}', b"\x00", b"[" * 2_000):
        answer = await edge.request("POST", path, content=content)
        assert answer.status_code in (400, 413), answer.text


def test_what_is_no_operation_is_denied() -> None:
    admin = Credential("a", "admin", frozenset(), "all")
    with pytest.raises(AccessDenied):
        authorize(admin, None)


def test_a_need_that_is_no_permission_is_denied() -> None:
    class Unknown:
        need: Any = "fly"
        reach = "node"

    with pytest.raises(AccessDenied):
        authorize(Credential("a", "admin", frozenset(), "all"), Unknown())


def test_reads_of_memories_count_against_a_rate_limit() -> None:
    reads = [route.operation for route in ALL_ROUTES if route.operation.admits_recall]
    unlimited = {each.name for each in reads if each.rate is None}
    assert unlimited == {
        "list_agents",
        "get_agent",
        "agent_identity",
        "list_projects",
        "get_project",
    }
