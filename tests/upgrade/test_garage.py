"""Mirrors, a coding assistant's sessions and a language model go on where a release left them.

`garage.py` describes the data. The node runs without peers, and each test changes only data that
the others do not read.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from mnemesh import hook
from ops.mesh import evidence
from ops.mesh.nodes import Node
from tests.e2e.programs import programs
from tests.support.assistants import make_repository
from tests.support.chat_server import ChatServer, serve_chat
from tests.upgrade import garage
from tests.upgrade.archives import caller, install, recorded_answers, unpack
from tests.upgrade.exceptions import assert_deliberate
from tests.upgrade.garage import ADVISER, AUTHOR, CODER, Assistant, claims_of, turns_of
from tests.upgrade.launch import for_user
from tests.upgrade.replay import EIGHTH, Caller, replay, since, until

pytestmark = pytest.mark.slow


@dataclass
class Upgraded:
    """A running node on the workspace `b` of a release, with a scripted model."""

    commit: str
    node: Node
    http: Caller
    chat: ChatServer
    files: Path
    recorded: dict[str, Any]
    changed: list[str]  # from the recorded answers, before any test wrote

    def assistant(self, session: str, folder: Path, transcript: Path | None = None) -> Assistant:
        """A session that runs the present hook with the options that the release installed."""
        options = [*self.recorded["hook_options"], f"--path={self.node.workspace}"]
        command = [sys.executable, "-I", "-S", hook.__file__, *options]
        return Assistant(command, session, folder, transcript)


@pytest.fixture(scope="module", params=since(EIGHTH))
def upgraded(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Upgraded]:
    commit = request.param
    files = unpack(commit, tmp_path_factory.mktemp(commit))
    recorded = recorded_answers(commit)["garage"]
    with serve_chat() as chat, programs("b") as (node,):
        garage.script_claim(chat, garage.WAITING)
        install(files / "b", node, name="b")
        model = chat.settings(**garage.MODEL)
        node.write_config({"language_model": model, "gossip": {"name": "b"}})
        node.start()
        http = caller(node)
        with closing(http.http):
            changed = replay(http, recorded, "values")
            yield Upgraded(commit, node, http, chat, files, recorded, changed)


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    return make_repository(tmp_path / "garage", garage.REMOTE)


def test_every_stored_value_is_unchanged(upgraded: Upgraded) -> None:
    assert upgraded.recorded["values"]
    assert_deliberate(upgraded.commit, upgraded.changed)


# Watches with removals


@pytest.mark.parametrize("name", garage.MIRRORS)
def test_a_mirror_goes_on_from_its_saved_position(upgraded: Upgraded, name: str) -> None:
    mirror, saved = garage.MIRRORS[name], upgraded.recorded["mirrors"][name]
    ids, workspace = saved["ids"], upgraded.node.workspace
    removed = {ids[fate]: None for fate in garage.REMOVED_UNSEEN}
    written = {ids[fate]: garage.note(name, text) for fate, text in garage.WRITTEN_UNSEEN.items()}
    news, position = garage.follow(workspace, mirror, saved["position"])
    assert news == removed | written

    author = {"agent_id": AUTHOR} | for_user(mirror.user)
    old, text = ids["forgotten after the upgrade"], garage.note(name, "the exhaust is loose")
    upgraded.http.post("/api/memory/forget", id=old, **author)
    shared = {"content": text, "tags": mirror.tags, "visibility": "global"}
    shared["general"] = mirror.user is None
    new = upgraded.http.post("/api/memory/remember", **shared, **author)["id"]
    news, _ = garage.follow(workspace, mirror, position)
    assert news == {old: None, new: text}


# The hooks of a coding assistant


def test_the_next_prompt_stores_the_answer_that_was_interrupted(
    upgraded: Upgraded, clone: Path
) -> None:
    prompt = "Now do the same for Sundays."
    upgraded.assistant("interrupted", clone, upgraded.files / garage.TRANSCRIPT).prompt(prompt)
    until(lambda: ("user", prompt) in turns_of(upgraded.http, "interrupted"))
    added = [("assistant", garage.INTERRUPTED_ANSWER), ("user", prompt)]
    assert turns_of(upgraded.http, "interrupted") == [*garage.CAPTURED, *added]


def context_with(text: str, assistant: Assistant, prompt: str) -> str:
    """All that the hook injects until `text` is among it; a context that is late is left out."""
    contexts = []

    def has_arrived() -> bool:
        contexts.append(assistant.prompt(prompt))
        return text in contexts[-1]

    until(has_arrived)
    return "\n".join(contexts)


def test_a_session_is_not_told_again_what_it_was_told_before(
    upgraded: Upgraded, clone: Path
) -> None:
    new = "The invoice exporter writes its files at midnight"
    note = {"content": new, "visibility": "private", "general": True}
    upgraded.http.post("/api/memory/remember", agent_id=CODER, **note)
    informed, fresh = (upgraded.assistant(session, clone) for session in ("informed", "fresh"))
    assert garage.SHOWN not in context_with(new, informed, garage.SHOWN_PROMPT)
    assert garage.SHOWN in context_with(new, fresh, garage.SHOWN_PROMPT)


def test_an_erasure_reaches_the_turns_and_the_progress_file_of_a_user(upgraded: Upgraded) -> None:
    workspace, user = upgraded.node.workspace, garage.DEVELOPER
    assert turns_of(upgraded.http, "personal", user_id=user) == [("user", garage.PERSONAL_PROMPT)]
    assert garage.progress_files(workspace, "personal")
    upgraded.http.post("/api/erasures/user", agent_id=CODER, user_id=user)
    rows = f"SELECT FROM memories WHERE user_id = '{user}'"
    until(lambda: not evidence.query(upgraded.node, rows))
    until(lambda: not garage.progress_files(workspace, "personal"))
    assert garage.progress_files(workspace, "informed")


# Claims from a language model


def test_the_model_reads_the_waiting_text_and_replaces_a_claim_of_the_release(
    upgraded: Upgraded,
) -> None:
    http, chat, user = upgraded.http, upgraded.chat, garage.TOWN.user
    until(lambda: claims_of(http, garage.WAITING.user) == {garage.WAITING.claim})
    assert claims_of(http, user) == {garage.CAR.claim, garage.TOWN.claim}

    moved = garage.TOWN._replace(text="Now my flat is in Lille.", claim="The user lives in Lille")
    garage.script_claim(chat, moved)
    garage.tell(http, moved)
    http.post("/api/sessions/end", agent_id=ADVISER, user_id=user, session=moved.text)
    until(lambda: moved.claim in claims_of(http, user))
    assert claims_of(http, user) == {garage.CAR.claim, moved.claim}
    assert len(chat.prompts) == 2  # no text was read a second time
    assert garage.TOWN.claim in chat.prompts[-1]


def test_the_source_of_a_claim_that_the_release_replaced_is_outdated(upgraded: Upgraded) -> None:
    old = garage.OLD_TOWN
    asked = {"agent_id": ADVISER, "user_id": old.user, "query": "Where is my flat?"}
    parts = upgraded.http.post("/api/context", **asked)["parts"]
    marked = {each["content"]: each["outdated"][0]["fact"] for each in parts if "outdated" in each}
    assert marked[old.text] == old.key
    assert garage.CAR.text not in marked


def test_a_claim_is_forgotten_with_its_source(upgraded: Upgraded) -> None:
    http, said = upgraded.http, garage.DOG
    assert claims_of(http, said.user) == {said.claim}
    source = upgraded.recorded["sources"][said.claim]
    http.post("/api/memory/forget", agent_id=ADVISER, user_id=said.user, id=source)
    assert claims_of(http, said.user) == set()
    assert evidence.query(upgraded.node, "SELECT FROM memories WHERE content LIKE '%Fiete%'") == []


def test_a_claim_that_waited_for_its_review_is_applied(upgraded: Upgraded) -> None:
    http = upgraded.http
    (waiting,) = garage.pending_proposals(http)
    assert waiting["createdBy"] == "language-model"
    http.post(f"/api/ontology/proposals/{waiting['id']}/apply", agent_id=ADVISER)
    slot = {"agent_id": ADVISER, "entity": "Mira Holt", "aspect": "personal"}
    claims = http.get("/api/knowledge/navigation/attributes", **slot)["items"]
    assert [each["content"] for each in claims] == [garage.SUPPLIER.claim]
