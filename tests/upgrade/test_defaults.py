"""The safe defaults apply to what a release has stored without them; see `defaults.py`."""

from __future__ import annotations

from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.upgrade import defaults
from tests.upgrade.archives import caller, import_again, running_alone, unpack
from tests.upgrade.defaults import FORGOTTEN_SESSION, HISTORY, PASSWORD, UNSCRUBBED_SESSION
from tests.upgrade.replay import NINTH

pytestmark = pytest.mark.slow

EXCHANGE = [
    {"role": "user", "content": "And the next one?"},
    {"role": "assistant", "content": "Sent."},
]


@pytest.fixture(scope="module")
def upgraded(tmp_path_factory):
    files = unpack(NINTH, tmp_path_factory.mktemp(NINTH))
    with running_alone(files, "a") as node:
        http = caller(node)
        with closing(http.http):
            yield SimpleNamespace(node=node, http=http, files=files)


@pytest.mark.parametrize(
    "session", [UNSCRUBBED_SESSION, FORGOTTEN_SESSION], ids=lambda s: s["session"]
)
def test_an_unscrubbed_history_is_recognised_when_it_is_sent_again(upgraded, session):
    def texts():
        turns = upgraded.http.get("/api/sessions/transcript", **session)["turns"]
        return [each["content"] for each in turns]

    before = texts()
    result = upgraded.http.post("/api/sessions/append", messages=[*HISTORY, *EXCHANGE], **session)
    assert (len(result["ids"]), result["superseded"]) == (len(EXCHANGE), 0)
    assert texts() == [*before, *(each["content"] for each in EXCHANGE)]


def test_importing_a_chat_again_makes_it_private_and_scrubs_it(upgraded):
    agent = defaults.IMPORTER
    import_again(upgraded.node, upgraded.files, defaults.CHATGPT_EXPORT, "--agent", agent)
    memories = upgraded.http.get("/api/memories", agent_id=agent)["memories"]
    assert [each["visibility"] for each in memories] == ["private"] * len(defaults.CHATGPT_MESSAGES)
    assert PASSWORD not in str(memories)


@pytest.mark.parametrize(
    ("agent", "code"),
    [
        (defaults.WITHOUT_USERS, None),
        (defaults.WITH_USERS, "user_required"),
    ],
)
def test_an_agent_that_has_a_user_refuses_a_write_without_one(upgraded, agent, code):
    body = {"agent_id": agent, "content": "Somebody's words"}
    assert upgraded.http.http.post("/api/memory/remember", json=body).json().get("code") == code


def test_a_user_no_longer_reads_a_private_general_note(upgraded):
    asked = {"agent_id": defaults.WITH_USERS, "query": "rooms that face the garden"}

    def found(**user):
        hits = upgraded.http.post("/api/memory/recall", **asked, **user)["results"]
        return {each["content"] for each in hits}

    assert found() == {*defaults.GENERAL_NOTES.values()}
    assert found(user_id=defaults.GUEST) == {defaults.GUEST_NOTE, defaults.GENERAL_NOTES["global"]}
