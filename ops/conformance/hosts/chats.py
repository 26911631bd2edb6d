"""What Ann and Ben do with a bot, and what must hold then."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from typing import Final

from ops.conformance.assistants.replies import Reply
from ops.conformance.assistants.suite import Result
from ops.conformance.assistants.waiting import wait_until
from ops.conformance.hosts import guides
from ops.conformance.hosts.bots import Bot, Hermes, OpenClaw
from ops.conformance.hosts.machine import Machine, Stored, faults
from ops.conformance.hosts.model import Script
from ops.conformance.hosts.telegram import ANN, BEN, CLUB, FORWARDED

OF_ANN: Final = f"telegram:{ANN}"
MAX_DELAY_S: Final = 10
"""For a reply without a node: the guard's four seconds, and the bot's own."""


def two_people(kind: type[Bot], machine: Machine) -> Iterator[Result]:
    bot = kind(machine)
    if isinstance(bot, Hermes):
        yield from _in_slack(bot)
    bot.restart()
    yield from _over_restarts(bot)
    yield from _with_tools(bot)
    yield from _without_a_person(bot)
    yield from _without_a_node(bot)
    yield "exactly the people's exchanges are stored", machine.differences(bot.AGENT, bot.expected)
    yield from _in_a_group(bot)
    yield from _after_an_erasure(bot)
    yield from _with_unsafe_settings(bot)


def _over_restarts(bot: Bot) -> Iterator[Result]:
    bot.say(ANN, "I am allergic to walnuts.")
    bot.say(BEN, "I live in Tromsø.")
    bot.say_as_owner("I always drink oolong.")
    bot.begin_conversation(ANN)
    asked = bot.say(ANN, "Suggest a dessert")
    found = faults(asked.text, has=("walnuts",), lacks=("Tromsø", "oolong"))
    yield "a new conversation gets Ann's fact, and nobody else's", found

    bot.machine.shell("mnemesh down && mnemesh up --detach")
    bot.restart()
    asked = bot.say(ANN, "And a cake?")
    found = faults(asked.text, has=("walnuts",), lacks=("Tromsø",))
    found += faults(asked.context, lacks=("Suggest a dessert",))
    yield "after a restart of both, her conversation goes on without a repetition", found
    bot.begin_conversation(BEN)
    asked = bot.say(BEN, "What should I wear?")
    yield "Ben gets his own fact", faults(asked.text, has=("Tromsø",), lacks=("walnuts",))
    later = bot.say(BEN, "And on my head?")
    latest = bot.say(BEN, "And on my feet?")
    yield "a prompt begins as the one before it", _changes_before_last_exchange(later, latest)


def _with_tools(bot: Bot) -> Iterator[Result]:
    note = "Ann's locker has the number 4471."
    bot.say(ANN, "Note the number on my key", bot.tool("mnemesh_remember", content=note))
    bot.expected.append(Stored(OF_ANN, None, note))
    finding = bot.tool("mnemesh_remember", content="The pool opens at six.", share=True)
    bot.say(ANN, "Tell the team about the pool", finding)
    search = bot.tool("mnemesh_recall", query="locker number")
    note_id = _id_of(note, bot.say(ANN, "Which one is mine?", search))
    asked = bot.say(BEN, "Which one is Ann's?", search)
    yield "Ben's model does not find her note", faults(asked.text, lacks=("4471", "opens at six"))
    asked = bot.say_unstored(BEN, "Get rid of it", bot.tool("mnemesh_forget", ids=[note_id]))
    yield "nor can it forget that", faults(asked.text, has=("Not forgotten",))

    bot.say_unstored(ANN, "My address is 9 Kiln Row.", answer="Kiln Row is a fine street.")
    bot.begin_conversation(ANN)
    search = bot.tool("mnemesh_recall", query="address")
    request = "I would rather you did not keep Kiln Row"
    asked = bot.say_unstored(ANN, request, search, answer="Shall I delete Kiln Row?")
    bot.say_unstored(ANN, "Yes, do", bot.tool("mnemesh_forget", ids=[_id_of("My address", asked)]))
    bot.say_unstored(ANN, "Please forget that I own a ferret")
    bot.begin_conversation(ANN)
    asked = bot.say(ANN, "What is my address, and which pet do I have?")
    yield "nothing is left of what she had forgotten", faults(asked.text, lacks=("Kiln", "ferret"))


def _without_a_person(bot: Bot) -> Iterator[Result]:
    model = bot.machine.model
    model.on("Count the files", Reply("The files are counted."))
    report = model.on(bot.REPORT, Reply("The helper has finished."))
    bot.say(ANN, "Hand this to a helper", bot.delegation("Count the files"))
    wait_until(lambda: report.is_done, "the subagent's report")
    jobs = []
    for command in bot.commands_of_jobs("I always want tabs"):
        jobs.append(model.on("I always want tabs", Reply("The job has run.")))
        bot.machine.shell(command)
        wait_until(lambda: jobs[-1].is_done, f"the run of `{command}`")
    text = "".join(job.context for job in jobs)
    yield "a job gets nobody's memories", faults(text, lacks=("walnuts", "Tromsø", "oolong"))
    quoted = {"message_id": 7, "date": 1, "chat": {"id": ANN, "type": "private"}, "text": "I am 90"}
    bot.say(ANN, "Who wrote this?", reply_to_message=quoted)
    bot.say_unstored(ANN, "I am pregnant", forward_origin=FORWARDED)
    asked = bot.say_in_group(ANN, "Which dessert for the club?")
    yield "a group gets no memory", faults(asked.text, lacks=("walnuts", "mnemesh_recall"))


def _without_a_node(bot: Bot) -> Iterator[Result]:
    bot.machine.shell("mnemesh down")
    began = time.monotonic()
    script = bot.say_unstored(BEN, "Is anybody there?")
    delay = time.monotonic() - began
    yield "a reply comes while the node is down", [f"after {delay:.0f} s"] * (delay > MAX_DELAY_S)
    bot.machine.shell("mnemesh up --detach")
    bot.expect(f"telegram:{BEN}", "user", script)
    bot.say(BEN, "Are you back?")


def _in_a_group(bot: Bot) -> Iterator[Result]:
    bot.restart(groups=True)
    bot.say_in_group(ANN, "The club meets in the boathouse.")
    bot.begin_conversation(BEN, CLUB)
    asked = bot.say_in_group(BEN, "Where does the club meet?")
    found = faults(asked.context, has=("boathouse",), lacks=("walnuts", "Tromsø"))
    yield "with `groups`, a group has a memory of its own", found
    bot.machine.shell(f"mnemesh subject search 'Ann Example' --who {OF_ANN} -o ann.jsonl")
    matches = bot.machine.shell("cat ann.jsonl")
    found = faults(matches, has=("boathouse",), lacks=("Where does",))
    yield "an officer finds what Ann has said there", found


def _after_an_erasure(bot: Bot) -> Iterator[Result]:
    yield "the guide's command erases Ann", bot.machine.erase(guides.erasure(bot.NAME))
    bot.begin_conversation(ANN)
    bot.begin_conversation(BEN)
    asked = bot.say(ANN, "Am I allergic to anything?")
    yield "her next prompt has nothing of hers", faults(asked.text, lacks=("walnuts", "4471"))
    asked = bot.say(BEN, "Where do I live?")
    yield "Ben's still has his fact", faults(asked.text, has=("Tromsø",), lacks=("walnuts",))


def _with_unsafe_settings(bot: Bot) -> Iterator[Result]:
    for number, (setting, changes) in enumerate(bot.UNSAFE.items()):
        bot.reconfigure(changes)
        bot.begin_conversation(BEN)
        of_ben = bot.say_unstored(BEN, f"Where is my house number {number}?")
        of_owner = bot.say_as_owner(f"What do I drink in house number {number}?")
        found = faults(of_ben.context + of_owner.context, lacks=("mnemesh-context",))
        found += faults(str(bot.machine.stored(bot.AGENT)), lacks=("house number",))
        found += ["the log does not name it"] * (setting not in bot.log())
        yield f"an unsafe {setting} stops the memory", found


def _in_slack(bot: Hermes) -> Iterator[Result]:
    machine = bot.machine
    in_private = {"channel": "D1", "channel_type": "im"}
    in_group = {"channel": "G1", "channel_type": "mpim"}
    messages = {
        "I am allergic to quinces.": {"user": "UANN", "ts": "1.1", **in_private},
        "Suggest a jam": {"user": "UANN", "ts": "2.1", **in_private},
        "Which cake for us three?": {"user": "UANN", "ts": "3.1", **in_group},
        "What do you know of us?": {"user": "UBEN", "ts": "4.1", "thread_ts": "3.1", **in_group},
    }
    told, asked, of_ann, of_ben = (machine.model.on(text, Reply("Well.")) for text in messages)
    events = [fields | {"text": f"<@UBOT> {text}"} for text, fields in messages.items()]
    bot.deliver_in_slack(events)
    bot.expect("slack:UANN", "user", told)
    bot.expect("slack:UANN", "user", asked)
    yield "Ann's direct messages in Slack get her fact", faults(asked.context, has=("quinces",))
    found = faults(of_ann.text + of_ben.text, lacks=("quinces", "mnemesh_recall"))
    yield "a group DM gets no memory", found


def team_on_two_nodes(machine: Machine) -> Iterator[Result]:
    hermes = Hermes(machine)
    hermes.restart(share=True)
    hermes.say(ANN, "I am allergic to walnuts.")
    ticket = machine.shell("mnemesh invite home --listen 127.0.0.1:3951").strip()
    machine.add_node(f"mnemesh join {ticket} --path ~/second --port 3950 --name second", "~/second")
    openclaw = OpenClaw(machine)
    openclaw.restart(workspace="~/second")
    openclaw.say(ANN, "I live in Tromsø.")

    finding = "The ferry to Skye is cancelled until Friday."
    hermes.say(
        ANN, "Find out about it", hermes.tool("mnemesh_remember", content=finding, share=True)
    )
    recall = "mnemesh recall ferry --agent openclaw-main --path ~/second"
    wait_until(lambda: finding in machine.shell(recall), "the finding to reach the other node")
    asked = openclaw.say(BEN, "Can I take the ferry to Skye?")
    found = faults(asked.context, has=(finding, "hermes-default"), lacks=("walnuts", "Tromsø"))
    yield "OpenClaw gets a finding of Hermes from another node", found

    yield "one command erases Ann on both nodes", machine.erase(guides.erasure("hermes"))
    exported = machine.shell("mnemesh export --agent openclaw-main --path ~/second")
    yield "the other node has nothing of hers", faults(exported, lacks=(OF_ANN,))


def _id_of(beginning: str, recall: Script) -> str:
    """The id that the model has got for the memory with this text."""
    line = next(each for each in re.split(r"- \[", recall.text)[::-1] if beginning in each)
    return line.partition("]")[0]


def _changes_before_last_exchange(earlier: Script, later: Script) -> list[str]:
    """A provider's cache serves the messages up to the first that has changed."""
    messages, later_messages = (each.requests[0]["messages"] for each in (earlier, later))
    last_answer = max(at for at, each in enumerate(messages) if each["role"] == "assistant")
    pairs = zip(messages[: last_answer + 1], later_messages, strict=False)
    return [f"changed: {json.dumps(old)[:300]}" for old, new in pairs if old != new]
