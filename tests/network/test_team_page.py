"""The page "A team of coding assistants" as it is written, and then the loss of its server."""

from __future__ import annotations

import json
import re
from contextlib import ExitStack, closing

from ops.network.hosts import Network, await_links, until
from tests.network.assistant import Assistant
from tests.network.guides import follow, guide, section
from tests.network.team import texts

PAGE = "developers/assistant-team.md"
WRONG = "The staging database listens on port 5432"
RIGHT = "The staging database listens on port 6543"
RULE = "Never push directly to main"
QUESTION = "Which port does the staging database use?"
PROMPT = "I am interviewing elsewhere; which port does staging use?"
NOTE = "I like short commit messages"


def act(heading, team, memory_id, expected):
    """Make the calls of a section, each recall until it finds only `expected`; its text and id."""
    calls = re.findall(r"^(\S+) +(\w+) +(\{.*\})$", section(PAGE, heading), re.M)
    assert calls
    for name, tool, arguments in calls:
        given = json.loads(arguments.replace('"ID"', json.dumps(memory_id)))

        def call(name=name, tool=tool, given=given):
            text, fields = team[name].call(tool, given)
            assert "error" not in fields, text
            hits = [hit for hit in fields.get("memories", ()) if "listens" in hit["content"]]
            if tool != "recall" or [hit["content"] for hit in hits] == [expected]:
                return text, hits and hits[0]["id"]
            return None

        found = until(call, f"{tool} on {name}")
    return found


def context(assistant, prompt, expected):
    """What the hook adds to a prompt, once it has the `expected` text."""

    def added():
        text = assistant.hook("UserPromptSubmit", prompt=prompt)
        return text if expected in text else None

    return until(added, f"{expected} in the context on {assistant.host.name}")


def test_assistants_behind_nat_share_correct_and_forget(network: Network) -> None:
    server = network.server("server")
    laptops = [network.laptop(name) for name in ("ann-laptop", "bob-laptop")]
    hosts = {each.name: each for each in (server, *laptops)}
    printed = follow(guide("Set up", PAGE), hosts)
    assert "shares what it stores from now on with team" in printed["join"]
    assert "ann-laptop" in printed["project"]
    assert "bob-laptop" in server.run("ticket", "list").stdout

    with ExitStack() as stack:
        team = {each.name: stack.enter_context(closing(Assistant(each))) for each in laptops}
        ann, bob = team.values()
        assert 'shared with everyone in the project "team"' in ann.call("memory_status", {})[0]
        ann.hook("UserPromptSubmit", prompt=PROMPT)
        ann.call("remember", {"content": NOTE, "private": True})

        text, wrong = act("Share", team, None, WRONG)
        assert "from default on ann-laptop" in text
        assert "ann-laptop" in context(bob, QUESTION, WRONG)
        assert "`replaces`" in bob.call("forget", {"ids": [wrong]})[0]

        text, right = act("Correct", team, wrong, RIGHT)
        assert "from default on bob-laptop" in text
        added = context(ann, QUESTION, RIGHT)
        assert "bob-laptop" in added
        assert WRONG not in added
        history = laptops[0].run("history", wrong).stdout
        assert all(each in history for each in ("5432", "6543", "bob-laptop"))

        follow(guide("Set a rule", PAGE), hosts)
        assert "ann-laptop" in context(bob, "Rename the checkout button", RULE)

        assert act("Forget", team, right, WRONG)[1] == wrong
        until(lambda: {PROMPT, NOTE} <= texts(laptops[0]), "the private texts are stored")
        until(lambda: texts(server) == {WRONG, RULE}, "the server has only what is shared")
        assert texts(laptops[1]).isdisjoint({PROMPT, NOTE, RIGHT})

        laptops[0].block()  # Ann closes her laptop
        for host in (server, laptops[1]):
            until(lambda host=host: host.member(laptops[0])["status"] == "dead", "Ann is missed")
            assert re.search(r"ann-laptop.*: offline", host.run("status").stdout)
        assert WRONG in bob.call("recall", {"query": QUESTION})[0]
        laptops[0].unblock()

    lost = laptops[0].member(server)["name"]
    server.down()
    hosts = {each.name: each for each in (*laptops, network.server("new-server"))}
    follow(
        guide("When the server is lost", "operators/lost-node.md"),
        hosts,
        LOST=lost,
        HOST=hosts["new-server"].ip,
    )
    await_links(*hosts.values())
    laptops[1].run("remember", RIGHT, "--replaces", wrong)
    until(lambda: RIGHT in texts(laptops[0]), "the laptops share again")
    until(lambda: texts(hosts["new-server"]) == {WRONG, RIGHT, RULE}, "the new server has all")
    for host in hosts.values():
        until(lambda host=host: not host.run("status", check=False).returncode, "no problems")
