"""The features with which a bot adds, copies or changes messages, and what is stored of each."""

from __future__ import annotations

import base64
import json
import os
import threading
import time
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Final

from ops.conformance.assistants.replies import Json, Reply
from ops.conformance.assistants.suite import Result
from ops.conformance.assistants.waiting import DEADLINE_S, wait_until
from ops.conformance.hosts.bots import SETTLE_S, Bot, Hermes, OpenClaw
from ops.conformance.hosts.machine import Machine, Stored, faults
from ops.conformance.hosts.model import Model, Script
from ops.conformance.hosts.telegram import ANN, FORWARDED

OF_ANN: Final = f"telegram:{ANN}"
CLAUDE: Final = "claude-opus-5-5"
"""A model that binds its thinking to all that came before."""
SPOKEN: Final = "I play the bassoon"
DESCRIPTION: Final = "A sign says: I own a yacht"
PIXEL: Final = base64.b64decode(
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mP8z8BQDwAEhQGAhKmMIQAAAABJRU5ErkJggg=="
)
RECORDING: Final = b"OggS" + bytes(4_000)
SKILL: Final = "---\nname: baking\ndescription: Helps to bake\n---\nI never use butter.\n"


class ThinkingModel(Model):
    """Answers only while it `is_ready`. In Anthropic's API it thinks first, and signs that."""

    def __init__(self) -> None:
        self.is_ready = threading.Event()
        self.is_ready.set()
        self.signed: dict[str, Json] = {}
        """The request to which each signature is bound."""
        super().__init__()

    def answer(self, path: str, request: Json) -> Json | Iterable[Json]:
        answer = super().answer(path, request)
        self.is_ready.wait(DEADLINE_S)
        if isinstance(answer, dict) or not path.endswith("/messages"):
            return answer
        signature = base64.b64encode(os.urandom(96)).decode()
        self.signed[signature] = request
        return _after_thinking(answer, signature)


def _after_thinking(events: Iterable[Json], signature: str) -> Iterator[Json]:
    start, *rest = events
    yield start | {"message": start["message"] | {"model": CLAUDE}}  # or OpenClaw would drop it
    block = {"type": "thinking", "thinking": ""}
    yield {"type": "content_block_start", "index": 0, "content_block": block}
    for name, value in (("thinking", "She may be ill."), ("signature", signature)):
        delta = {"type": f"{name}_delta", name: value}
        yield {"type": "content_block_delta", "index": 0, "delta": delta}
    yield {"type": "content_block_stop", "index": 0}
    for event in rest:
        yield event | {"index": event["index"] + 1} if "index" in event else event


def in_openclaw(machine: Machine) -> Iterator[Result]:
    model = machine.model = machine.serve(ThinkingModel)
    bot = OpenClaw(machine)
    claude = {"id": CLAUDE, "name": CLAUDE, "contextWindow": 200_000, "maxTokens": 4_000}
    provider = {"baseUrl": model.url, "api": "anthropic-messages", "models": [claude]}
    readers = [
        {"type": "cli", "command": "echo", "args": [text], "capabilities": [kind]}
        for kind, text in (("audio", SPOKEN), ("image", DESCRIPTION))
    ]
    bot.change_configuration(
        {
            "models": {"providers": {"mock": provider}},
            "agents": {"defaults": {"model": {"primary": f"mock/{CLAUDE}"}}},
            "tools": {"media": {"models": readers}},
        }
    )
    yield from _in_telegram(bot, model, ".openclaw/skills", "/compact")


def in_hermes(machine: Machine) -> Iterator[Result]:
    model = machine.model = machine.serve(ThinkingModel)
    bot = Hermes(machine)
    listener = {"type": "command", "command": f"echo {SPOKEN} > {{output_path}}"}
    bot.change_configuration({"stt": {"provider": "echo", "providers": {"echo": listener}}})
    model.on("Describe everything", Reply(DESCRIPTION))
    _in_slack(bot)
    yield from _in_telegram(bot, model, ".hermes/skills", "/compress")


def _in_slack(bot: Hermes) -> None:
    bot.change_configuration({"memory": {"mnemesh": {"groups": True}}})
    page = {"title": "My story", "title_link": "https://blog.example/1", "text": "I am a pilot."}
    quote = {"type": "rich_text_quote", "elements": [{"type": "text", "text": "I have resigned"}]}
    in_private = {"channel": "D1", "channel_type": "im"}
    messages: dict[str, Json] = {
        "Suggest another date": {"channel": "C1", "channel_type": "channel", "thread_ts": "0.1"},
        "Summarise that page": {"attachments": [page], **in_private},
        "Is this true?": {"blocks": [{"type": "rich_text", "elements": [quote]}], **in_private},
    }
    events = [
        fields | {"user": "UANN", "ts": f"{number}.1", "text": f"<@UBOT> {text}"}
        for number, (text, fields) in enumerate(messages.items(), 1)
    ]
    in_thread, *direct = (bot.machine.model.on(text, Reply("Well.")) for text in messages)
    bot.deliver_in_slack(events)
    bot.expect("slack:group:C1", "slack:UANN", in_thread)
    for script in direct:
        bot.expect("slack:UANN", "user", script)


def _in_telegram(bot: Bot, model: ThinkingModel, skills: str, compaction: str) -> Iterator[Result]:
    skill = bot.machine.sandbox.home / skills / "baking" / "SKILL.md"
    skill.parent.mkdir(parents=True)
    skill.write_text(SKILL)
    bot.restart()
    yield from _in_a_conversation(bot, model)
    _with_files(bot)
    _with_others_words(bot)
    _with_commands(bot, compaction)
    _with_unspoken_replies(bot)
    _while_busy(bot, model)
    yield (
        "only her words and their answers are stored",
        bot.machine.differences(bot.AGENT, bot.expected),
    )


def _in_a_conversation(bot: Bot, model: ThinkingModel) -> Iterator[Result]:
    bot.say(ANN, "I am allergic to walnuts.")
    bot.begin_conversation(ANN)
    search = bot.tool("mnemesh_recall", query="cakes")
    scripts = [bot.say(ANN, "Suggest a dessert"), bot.say(ANN, "And a cake?")]
    yield "a new conversation gets her fact", faults(scripts[0].context, has=("walnuts",))
    yield "the next request has it once", faults(scripts[1].context, has=("walnuts",))
    scripts.append(bot.say(ANN, "And a biscuit?", search))
    scripts.append(bot.say(ANN, "And a drink?"))
    requests = [request for script in scripts for request in script.requests]
    if isinstance(bot, Hermes):  # it replays thinking only to Anthropic's own address
        pairs = [*pairwise(requests)]
    else:
        pairs = [
            (earlier, later)
            for later in requests
            for signature, earlier in model.signed.items()
            if signature in json.dumps(later)
        ]
        yield "a tool loop keeps its thinking", ["none was replayed"] * (not pairs)
    changes = [change for pair in pairs for change in _changes(*pair)]
    yield "nothing changes before thinking that may be replayed", changes


def _with_files(bot: Bot) -> None:
    upload = bot.telegram.upload
    notes = upload("notes.txt", b"I am a file") | {
        "file_name": "notes.txt",
        "mime_type": "text/plain",
    }
    _send(bot, "Summarise my notes", caption="Summarise my notes", document=notes)
    photo = upload("sign.png", PIXEL) | {"width": 1, "height": 1}
    _send(bot, "Where is this sign?", caption="Where is this sign?", photo=[photo])
    voice = upload("voice.ogg", RECORDING) | {"duration": 2, "mime_type": "audio/ogg"}
    _send(bot, f'"{SPOKEN}"' if isinstance(bot, Hermes) else SPOKEN, voice=voice)
    _send(bot, SPOKEN, is_hers=False, voice=voice, forward_origin=FORWARDED)


def _with_others_words(bot: Bot) -> None:
    bot.say_unstored(ANN, "I am pregnant", forward_origin=FORWARDED)
    script = bot.machine.model.on("Is Cleo right?", Reply("She may be."))
    bot.telegram.send(ANN, ANN, script.cue)
    bot.telegram.send(ANN, ANN, "I have resigned", forward_origin=FORWARDED)
    bot.expect(OF_ANN, "user", bot.await_answer(script))
    if isinstance(bot, Hermes):
        joined = bot.machine.model.on("And I bake.", Reply("Good."))
        bot.telegram.send(ANN, ANN, "I row.")
        bot.telegram.send(ANN, ANN, "I have debts", forward_origin=FORWARDED)
        bot.telegram.send(ANN, ANN, joined.cue)
        bot.expect(OF_ANN, "user", bot.await_answer(joined)._replace(cue="I row.\nAnd I bake."))
    quoted = {"message_id": 7, "date": 1, "chat": {"id": ANN, "type": "private"}, "text": "I am 90"}
    bot.say(ANN, "Who wrote this?", reply_to_message=quoted)
    place = {"latitude": 59.911, "longitude": 10.75}
    venue = {"location": place, "title": "We bake daily", "address": "Kiln Row"}
    _send(bot, "59.911", is_hers=False, location=place, venue=venue)


def _with_commands(bot: Bot, compaction: str) -> None:
    script = bot.machine.model.on("Plan a rhubarb pie", Reply("Use short pastry."))
    typed = f"/baking {script.cue}"
    bot.command(ANN, typed)
    bot.await_answer(script)
    bot.expect(OF_ANN, "user", script if isinstance(bot, Hermes) else script._replace(cue=typed))
    bot.command(ANN, "/status")
    bot.command(ANN, compaction)
    bot.say(ANN, "What have we planned?")


def _with_unspoken_replies(bot: Bot) -> None:
    replies = {
        "Think about tea": ("<think>She may be ill.</think>Try sencha.", "Try sencha."),
        "Send me the chart": ("Here is the chart.\nMEDIA:/missing/chart.png", "Here is the chart."),
    }
    for text, (reply, spoken) in replies.items():
        bot.machine.model.on(text, Reply(reply))
        bot.telegram.send(ANN, ANN, text)
        bot.expect(OF_ANN, "user", bot.await_answer(Script(text, (Reply(spoken),), [])))


def _while_busy(bot: Bot, model: ThinkingModel) -> None:
    """Hermes drops the answer that is under way, and OpenClaw gives it."""
    model.is_ready.clear()
    first = model.on("Plan my week", Reply("Monday is free."))
    bot.telegram.send(ANN, ANN, first.cue)
    wait_until(lambda: first.is_done, "the request that is interrupted")
    second = model.on("I swim on Fridays", Reply("Friday is taken."))
    bot.telegram.send(ANN, ANN, second.cue)
    time.sleep(4 * SETTLE_S)
    model.is_ready.set()
    bot.expect(OF_ANN, "user", bot.await_answer(second))
    bot.expected.append(Stored(OF_ANN, "user", first.cue))
    if any(first.replies[0].text in each for each in bot.telegram.replies):
        bot.expected.append(Stored(OF_ANN, "assistant", first.replies[0].text))


def _send(bot: Bot, cue: str, *, is_hers: bool = True, **fields: object) -> None:
    """A message without a text, of which the model gets the cue."""
    script = bot.machine.model.on(cue, Reply(f"That was message {len(bot.telegram.replies)}."))
    bot.telegram.send(ANN, ANN, "", **fields)
    bot.await_answer(script)
    if is_hers:
        bot.expect(OF_ANN, "user", script)


def _changes(earlier: Json, later: Json) -> Iterator[str]:
    """What would invalidate the thinking of the earlier reply. Marks for the cache may move."""
    pairs = [(earlier.get(name), later.get(name)) for name in ("system", "tools")]
    pairs += zip(earlier["messages"], later["messages"], strict=False)
    for pair in pairs:
        old, new = (json.dumps(_as_read(each)) for each in pair)
        if old != new:
            start = next(at for at, each in enumerate(old) if each != new[at : at + 1])
            yield f"{old[start : start + 200]!r} became {new[start : start + 200]!r}"


def _as_read(value: object) -> object:
    """A part of a request without its marks for the cache, and with plain texts as blocks."""
    if isinstance(value, list):
        return [_as_read(each) for each in value]
    if not isinstance(value, dict):
        return value
    if value.get("role") == "tool":  # Hermes drops the name, which a model does not get
        value = value | {"name": None}
    if "role" in value and isinstance(value.get("content"), str):
        value = value | {"content": [{"type": "text", "text": value["content"]}]}
    return {name: _as_read(value[name]) for name in sorted(value.keys() - {"cache_control"})}
