"""Commands against a running node."""

from __future__ import annotations

import inspect
import json
from pathlib import Path
from typing import Any

import pytest
import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from erasure import removal
from erasure.settings import ErasureSettings
from node.asgi import server
from node.cli.command_group import Failure
from node.cli.node_api import Node
from node.importing.origins import Origin
from node.memory import forget as ending
from node.privacy.operations.subjects import EraseSelectionInput
from storage.errors import NotHome
from storage.postgres.database_errors import DatabaseUnavailable
from tests.support.commands import done, run
from tests.support.folders import names
from tests.support.memory import other_identity
from tests.support.services import Edge, edge, served

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres


async def test_a_remembered_text_is_recalled(served: Edge) -> None:
    told = await run(served, "remember", "Alice likes green tea", "--tag", "people")
    found = await run(served, "recall", "what does Alice like?")
    assert (told.exit_code, found.exit_code) == (0, 0), told.output + found.output
    assert told.stdout.startswith("remembered  ")
    assert "Alice likes green tea" in found.stdout
    assert "default" in found.stdout
    assert "hot" in found.stdout


async def test_standard_input_is_remembered(served: Edge) -> None:
    row = await done(served, "remember", "-", stdin="piped text\n")
    assert row["content"] == "piped text"
    page = await done(served, "list")
    assert [one["content"] for one in page["memories"]] == ["piped text"]


async def test_json_is_the_body_unchanged(served: Edge) -> None:
    row = await done(served, "remember", "x", "--type", "decision", "--ttl", "60")
    assert (
        await done(served, "get", row["id"])
        == (await served.get(f"/api/memory/{row['id']}")).json()
    )


async def test_an_explanation_shows_the_parts_and_the_id(served: Edge) -> None:
    row = await done(served, "remember", "the garden plan")
    text = (await run(served, "recall", "garden", "--explain")).stdout
    assert "cosine" in text
    assert row["id"] in text


async def test_a_refusal_names_its_field(served: Edge) -> None:
    result = await run(served, "remember", "x", "--agent", "nobody")
    assert (result.exit_code, result.stderr) == (1, "Error: agent not found: nobody\n")
    missing = await run(served, "get", "0" * 32)
    assert (missing.exit_code, missing.stderr) == (
        1,
        "Error: memory not found (for another agent's memory, use --agent NAME; "
        "for a user's, --user ID)\n",
    )


async def test_delete_recover_forget_and_history(served: Edge) -> None:
    row = await done(served, "remember", "on its way out")
    assert (await done(served, "delete", row["id"]))["deleted"] == [row["id"]]
    assert (await done(served, "recover", row["id"]))["id"] == row["id"]
    forgotten = await run(served, "forget", row["id"])
    assert forgotten.stdout == f"forgotten  {row['id']}\n"
    told = await run(served, "history", row["id"])
    assert "recovered" in told.stdout
    assert "on its way out" not in told.stdout


async def test_by_a_text_only_candidates_are_shown(served: Edge) -> None:
    row = await done(served, "remember", "the garden plan")
    for command in ("forget", "delete"):
        assert row["id"] in (await run(served, command, "--like", "garden")).stdout
        assert (await run(served, command)).exit_code == 1
        assert (await run(served, command, row["id"], "--like", "garden")).exit_code == 1
    assert (await done(served, "get", row["id"]))["content"] == "the garden plan"


async def test_a_memory_is_modified(served: Edge) -> None:
    row = await done(served, "remember", "deploys on fridays", "--tag", "ops")
    told = await run(served, "modify", row["id"], "-", "--pinned", stdin="deploys on mondays\n")
    assert (told.exit_code, told.stdout) == (0, f"modified  {row['id']}\n"), told.output
    changed = await done(served, "modify", row["id"], "--no-tags", "--importance", "0.25")
    assert (changed["content"], changed["tags"]) == ("deploys on mondays", [])
    assert (changed["pinned"], changed["importance"]) == (True, 0.25)
    nothing = await run(served, "modify", row["id"])
    assert (nothing.exit_code, nothing.stderr) == (1, "Error: no changes were specified\n")
    assert (await run(served, "modify", row["id"], "--tag", "a", "--no-tags")).exit_code == 1
    events = (await run(served, "history", row["id"], "--limit", "1")).stdout
    assert "more: rerun with --cursor " in events


async def test_tags_are_added_and_removed_if_the_version_is_still_the_same(served: Edge) -> None:
    row = await done(served, "remember", "a list of guests", "--tag", "old")
    change = ("modify", row["id"], "--add-tag", "ops", "--remove-tag", "old")
    changed = await done(served, *change, "--if-version", row["version"])
    assert changed["tags"] == ["ops"]
    late = await run(served, *change, "--if-version", row["version"])
    assert (late.exit_code, late.stderr) == (
        1,
        "Error: The memory has changed since that version.\n",
    )
    assert (await run(served, *change, "--tag", "x")).exit_code == 1


async def test_all_that_match_are_counted_and_then_ended(served: Edge) -> None:
    for number in range(3):
        await done(served, "remember", f"scratch {number}", "--tag", "scratch")
    await done(served, "remember", "kept")
    counted = await run(served, "forget", "--tag", "scratch", "--dry-run")
    assert counted.stdout == "would forget 3\n"
    asked = await run(served, "forget", "--tag", "scratch")
    assert (asked.exit_code, "--yes is required" in asked.stderr) == (1, True)
    gone = await run(served, "forget", "--tag", "scratch", "--yes")
    assert gone.stdout == "forgotten  3\n"
    listed = await done(served, "list", "--offset", "0")
    assert [row["content"] for row in listed["memories"]] == ["kept"]
    for wrong in (("--yes",), ("--tag", "x", "--like", "y"), ("0" * 32, "--dry-run")):
        assert (await run(served, "delete", *wrong)).exit_code == 1


async def test_agents_are_shown_removed_and_purged(served: Edge) -> None:
    for name in ("bob", "eve"):
        await done(served, "agent", "add", name)
        await done(served, "remember", f"of {name}", "--agent", name)
    assert (await done(served, "agent", "info", "bob"))["name"] == "bob"
    assert (await done(served, "agent", "remove", "bob"))["archived"] == 1
    refused = await run(served, "agent", "purge", "eve")
    assert (refused.exit_code, "--force is required" in refused.stderr) == (1, True)
    purged = await run(served, "agent", "purge", "eve", "--force")
    assert purged.stdout.startswith("removed  eve  ")
    assert "(0 archived, 1 forgotten)" in purged.stdout
    await done(served, "agent", "add", "ida")
    await done(served, "remember", "of ida", "--agent", "ida", "--visibility", "private")
    assert (await done(served, "agent", "retire", "ida"))["forgotten"] == 1
    assert "retired  ida" in (await run(served, "agent", "list")).stdout
    kept = await run(served, "agent", "remove", "default")
    assert (kept.exit_code, kept.stderr) == (1, "Error: the node's own agent cannot be removed\n")


@pytest.mark.slow
async def test_an_agent_leaves_in_a_file_and_is_adopted_from_it_or_by_its_key(
    served: Edge, tmp_path: Path
) -> None:
    other = other_identity(tmp_path / "other").node()
    await served.world.project("team", other.certificate_der)
    await done(served, "agent", "add", "ann", "--project", "team")
    row = await done(
        served, "remember", "below the roses", "--agent", "ann", "--visibility", "private"
    )
    file, to = tmp_path / "ann.move", other.node_id.hex()
    told = await run(served, "agent", "move", "ann", "--to", to, "-o", str(file))
    assert (told.exit_code, file.stat().st_mode & 0o777) == (0, 0o600), told.output
    assert told.stderr.startswith(f"1 memory in {file}")
    late = await run(served, "remember", "late", "--agent", "ann")
    assert (late.exit_code, late.stderr) == (1, f"Error: {NotHome()}\n")
    refused = await run(served, "agent", "adopt", str(file))
    assert (refused.exit_code, refused.stderr) == (1, f"Error: the agent is moving to node {to}\n")

    first, memory, history, end = file.read_text().splitlines()
    agent = json.loads(first)
    here = json.dumps(agent | {"home": served.world.node.node_id.hex()})
    for cut in (f"{here}\n", f"{here}\n{memory}\n", f"{here}\n{memory[:99]}", f"{here}\n{end}\n"):
        file.write_text(cut)
        assert "the file is truncated" in (await run(served, "agent", "adopt", str(file))).stderr
        assert (await run(served, "agent", "info", "ann")).exit_code == 1
    file.write_text(f"{here}\n{memory}\n{history}\n{end}\n")
    assert (await done(served, "agent", "adopt", str(file)))["name"] == "ann"
    assert (await done(served, "get", row["id"], "--agent", "ann"))["content"] == row["content"]

    key = Ed25519PrivateKey.from_private_bytes(bytes.fromhex(agent["key"]))
    pem = tmp_path / "ann.key"
    pem.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    assert (await run(served, "agent", "adopt", str(pem))).stderr.startswith("Error: --name is")
    adopted = await done(served, "agent", "adopt", str(pem), "--name", "ann")
    assert adopted["id"] == (await done(served, "agent", "info", "ann"))["id"]
    pem.write_text("{}")
    assert "not a file from" in (await run(served, "agent", "adopt", str(pem))).stderr


async def test_the_node_of_a_workspace_is_found(served: Edge) -> None:
    result = await run(served, "status", "--path", str(served.services.workspace.root), "--json")
    assert json.loads(result.stdout)["node_id"] == served.world.node.node_id.hex()
    assert "resident" in (await run(served, "status")).stdout


async def test_another_text_from_a_pipe_replaces_nothing(served: Edge) -> None:
    options = ("import", "-", "--format", "markdown")
    for text, stored in (("roses like soil", 1), ("cranes lift", 1), ("roses like soil", 0)):
        told = await done(served, *options, stdin=f"# Intro\n\n{text}\n")
        assert (told["stored"], told["updated"]) == (stored, 0)
    kept = await done(served, "list")
    assert {row["content"] for row in kept["memories"]} == {
        "Intro\n\nroses like soil",
        "Intro\n\ncranes lift",
    }


async def test_an_import_is_repeated_without_harm(served: Edge, tmp_path: Path) -> None:
    notes = tmp_path / "notes"
    notes.mkdir()
    (notes / "a.md").write_text("# Tea\nGreen.\n\n# Coffee\nBlack.\n")
    (notes / "b.jsonl").write_text('{"content": "water"}\n{"content": ""}\n')
    first = await run(served, "import", str(notes), "--json")
    again = await run(served, "import", str(notes), "--json")
    assert (first.exit_code, again.exit_code) == (1, 1)
    told = json.loads(first.stdout)
    assert (told["read"], told["stored"], told["failed"]) == (4, 3, 1)
    assert told["failures"] == [{"place": "b.jsonl:2", "error": "content is required"}]
    repeated = json.loads(again.stdout)
    assert (repeated["stored"], repeated["deduped"]) == (0, 3)


async def test_a_changed_section_replaces_its_memory(served: Edge, tmp_path: Path) -> None:
    file = tmp_path / "a.md"
    file.write_text("# A\n\n## Status\n\nOpen.\n\n# B\n\n## Status\n\nOpen.\n")
    assert (await done(served, "import", str(file)))["stored"] == 2
    file.write_text("# Plan\n\nNone.\n\n" + file.read_text().replace("Open.", "Done.", 1))
    told = await done(served, "import", str(file))
    assert (told["stored"], told["updated"], told["deduped"]) == (1, 1, 1)
    rows = (await done(served, "list"))["memories"]
    assert {row["content"]: row["position"] for row in rows} == {
        "Plan\n\nNone.": 0,
        "A > Status\n\nDone.": 1,
        "B > Status\n\nOpen.": 2,
    }
    assert {row["sequence"] for row in rows} == {Origin.of(file).sequence()}
    assert [row["metadata"] for row in rows if row["position"] == 1] == [{"section": "A > Status"}]


async def test_a_dry_run_says_what_is_known(served: Edge, tmp_path: Path) -> None:
    file = tmp_path / "notes.chat"
    file.write_text("ann: one\nann: two\n")
    await done(served, "import", str(file))
    file.write_text("ann: one\nann: two\nann: three\nnothing\n")
    shown = await run(served, "import", str(file), "--dry-run")
    assert shown.stdout == "would import 1, 2 known already, 1 with errors\n"
    exported = tmp_path / "all.jsonl"
    await run(served, "export", "-o", str(exported))
    told = await done(served, "import", str(exported), "--dry-run")
    assert (told["read"], told["deduped"], told["stored"]) == (2, 2, 0)


async def test_a_chat_becomes_turns_with_speakers_and_times(served: Edge, tmp_path: Path) -> None:
    file = tmp_path / "talk.chat"
    file.write_text("[2026-07-01T10:00:00+02:00] ann: when is the deploy\nbob: on friday\n")
    told = await done(served, "import", str(file))
    assert (told["stored"], told["failed"]) == (2, 0)
    rows = (await done(served, "list"))["memories"]
    assert {(row["who"], row["content"], row["type"]) for row in rows} == {
        ("ann", "when is the deploy", "turn"),
        ("bob", "on friday", "turn"),
    }
    assert "2026-07-01T08:00:00.000Z" in {row["created_at"] for row in rows}


@pytest.mark.slow
async def test_an_import_goes_on_where_it_broke_off(
    served: Edge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "notes.chat"
    file.write_text("\n".join(f"ann: note number {number}" for number in range(450)))
    post = Node.post_lines

    def breaks(node: Node, path: str, lines: list[dict[str, Any]]) -> Any:
        if lines[0]["position"] == 400:
            raise Failure("the line went dead", 2)
        return post(node, path, lines)

    monkeypatch.setattr(Node, "post_lines", breaks)
    broken = await run(served, "import", str(file))
    assert broken.exit_code == 2
    assert "stopped after 400; run the same command to continue" in broken.stderr
    monkeypatch.setattr(Node, "post_lines", post)
    rest = await run(served, "import", str(file), "--json")
    assert "continuing after the first 400\n" in rest.stderr
    told = json.loads(rest.stdout)
    assert {name: told[name] for name in ("read", "stored", "deduped", "failed", "resumed")} == {
        "read": 450,
        "stored": 450,
        "deduped": 0,
        "failed": 0,
        "resumed": 400,
    }
    assert await memories(served) == (450, 450)
    again = await done(served, "import", str(file))
    assert (again["stored"], again["deduped"], again["resumed"]) == (0, 450, 0)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["the file", "the node", "asked to"])
async def test_an_import_begins_anew_when_what_it_did_no_longer_holds(
    served: Edge, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: str
) -> None:
    file = tmp_path / "notes.chat"
    file.write_text("\n".join(f"ann: note number {number}" for number in range(220)))
    post = Node.post_lines

    def breaks(node: Node, path: str, lines: list[dict[str, Any]]) -> Any:
        if lines[0]["position"] == 200:
            raise Failure("the line went dead", 2)
        return post(node, path, lines)

    monkeypatch.setattr(Node, "post_lines", breaks)
    assert (await run(served, "import", str(file))).exit_code == 2
    monkeypatch.setattr(Node, "post_lines", post)
    if change == "the file":
        file.write_text(f"ann: a new note\n{file.read_text()}")
    elif change == "the node":
        rows = await served.world.rows("SELECT id FROM memories WHERE kind = 'cell'")
        default = served.world.context.agents.resolve(None)
        await ending.forget(served.world.context, default, [bytes(row[0]) for row in rows])
    told = await done(served, "import", str(file), *["--restart"] * (change == "asked to"))
    wanted = {"the file": (21, 200), "the node": (20, 0), "asked to": (20, 200)}[change]
    assert (told["stored"], told["deduped"], told["resumed"]) == (*wanted, 0)
    left_out = sum(each["count"] for each in told["notes"] if "forgotten" in each["note"])
    assert left_out == (200 if change == "the node" else 0)


async def memories(edge: Edge) -> tuple[int, int | None]:
    """How many there are, and how often they were seen altogether."""
    (row,) = await edge.world.rows(
        "SELECT count(*), sum(seen_count) FROM memories WHERE kind = 'cell'"
    )
    return int(row[0]), row[1]


async def test_an_export_goes_back_in(served: Edge, tmp_path: Path) -> None:
    for number in range(3):
        await done(served, "remember", f"row {number}", "--tag", "t")
    file = tmp_path / "all.jsonl"
    exported = await run(served, "export", "-o", str(file))
    assert exported.exit_code == 0, exported.output
    assert [name for name in names(tmp_path) if "jsonl" in name] == ["all.jsonl"]
    await done(served, "agent", "add", "twin")
    told = await done(served, "import", str(file))
    assert (told["stored"], told["deduped"], told["failed"]) == (0, 3, 0)
    unasked = await run(served, "import", str(file), "--agent", "twin", "--json")
    assert (unasked.exit_code, json.loads(unasked.stdout)["failed"]) == (1, 3)
    told = await done(served, "import", str(file), "--as", "twin")
    assert (told["stored"], told["failed"]) == (3, 0)


@pytest.mark.slow
async def test_an_export_does_not_bring_back_what_was_erased_or_forgotten(
    served: Edge, tmp_path: Path
) -> None:
    for agent, text in (("ann", "ann likes tea"), ("bob", "bob likes tea")):
        await done(served, "agent", "add", agent)
        await done(served, "remember", text, "--agent", agent)
    file = tmp_path / "old.jsonl"
    exports = [
        (await run(served, "export", "--agent", agent)).stdout.strip() for agent in ("ann", "bob")
    ]
    file.write_text("\n".join(exports))
    erased = await run(served, "erase", "agent", "ann", "--yes", "--wait", "certified")
    assert erased.exit_code == 2, erased.output  # bytes are left in database files
    await done(served, "forget", json.loads(exports[1])["id"], "--agent", "bob")
    await done(served, "agent", "add", "ann")
    for options in ((), ("--as", "ann"), ("--as", "bob"), ("--agent", "ann")):
        result = await run(served, "import", str(file), "--json", *options)
        told = json.loads(result.stdout)
        assert (result.exit_code, told["stored"], told["refused"]) == (1, 0, 2), options
    assert await memories(served) == (0, None)


@pytest.mark.slow
async def test_agents_projects_members_and_tokens(served: Edge) -> None:
    await served.world.project("team")
    made = await done(served, "agent", "add", "bob", "--description", "billing")
    assert made["read_policy"] == "isolated"
    assert "bob" in (await run(served, "agent", "list")).stdout
    assert "team" in (await run(served, "project", "list")).stdout
    assert (await run(served, "members")).stdout == "none\n"
    token = await run(served, "token", "create", "--role", "agent", "--agent", "bob")
    assert token.stdout.count(".") == 1
    unbound = await run(served, "token", "create", "--role", "agent")
    assert (unbound.exit_code, "specify the token's scope" in unbound.stderr) == (1, True)
    issued = await done(served, "token", "create", "--role", "officer", "--all", "--label", "audit")
    assert await done(served, "token", "revoke", issued["id"]) == {"revoked": issued["id"]}
    (one, other) = (await done(served, "token", "list"))["tokens"]
    assert {one["label"]: one["revoked"] is None, other["label"]: other["revoked"] is None} == {
        "audit": False,
        "": True,
    }
    assert "agent bob" in (await run(served, "token", "list")).stdout
    assert (await done(served, "retention", "run"))["failedSteps"] == []
    assert (await done(served, "node", "show"))["mesh_id"] == "test-mesh"


async def test_an_unknown_agent_of_an_import_is_one_error(served: Edge, tmp_path: Path) -> None:
    file = tmp_path / "notes.txt"
    file.write_text("one\n\ntwo\n\nthree\n")
    result = await run(served, "import", str(file), "--as", "nobody")
    assert (result.exit_code, result.output.count("not found")) == (1, 1), result.output


@pytest.mark.slow
async def test_an_import_waits_for_its_rate_limit(served: Edge, tmp_path: Path) -> None:
    file = tmp_path / "notes.jsonl"
    file.write_text("".join(f'{{"content": "note {number}"}}\n' for number in range(300)))
    limits = {"remember": {"window": "2s", "max": 1}}
    served.configure(auth={"rate_limits": limits}, network={"port": 0})

    async def go_on() -> None:
        while True:
            await trio.sleep(0.1)
            served.world.pass_time(seconds=0.1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(go_on)
        result = await run(served, "import", str(file))
        nursery.cancel_scope.cancel()
    assert "300 stored" in result.stdout
    assert "auth.rate_limits.remember allows 1 calls in 2s" in result.stderr


@pytest.mark.slow
async def test_an_erasure_that_cannot_go_on_says_what_it_waits_for(
    served: Edge, monkeypatch: pytest.MonkeyPatch
) -> None:
    await done(served, "agent", "add", "bob")
    await done(served, "remember", "bob likes tea", "--agent", "bob")

    async def full(*given: object) -> None:
        raise DatabaseUnavailable("The disk of the database is full.")

    monkeypatch.setattr(removal, "plan", full)
    result = await run(served, "erase", "agent", "bob", "--yes", "--timeout", "2")
    assert (result.exit_code, "waiting: The disk of the database is full." in result.stderr) == (
        2,
        True,
    )
    monkeypatch.undo()


async def test_a_missing_token_error_says_how_to_create_one(served: Edge) -> None:
    served.configure(auth={"mode": "team"}, network={"port": 0})
    result = await run(served, "list")
    assert result.exit_code == 1
    assert "mnemesh token create" in result.stderr


async def test_erase_prove_and_verify(served: Edge, tmp_path: Path) -> None:
    await done(served, "agent", "add", "bob")
    await done(served, "remember", "bob likes tea", "--agent", "bob")
    planned = await run(served, "erase", "agent", "bob", "--dry-run", "--json")
    assert json.loads(planned.stdout)["state"] == "planned"
    assert (
        "would be removed from" in (await run(served, "erase", "agent", "bob", "--dry-run")).stdout
    )
    told = await run(served, "erase", "agent", "bob", "--yes", "--json", "--wait", "closed")
    assert told.exit_code == 2, told.output
    erasure_id = json.loads(told.stdout)["erasure_id"]
    assert erasure_id in (await run(served, "erasure", "list")).stdout
    told = await run(served, "erasure", "status", erasure_id)
    assert told.exit_code == 2
    assert "unreachable now" in told.stdout
    folder = tmp_path / "proof"
    everything = "receipts,closure,addenda,proof,head,log,trust"
    wrote = await run(served, "certificate", erasure_id, "-o", str(folder), "--with", everything)
    assert wrote.exit_code == 0, wrote.output
    assert names(folder) == [
        "certificate.json",
        "closure.json",
        "head.json",
        "log.jsonl",
        "proof.json",
        "receipts",
        "trust.json",
    ]
    checked = await run(served, "verify", str(folder), "--trust", str(folder / "trust.json"))
    assert checked.exit_code == 2, checked.output
    assert "result: valid" in checked.stdout
    page = tmp_path / "bob.html"
    wrote = await run(served, "certificate", "bob", "--html", "-o", str(page))
    assert wrote.stdout.split() == ["wrote", str(page)]
    assert "bob" not in page.read_text()


@pytest.mark.slow
async def test_an_erase_ends_with_0_after_its_bytes_and_backups_are_gone(
    served: Edge, tmp_path: Path
) -> None:
    served.services.erasure.settings = ErasureSettings(physical="manual", counts_backups=False)
    await done(served, "agent", "add", "bob")
    await done(served, "remember", "of bob", "--agent", "bob")
    left = await run(served, "erase", "agent", "bob", "--yes", "--wait", "closed")
    assert left.exit_code == 2
    assert "physical at node" in left.stdout
    assert "backup at node" in left.stdout
    for text in ("not finished yet", "Set `erasure.backup_window`", "`mnemesh erase physical er_"):
        assert text in left.stdout
    unknown = await run(served, "erase", "physical", f"er_{'a' * 52}", "--yes")
    assert (unknown.exit_code, unknown.stderr) == (6, "Error: erasure not found\n")
    served.services.erasure.settings = ErasureSettings(backup_window_ms=0)
    nothing = await run(served, "erase", "physical", "bob", "--yes")
    assert (nothing.exit_code, "pending" in nothing.stdout) == (0, False), nothing.output
    assert "The data is erased from every place that the certificate covers." in nothing.stdout
    folder = tmp_path / "evidence"
    await run(served, "certificate", "bob", "-o", str(folder))
    trust = ("--trust", str(folder / "trust.json"))
    assert (await run(served, "verify", str(folder), *trust)).exit_code == 2
    keys = ("--keys", str(tmp_path / "witness"))
    signed = await run(served, "ledger", "witness", str(folder / "head.json"), *keys, *trust)
    verified = await run(served, "verify", str(folder), *trust)
    assert verified.exit_code == 0, signed.output + verified.output
    absent = await run(served, "erase", "agent", "1" * 32, "--yes", "--assert-absent")
    assert absent.exit_code == 0, absent.output


async def test_an_erase_that_takes_longer_than_its_timeout_ends_with_2(edge: Edge) -> None:
    """Nothing drives erasures here."""
    edge.configure(network={"port": 0})
    with edge.services.workspace.lock():
        async with trio.open_nursery() as nursery:
            edge.url = await nursery.start(server.serve, edge.services)
            await done(edge, "agent", "add", "bob")
            late = await run(edge, "erase", "agent", "bob", "--yes", "--timeout", "0")
            assert (late.exit_code, "hiding the data" in late.stdout) == (2, True)
            nursery.cancel_scope.cancel()


async def test_an_unknown_scope_or_erasure_ends_with_6(served: Edge) -> None:
    unknown = await run(served, "erase", "agent", "1" * 32, "--yes")
    assert (unknown.exit_code, unknown.stderr) == (6, "Error: scope not found\n")
    assert (await run(served, "erasure", "status", "er_1")).exit_code == 6
    unnamed = await run(served, "erase", "agent", "nope", "--yes")
    text = "Error: agent not found: neither a known name nor an id\n"
    assert (unnamed.exit_code, unnamed.stderr) == (6, text)


@pytest.mark.slow
async def test_an_officer_forgets_one_memory_with_a_certificate(served: Edge) -> None:
    gone, stays = [(await done(served, "remember", text))["id"] for text in ("tea", "a bicycle")]
    forget = ("forget", gone, "--evidence")
    assert (await run(served, *forget, "--token", served.token("operator"))).exit_code == 3
    assert (await run(served, *forget, "--tag", "x")).exit_code == 4
    assert (await done(served, *forget, "--dry-run"))["state"] == "planned"
    erased = await run(served, *forget, "--json", "--token", served.token("officer"))
    assert erased.exit_code == 2, erased.output
    assert json.loads(erased.stdout)["certificate"]
    assert [one["id"] for one in (await done(served, "list"))["memories"]] == [stays]


@pytest.mark.slow
@pytest.mark.parametrize("label", ["--scope={}", "--metadata=user_id={}"])
async def test_a_users_memories_are_forgotten_with_certificates(
    served: Edge, label: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = [(await done(served, "remember", text, label.format("u1")))["id"] for text in "abc"]
    stays = (await done(served, "remember", "a", label.format("u2")))["id"]
    await done(served, "delete", own[0])
    forget = ("forget", label.format("u1"), "--evidence", "--agent", "default")
    assert (await done(served, *forget, "--dry-run"))["state"] == "planned"
    assert "--yes is required" in (await run(served, *forget)).stderr
    operator = ("--token", served.token("operator"))
    assert (await run(served, *forget, "--yes", *operator)).exit_code == 3

    monkeypatch.setattr(inspect.getmodule(EraseSelectionInput), "MAX_SELECTED", 2)
    assert "more than 2 memories" in (await run(served, *forget, "--dry-run")).stderr
    erased = await run(served, *forget, "--yes", "--token", served.token("officer"))
    assert erased.exit_code == 2, erased.output
    assert erased.output.count("evidence: mnemesh certificate") == 2, erased.output
    left = await served.world.rows("SELECT id FROM memories WHERE kind = 'cell'")
    assert [row["id"].hex() for row in left] == [stays.replace("-", "")]
    assert (await run(served, *forget, "--yes")).exit_code == 6


@pytest.mark.slow
async def test_the_approved_erasure_of_a_project_verifies(served: Edge, tmp_path: Path) -> None:
    await served.world.agent("bob", project_id=await served.world.project("red"))
    served.services.erasure.settings = ErasureSettings(two_keys=True)
    erase = ("erase", "project", "red", "--yes")
    asked = await run(served, *erase)
    assert asked.exit_code == 3, asked.output
    planned = await run(served, *erase, "--dry-run")
    assert f"request {asked.stderr.split()[-1]} waits for approval: basis other" in planned.stdout
    second = ("--approve", asked.stderr.split()[-1], "--token", served.token("officer"))
    assert (await run(served, *erase, *second)).exit_code == 2
    folder = tmp_path / "evidence"
    await run(served, "certificate", "red", "-o", str(folder))
    checked = await run(served, "verify", str(folder), "--trust", str(folder / "trust.json"))
    assert "result: valid" in checked.stdout, checked.output
