"""What an officer's token finds, and what the API, the commands and the letter then say."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from erasure.issue import CARE_OF_BACKUPS
from erasure.offline.glossary import DATA_MAY_BE_LEFT, EXACT_IDS
from storage.postgres.database_errors import ServerStopped
from tests.support.commands import run
from tests.support.erasure_nodes import predicate
from tests.support.services import Edge, edge, served
from tests.support.user_erasures import ANN, BOB, WHOSE, erase, ok, remember, revoke_a_node, texts

__all__ = ["edge", "served"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]


@pytest.fixture
async def shop(served: Edge) -> Edge:
    """A node with two agents that know Ann."""
    for name in ("support", "sales"):
        await served.services.registry.put(name)
        await remember(served, ANN, f"Ann wrote to {name}", agent_id=name)
    return served


async def as_officer(shop: Edge, *words: str) -> str:
    result = await run(shop, *words, "--token", shop.token("officer"))
    assert result.exit_code in (0, 2), result.output
    return result.output


async def explained(shop: Edge, erasure_id: str) -> Any:
    review = (await shop.get(f"/api/erasures/{erasure_id}/review")).json()
    return review["erasures"][0]["certificate"]


async def test_the_exact_id_is_found_before_its_other_spellings(shop: Edge) -> None:
    for user_id in ("Marta", "marta"):
        await remember(shop, user_id, "Likes tea")
    for typed, other in (("marta", "Marta"), ("Marta", "marta")):
        answer = await ok(shop, "/api/users/find", {"contains": typed})
        assert [one["user_id"] for one in answer["users"]] == [typed, other]


@pytest.mark.parametrize("command", [("user", "export"), ("erase", "user", "--yes")])
async def test_an_id_of_unrelated_agents_needs_a_choice(shop: Edge, command) -> None:
    result = await run(shop, *command, ANN, "--token", shop.token("officer"))
    assert result.exit_code in (1, 3)
    options = result.output.rpartition("(")[2].rstrip(")\n").split(", ")
    assert sorted(options) == ["--agent sales", "--agent support", "--all-agents"]
    refused = (await shop.post("/api/users/report", {"user_id": ANN})).json()
    assert refused["code"] == "user_ambiguous"
    assert sorted(each["key"] for each in refused["choices"]) == ["sales", "support"]
    assert await texts(shop, ANN) == ["Ann wrote to support"]


async def test_the_one_agent_that_has_the_id_is_taken_unless_the_token_has_a_scope(
    shop: Edge,
) -> None:
    await remember(shop, BOB, "Bob likes tea")
    assert "Bob likes tea" in await as_officer(shop, "user", "export", BOB)
    of_sales = await run(
        shop, "user", "export", BOB, "--token", shop.token("officer", {"agent": "sales"})
    )
    assert (of_sales.exit_code, "Nothing was found" in of_sales.output) == (0, True)
    assert "the agent support" in await as_officer(shop, "erase", "user", BOB, "--yes")
    assert await texts(shop, BOB) == []


async def test_status_2_says_that_a_node_was_not_read(shop: Edge, tmp_path: Path) -> None:
    await ok(shop, "/api/projects", {"name": "team"})
    lost = await revoke_a_node(shop, "team", tmp_path)
    add = ("request", "add", "case 7", "--basis", "gdpr-15", "--received", "2026-07-30")
    await run(shop, *add, "--identity-checked")
    for output in ((), ("-o", str(tmp_path / "bob.zip"))):
        result = await run(shop, "user", "export", BOB, "--request", "1", *output)
        assert (result.exit_code, "Nothing was found" in result.output) == (2, False)
    assert (await run(shop, "request", "show", "1")).exit_code == 2
    assert "export again" in (await run(shop, "request", "list")).output
    await run(shop, "project", "wiped", "team", lost)
    shown = await run(shop, "request", "show", "1")
    assert (shown.exit_code, "record the answer" in shown.output) == (0, True)
    again = await run(shop, *add)
    assert "same reference request 1" in " ".join(again.output.split())


async def test_an_interrupted_erasure_says_how_to_find_out(shop: Edge, monkeypatch) -> None:
    async def lose_database(*_: Any, **__: Any) -> None:
        raise ServerStopped(sqlstate="57P01")

    monkeypatch.setattr("node.privacy.operations.users.await_erasures", lose_database)
    result = await run(shop, "erase", "user", ANN, "--agent", "support", "--yes")
    assert "`mnemesh erasure list` shows it" in result.output
    assert (result.exit_code, "sqlstate" in result.output) == (1, False)


async def test_an_officer_finds_agents_and_users_but_cannot_recall(shop: Edge) -> None:
    async def found(text: str, scope: Any = "all") -> dict[str, list[str]]:
        token = shop.token("officer", scope)
        answer = await ok(shop, "/api/users/find", {"contains": text}, token=token)
        return {one["user_id"]: [x["name"] for x in one["agents"]] for one in answer["users"]}

    decomposed = "zoe\N{COMBINING DIAERESIS}"
    deleted = await remember(shop, decomposed, "Likes tea")
    await ok(shop, "/api/memory/delete", WHOSE | {"user_id": decomposed, "id": deleted})
    await ok(shop, "/api/users/restrict", WHOSE)
    assert await found(f" {ANN.upper()} ") == {ANN: ["sales", "support"]}
    assert await found("ZOË") == {decomposed: ["support"]}
    assert await found("%") == {}
    assert await found("", {"agent": "sales"}) == {ANN: ["sales"]}
    assert (await ok(shop, "/api/users/find", {"limit": 1}))["more"]
    assert "sales" in await as_officer(shop, "agent", "list")
    assert ANN in await as_officer(shop, "user", "find", "ann")
    assert "wrote to sales" in await as_officer(shop, "user", "export", ANN, "--all-agents")
    for path, body, scope in (
        ("/api/memory/recall", WHOSE | {"query": "Ann"}, "all"),
        ("/api/users/export", {"user_id": ANN, "all_agents": True}, {"agent": "sales"}),
        ("/api/users/records", {"user_id": ANN, "all_agents": True}, {"agent": "sales"}),
    ):
        assert (await shop.post(path, body, token=shop.token("officer", scope))).status_code == 403


async def test_one_file_has_the_erasures_of_one_request(shop: Edge, tmp_path: Path) -> None:
    await remember(shop, BOB, "Bob likes tea")
    every = {"all_agents": True, "by": "office"}
    await ok(shop, "/api/erasures/user", every | {"user_id": BOB})
    begun = await ok(shop, "/api/erasures/user", every | {"user_id": ANN})
    assert "notice" not in begun
    file = str(tmp_path / "evidence.zip")
    await as_officer(shop, "certificate", begun["related"][0], "-o", file)
    verified = json.loads((await run(shop, "verify", file, "--json")).stdout)
    ids = [each["certificate"]["erasure"] for each in verified["erasures"]]
    assert (ids, verified["exit"]) == ([begun["erasure_id"], *begun["related"]], 2)
    listed = await as_officer(shop, "erasure", "list")
    assert [listed.count(text) for text in ("office", "not finished", "rewrite")] == [3, 3, 3]

    token = shop.token("officer", {"agent": "sales"})
    for name in ("evidence", "review"):
        answers = [await shop.get(f"/api/erasures/{one}/{name}", token=token) for one in ids]
        assert sorted(each.status_code for each in answers) == [200, 404]
        assert sum(one.encode() in each.content for one in ids for each in answers) <= 1


async def test_every_answer_for_a_misspelt_id_says_that_nothing_was_found(shop: Edge) -> None:
    request = {"reference": "case 7", "basis": "gdpr-17-1-b", "identity_checked": True}
    await ok(shop, "/api/requests", request)
    whose = (ANN.title(), "--agent", "support")
    for command in (
        ("user", "report", *whose),
        ("user", "export", *whose),
        ("erase", "user", *whose, "--dry-run"),
        ("erase", "user", *whose, "--assert-absent", "--yes"),
        ("erase", "user", f"{ANN} ", "--all-agents", "--yes"),
        ("erase", "user", *whose, "--request", "1", "--yes"),
    ):
        said = await as_officer(shop, *command)
        assert "Nothing was found" in said
        assert EXACT_IDS in said
        assert "Traces" not in said
    erasure = await erase(shop, user_id=ANN.title())
    assert EXACT_IDS in erasure["notice"]
    place = f"/api/erasures/{erasure['erasure_id']}"
    await ok(shop, f"{place}/physical", {})
    page = (await shop.get(f"{place}/page")).text
    assert EXACT_IDS in page
    assert "is erased" not in page
    listed = (await shop.get("/api/erasures")).json()["erasures"]
    assert ("case 7", "nothing found") in {(one["ticket"], one["outcome"]) for one in listed}
    assert "nothing found" in await as_officer(shop, "request", "show", "1")
    assert "nothing found" in await as_officer(shop, "user", "report", *whose)
    await ok(shop, "/api/requests/1", {"decision": "granted"})
    letter = " ".join((await shop.get("/api/requests/1/letter")).text.split())
    assert "found nothing to delete. Identifiers are compared exactly" in letter
    assert "We have deleted" not in letter


async def test_every_answer_names_a_revoked_node_instead_of_the_spelling(
    shop: Edge, tmp_path: Path
) -> None:
    await ok(shop, "/api/projects", {"name": "team"})
    lost = await revoke_a_node(shop, "team", tmp_path)
    request = {"reference": "case 7", "basis": "gdpr-17-1-b", "identity_checked": True}
    await ok(shop, "/api/requests", request)
    for options in (
        ("--project", "team", "--dry-run"),
        ("--project", "team", "--assert-absent", "--yes"),
        ("--all-agents", "--yes"),
        ("--project", "team", "--request", "1", "--yes"),
    ):
        said = " ".join((await as_officer(shop, "erase", "user", BOB, *options)).split())
        assert DATA_MAY_BE_LEFT in said
        assert f"The node {lost} was revoked from the project team" in said
        assert "spelling" not in said
    assert "complete no" in said
    erasure_id = (await shop.get("/api/requests/1")).json()["erasures"][0]["erasure_id"]
    page = (await shop.get(f"/api/erasures/{erasure_id}/page")).text
    assert (lost in page, EXACT_IDS in page) == (True, False)
    await ok(shop, "/api/requests/1", {"decision": "granted"})
    letter = " ".join((await shop.get("/api/requests/1/letter")).text.split())
    assert "A node could not be searched" in letter
    assert "spelling" not in letter

    assert (await run(shop, "project", "wiped", "team", lost)).output == f"wiped  {lost}\n"
    status = await as_officer(shop, "erasure", "status", erasure_id)
    assert "complete yes" in " ".join(status.split())


@pytest.mark.parametrize(
    ("window", "sentence", "source"),
    [
        (None, "Nobody has declared for how long.", "observation"),
        ("0d", "say that no backups are kept. That was not checked.", "declaration"),
        ("1d", "has passed. Whether they were deleted was not checked.", "declaration"),
    ],
)
async def test_the_evidence_says_only_what_is_known_of_backups(
    shop: Edge, window: str | None, sentence: str, source: str
) -> None:
    shop.configure(erasure={"backup_window": window})
    shop.services.erasure.settings = shop.services.reloader.current.erasure.settings()
    erasure_id = (await erase(shop))["erasure_id"]
    shop.world.pass_time(days=3)
    (addendum,) = (await ok(shop, f"/api/erasures/{erasure_id}/physical", {}))["addenda"]
    assert predicate(json.dumps(addendum).encode())["evidence"][-1]["what"] == source
    certificate = await explained(shop, erasure_id)
    said = " ".join(certificate["done"] + certificate["left"])
    assert sentence in said
    assert "declares" not in said
    assert (CARE_OF_BACKUPS in certificate["not_covered"]) == (window == "1d")


async def test_a_snapshot_that_is_deleted_as_a_precaution_is_no_match(shop: Edge) -> None:
    other = await remember(shop, None, "The shop opens at nine")
    await shop.services.workers.snapshots.write()
    await ok(shop, "/api/memory/forget", {"agent_id": "support", "id": other})
    erasure = await erase(shop, user_id=ANN.title())
    certificate = await explained(shop, erasure["erasure_id"])
    assert [each["tier"] for each in certificate["tiers"]] == ["file.snapshot"]
    assert certificate["headline"] == erasure["notice"]
    assert "as a precaution" in certificate["done"][0]


async def test_held_records_are_neither_erased_nor_missing(shop: Edge) -> None:
    held = await remember(shop, BOB, "Bob owes money")
    await ok(shop, "/api/holds", {"memories": [held], "ground": "gdpr-17-3-e"})
    erasure = await erase(shop, user_id=BOB)
    assert "notice" not in erasure
    (listed,) = (await shop.get("/api/erasures")).json()["erasures"]
    assert listed["outcome"] == "not finished"
    assert listed["left"][0].startswith("legal hold on")
    memories = (await explained(shop, erasure["erasure_id"]))["tiers"][0]
    assert (memories["found"], memories["deleted"], memories["held"]) == (1, 0, 1)


async def test_the_columns_of_the_reports_stay_apart(shop: Edge) -> None:
    periods = (await ok(shop, "/api/users/report", WHOSE))["retention"]
    for command in (
        ("user", "report", ANN, "--agent", "support"),
        ("agent", "report", "support"),
        ("subject", "report", "Ann"),
    ):
        said = await as_officer(shop, *command)
        for each in periods:
            cells = filter(None, (each["category"], each["kept"], each["rule"]))
            assert re.search(r"\s{2,}".join(map(re.escape, cells)), said)


async def test_a_memory_is_forgotten_with_evidence_only_for_its_owner(shop: Edge) -> None:
    forget = ("forget", await remember(shop, BOB, "Bob likes tea"), "--evidence")
    for other in (("--agent", "sales"), ("--agent", "support", "--user", ANN)):
        assert (await run(shop, *forget, *other)).exit_code == 6
    assert await texts(shop, BOB) == ["Bob likes tea"]
    for owner in (("--agent", "support", "--user", BOB), ("--agent", "support")):
        assert "evidence: mnemesh certificate" in await as_officer(shop, *forget, *owner)
    assert await texts(shop, BOB) == []
