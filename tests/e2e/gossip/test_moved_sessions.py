"""A moved agent has its sessions, and what was removed from them stays out."""

import pytest

import mnemesh
from ops.mesh.evidence import query
from ops.mesh.mesh_run import wait_until
from tests.e2e.programs import say
from tests.support.node_pair import ARRIVAL_S, pair
from tests.support.sessions import said

__all__ = ["pair"]

pytestmark = pytest.mark.e2e

MONDAY = ["I am allergic to celery.", "Noted.", "My locker code is 4417.", "Saved."]
TUESDAY = ["I was in hospital last week.", "Get well soon."]
MORE = ["Suggest a soup.", "Leek."]
ODILE = "SELECT content FROM memories WHERE user_id = 'odile'"
SESSIONS = "SELECT user_id, key, started_at, ended_at, next_position FROM sessions ORDER BY 1, 2"


def texts(client, session):
    return {each.content for each in client.list({"sequence": session}).memories}


def test_an_agent_behaves_after_a_move_as_it_did_before(pair, tmp_path):
    old, new = pair
    notes, file = tmp_path / "notes.md", str(tmp_path / "ann.move")
    notes.write_text("The gate of the north yard opens with the code 9902 after dark.\n")
    say(old, "import", str(notes), "--agent", "ann")
    with mnemesh.BlockingClient(old.workspace, agent="ann") as agent:
        agent.forget(agent.recall("gate code").hits[0].id)
        odile = agent.for_user("odile")
        odile.forget(odile.append_turns("monday", said(*MONDAY)).ids[2])
        for user in ("odile", "erased", "erased-meanwhile"):
            agent.for_user(user).append_turns("tuesday", said(*TUESDAY))
        project = agent.api.get_agent("ann").project
    say(old, "session", "forget", "tuesday", "--agent", "ann", "--user", "odile")

    def erase(user):
        old.api.post("/api/erasures/user", {"user_id": user, "project": project})
        wait_until(lambda: user not in {row[0] for row in query(old, SESSIONS)}, ARRIVAL_S, user)

    erase("erased")
    say(old, "agent", "move", "ann", "--to", new.node_id[:8], "-o", file)
    erase("erased-meanwhile")
    ended = "SELECT FROM erasures WHERE state IN ('certified', 'closed')"
    wait_until(lambda: len(query(new, ended)) == 2, ARRIVAL_S, "the erasures")
    before = query(old, SESSIONS)
    say(new, "agent", "adopt", file, "--name", "desk")
    new.stop()

    with mnemesh.open(new.workspace, agent="desk") as agent:
        assert query(new, SESSIONS) == before
        assert len(before) == 1
        odile = agent.for_user("odile")
        odile.append_turns("monday", said(*MONDAY, *MORE))
        assert texts(odile, "monday") == {*MONDAY, *MORE} - {MONDAY[2]}
        for user in ("odile", "erased", "erased-meanwhile"):
            agent.for_user(user).append_turns("tuesday", said(*TUESDAY, *MORE))
            assert texts(agent.for_user(user), "tuesday") == {*MORE}, user
        say(new, "import", str(notes), "--agent", "desk", "--general")
        assert not [each for each in agent.list().memories if "9902" in each.content]
    wait_until(lambda: not query(old, "SELECT FROM forgotten_texts"), ARRIVAL_S, "the clean-up")


def test_a_file_of_an_earlier_release_gets_sessions_from_its_turns(pair, tmp_path):
    old, new = pair
    file = tmp_path / "ann.move"
    with mnemesh.BlockingClient(old.workspace, agent="ann") as agent:
        agent.for_user("odile").append_turns("monday", said(*MONDAY))
    say(old, "agent", "move", "ann", "--to", new.node_id, "-o", str(file))
    first, *lines, _ = file.read_text().splitlines()
    memories = [line for line in lines if line.startswith('{"memory"')]
    file.write_text("\n".join([first, *memories, f'{{"memories":{len(memories)}}}']))

    say(new, "agent", "adopt", str(file))

    assert [(row[1], row[4]) for row in query(new, SESSIONS)] == [("monday", len(MONDAY))]
    say(new, "session", "forget", "monday", "--agent", "ann", "--user", "odile")
    assert not query(new, "SELECT FROM memories WHERE user_id = 'odile'")


def test_a_removed_private_memory_stays_out_of_imports_on_the_new_home(pair, tmp_path):
    old, new = pair
    export, file = str(tmp_path / "ann.jsonl"), str(tmp_path / "ann.move")
    with mnemesh.BlockingClient(old.workspace, agent="ann") as agent:
        odile = agent.for_user("odile")
        erased, forgotten, _ = (
            odile.remember(text, visibility="private") for text in (*MONDAY[::2], MORE[0])
        )
        say(old, "export", "--agent", "ann", "-o", export)
        odile.forget(forgotten)
    old.command("forget", erased.id, "--evidence", "--yes", "--agent", "ann", "--user", "odile")
    say(old, "agent", "move", "ann", "--to", new.node_id, "-o", file)
    say(new, "agent", "adopt", file, "--name", "desk")

    done = new.command("import", export)
    assert "0 stored, 1 known already, 2 refused" in done.stdout + done.stderr

    assert [row[0] for row in query(new, ODILE)] == [MORE[0]]
