"""Nothing that protects data is undone when the database goes back in time.

`SEED=0-29` runs more histories.
"""

from __future__ import annotations

import random
import re
from contextlib import AsyncExitStack
from pathlib import Path

import pytest

from node.runtime.deletion_replay import STEPS
from storage.postgres.migrate import SCHEMA_FILE
from storage.rows.deletion.deletion_log import open_deletion_log
from tests.support.rollback_histories import RollbackHistory
from tests.support.rollbacks import Site, servers, site
from tests.support.seeds import each_seed
from tests.support.sessions import append, transcript

__all__ = ["servers", "site"]

pytestmark = pytest.mark.slow

LOGGED = {
    "agents": "agent agent_removed",
    "agents.read_policy": "agent",
    "agents.policy_group": "agent",
    "agents.project_id": "agent",
    "agents.retired": "agent_retired",
    "entities": "graph_rows graph_emptied",
    "entity_aliases": "graph_rows",
    "entity_aspects": "graph_rows",
    "entity_dependencies": "graph_rows",
    "erased_imports": "imported_texts imported_ids unmarked_ids",
    "erasure_documents": "document",
    "erasure_holds": "hold released",
    "fences": "fence",
    "forgotten_texts": "marks",
    "issued_tokens": "issued",
    "issued_tokens.revoked_at": "revoked",
    "memories": "purged",
    "memories.content": "edited",
    "memories.project_id": "shared",
    "memories.deleted_at": "hidden deleted recovered",
    "memories.deleted_cause": "hidden",
    "memories.replaced": "ended",
    "memories.restricted_at": "restricted",
    "memories.user_id": "given",
    "memories.visibility": "visibility",
    "node_state": "ticket",
    "officer_orders": "order",
    "projects": "node_revoked",
    "removal_marks": "marks",
    "scopes.closed_epoch": "fence",
    "scopes.open_epoch": "fence",
    "scopes.erased_hlc": "fence",
    "scopes.moved_to": "moved",
    "scopes.moved_hlc": "moved",
    "scopes.restricted": "user_restricted",
    "selected_memories": "selected",
    "sessions": "sessions",
    "subject_requests": "request",
    "suppressed_texts": "suppressed",
    "tombstones": "tombstones erased",
    "withdrawals": "withdrawal",
}
"""The tables and columns that protect something, and the kinds of step that repeat them."""
EARLIER_STEPS = {"deleted"}
"""Only earlier releases have logged these."""
OTHER_COLUMNS = {
    # After a rollback, the first call for a user sets `serves_users` again.
    "agents": """agent_id name description delivered purged_number purged_at lost_numbers
        serves_users""",
    "issued_tokens": """token_id role scope_id label created_at expires_at user_id first_used_at
        last_used_at secret_digest""",
    "memories": """put_hlc id kind agent_id scope_label normalized_content content_hash
        hash_version type tags who importance pinned source_type source_id idempotency_key
        seen_count superseded_by expires_at announced_at created_at updated_at updated_by
        origin_node agent_epoch project_epoch hlc indexed_chars first_hlc request_digest original
        metadata sequence position source_digest source_visibility words superseded_at dated
        restated_at changed corrects corrected replaced standing former_ids held_from stated_in
        stated_as""",
    "projects": "project_id name public_key acl acl_version",
    "scopes": "scope_id kind ext_id handle name_handle user_digest owner_kind owner_id",
}
OTHER_TABLES = {
    "content, which a rollback may lose": """a2a_tasks deliveries derived_memories diff_marks diffs
        entity_attributes entity_dependency_history epistemic_assertions graphs memory_accesses
        memory_entity_mentions memory_history model_usage ontology_contradictions
        ontology_proposals recall_log session_contexts session_memories
        subscriptions task_meta watched_memories""",
    "computed again": """changed_topics clusters deleted_memories embeddings entity_communities
        entity_comparisons followers generations memory_hints memory_jobs node_lease providers
        reembeddings schema_migrations""",
    "written again by the repeated erasure": """erasure_batches erasure_items
        erasure_leaves erasure_recipients erasure_requests erasures""",
    "has a copy in the workspace or in the process": "ledger ledger_head node_files",
    "comes from peers": """agent_cards gossip_floors holders horizons ledger_copies ledger_forks
        members order_answers outbox peers profiles seen sync_marks witnessed_heads""",
}

BEFORE = " ".join(f"remember:{n}" for n in (*range(9), *range(9)))
PROTECT = [
    "delete",
    "recover",
    "forget",
    "seclude",
    "seclude",
    "restrict",
    "restrict_user",
    "restrict_user",
    "unrestrict_user",
    "hold",
    "hold_user",
    "hold_agent",
    "release",
    "revoke",
    "revoke_ticket",
    "revoke_node",
    "isolate",
    "remove",
    "move",
    "end_talk",
    "erase_user",
    "erase_user",
    "erase_agent",
    "erase_listed",
]
WORK = ["remember", "remember", "edit", "edit", "token", "talk", "save", "restart", "short_run"]
SHARING = ["remember_alone", "request", *(["share", "edit", "erase_project"] * 2)]
EVERY_KIND = f"""{BEFORE} talk token token ticket hold:17 remember_alone save copy
    share request:1 edit:1 import_for_nobody import_for_user forget_imports forget_graph
    token delete:0 delete:9 recover:9 forget:1 seclude:10 restrict:3 end_talk revoke
    revoke_ticket hold:4 release:0 hold_user:1 erase_listed:12 erase_user:0 erase_user:3
    restrict_user:0 restrict_user:4 isolate:0 remove:1 move:2 retire:3 revoke_node save go_back"""


def test_all_protective_state_is_in_the_log() -> None:
    """A new table, or column of a table that guards access, must be logged or explained here."""
    schema = SCHEMA_FILE.read_text(encoding="utf-8")
    tables = dict(re.findall(r"^CREATE \w* ?TABLE public\.(\w+) \((.*?)^\)", schema, re.M | re.S))
    stored = {*tables}
    for table in OTHER_COLUMNS:
        stored |= {f"{table}.{x}" for x in re.findall(r'^ +"?([a-z_]+)"? ', tables[table], re.M)}
    explained = {
        *LOGGED,
        *OTHER_COLUMNS,
        *(f"{table}.{name}" for table, names in OTHER_COLUMNS.items() for name in names.split()),
        *" ".join(OTHER_TABLES.values()).split(),
    }
    assert stored - explained == set()
    assert {*" ".join(LOGGED.values()).split()} == {*STEPS}


def test_every_step_that_is_logged_can_be_repeated() -> None:
    root, call = Path(__file__).parents[3], r'(?:log_deletion\(|deletion_log\.note,)\s*"(\w+)"'
    files = (
        x for name in ("storage", "erasure", "gossip", "node") for x in (root / name).rglob("*.py")
    )
    logged = {kind for file in files for kind in re.findall(call, file.read_text("utf-8"))}
    assert logged | {"recovered"} == {*STEPS} - EARLIER_STEPS


async def test_a_failover_repeats_every_kind_of_step(site: Site) -> None:
    async with AsyncExitStack() as stack:
        await (history := RollbackHistory(site, stack)).run(EVERY_KIND)
    assert len(history.erasures) == 3
    with open_deletion_log(site.workspace().ledger) as log:
        assert {kind for _, steps in log.after(0, 10_000) for kind, _ in steps} == (
            {*STEPS} - EARLIER_STEPS
        )


@pytest.mark.parametrize("way", ["copy", "dump"])
@pytest.mark.parametrize("removal", ["turn", "session", "user"])
async def test_a_chat_brings_nothing_back_after_a_rollback(site: Site, way, removal) -> None:
    async with AsyncExitStack() as stack:
        await (history := RollbackHistory(site, stack)).run("remember")
        (secret,) = (await append(history.edge, "s", "My secret", user_id="uma"))["ids"]
        await history.take(way)
        if removal == "turn":
            await history.call("POST /api/memory/forget", user_id="uma", ids=[secret])
        elif removal == "session":
            await history.call("POST /api/sessions/forget", user_id="uma", session="s")
        else:
            await history._erase("/user", user_id="uma")
        await history.go_back(0)
        await append(history.edge, "s", "My secret", "", "Go on", user_id="uma")
        turns = (await transcript(history.edge, "s", user_id="uma"))["turns"]
        assert [each["content"] for each in turns] == ["Go on"]


@each_seed([0])
async def test_no_history_with_a_restore_or_failover_undoes_a_protection(
    site: Site, seed: int
) -> None:
    rng = random.Random(seed)
    steps = ["talk", "token", "ticket", *rng.sample(PROTECT + WORK, 5), "save"]
    steps += ["copy" if seed % 2 else "dump", *rng.sample(PROTECT + WORK, 18), "go_back"]
    history = " ".join(f"{step}:{rng.randrange(36)}" for step in steps)
    print(history)
    async with AsyncExitStack() as stack:
        await RollbackHistory(site, stack).run(f"{BEFORE} {history}")


@each_seed([1])
async def test_no_history_with_an_encrypted_backup_serves_what_was_erased(
    site: Site, seed: int
) -> None:
    rng, _ = random.Random(seed), site.use_keyring()
    steps = ["talk", "token", "ticket", "remember_alone", "remember_alone", *rng.sample(WORK, 3)]
    steps += ["backup", *rng.sample(SHARING + rng.sample(PROTECT + WORK, 8), 15), "go_back"]
    history = " ".join(f"{step}:{rng.randrange(36)}" for step in steps)
    print(history)
    async with AsyncExitStack() as stack:
        await RollbackHistory(site, stack).run(f"{BEFORE} {history}")


@pytest.mark.parametrize("way", ["backup", "copy"])
@pytest.mark.parametrize(
    "steps",
    [
        "erase_project restrict_user:2 revoke_node",  # without the peer, the erasure is closed
        "hold erase_project restrict_user:2 release",
    ],
)
async def test_a_restriction_from_during_a_projects_erasure_outlasts_it_and_a_rollback(
    site: Site, way: str, steps: str
) -> None:
    site.use_keyring()
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run(f"remember {way} {steps} restrict_user:5 go_back")
        assert len(await history.edge.world.rows("SELECT 1 FROM scopes WHERE restricted")) == 2


@pytest.mark.parametrize("way", ["backup", "copy"])
async def test_a_restriction_that_ended_with_an_erased_project_does_not_return(
    site: Site, way: str
) -> None:
    site.use_keyring()
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run(f"remember {way} restrict_user:2 erase_project revoke_node go_back")
        assert await history.edge.world.rows("SELECT 1 FROM scopes WHERE restricted") == []


@pytest.mark.parametrize("restricted_for", ["restrict_user:0", "restrict_user:2"])
async def test_a_restriction_that_ended_with_a_user_without_data_does_not_return(
    site: Site, restricted_for: str
) -> None:
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run(f"remember copy {restricted_for} erase_user:2 go_back")
        assert await history.edge.world.rows("SELECT 1 FROM scopes WHERE restricted") == []


async def test_short_runs_apply_retention_before_and_after_a_restore(site: Site) -> None:
    site.use_keyring()
    async with AsyncExitStack() as stack:
        await (history := RollbackHistory(site, stack)).run(
            "remember:0 remember:1 remember:2 remember:3 delete:0 backup delete:1 hold:2 delete:2 "
            "short_run go_back short_run"
        )
        assert len(await history.edge.world.rows("SELECT id FROM memories")) == 2


async def test_the_erasure_of_a_user_of_a_moving_agent_says_where_to_go(site: Site) -> None:
    async with AsyncExitStack() as stack:
        history = RollbackHistory(site, stack)
        await history.run("remember move")
        request = {"by": "officer", "user_id": "uma", "agent_id": history._agent(0)}
        answer = await history.edge.request("POST", "/api/erasures/user", json=request)
        assert answer.json()["code"] == "no_signing_key"
        assert "erase on its new node" in answer.json()["error"]
