"""A conversation of Hermes on a node. `ops/dev conformance hosts` runs the real programs."""

from __future__ import annotations

import re
import time
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from mnemesh.adapters.common import turn_of
from mnemesh.adapters.hosts.hermes_arrivals import note_arrival
from mnemesh.adapters.hosts.hermes_chat import Chat, Sender
from mnemesh.adapters.hosts.memory import HostMemory
from mnemesh.adapters.hosts.settings import Settings
from mnemesh.adapters.hosts.tools import FORGET, RECALL, REMEMBER
from mnemesh.client import BlockingClient, InvalidArgument, Refused
from ops.conformance.hosts.kept_texts import kept_text
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = pytest.mark.postgres


def begin(chat: Chat, message: str, session: str = "monday") -> str:
    chat.begin_turn(message)
    return chat.context(session, message, [])


async def test_a_chat_keeps_a_persons_words_until_she_has_them_forgotten(port: Port) -> None:
    memory = HostMemory(Settings(address=f"unix:{port.path}"), host="hermes", agent="bot")
    ann, ben = (Chat(memory, Sender(name), may_share=False) for name in ("ann", "ben"))

    def stored() -> list[str]:
        return [each.content for each in memory.call("ann", lambda user: user.list()).memories]

    def talk() -> None:
        begin(ann, "I am allergic to walnuts.")  # which the next message interrupts
        begin(ann, "I live at 9 Kiln Row.")
        ann.finish_turn("monday", "I live at 9 Kiln Row.", "Kiln Row is quiet.")
        begin(ann, "I live at 9 Kiln Row.")  # a retry
        ann.finish_turn("monday", "I live at 9 Kiln Row.", "Kiln Row is green.")
        assert "walnuts" in begin(ann, "Suggest a dessert", "friday")
        ann.finish_turn("friday", "Suggest a dessert", "Sorbet.")
        assert begin(ben, "Suggest a dessert") == ""
        with pytest.raises(InvalidArgument, match="not allowed sharing"):
            ann.call_tool("monday", REMEMBER, {"content": "Ann is allergic", "share": True})

        begin(ann, "Kiln Row should not be kept")
        found = ann.call_tool("monday", RECALL, {"query": "Where do I live?"})
        ids = re.findall(r"\[(\S+)\] user: I live at", found)
        ann.finish_turn("monday", "Kiln Row should not be kept", "Shall I delete Kiln Row?")
        assert "Not forgotten" in ben.call_tool("monday", FORGET, {"ids": ids})
        begin(ann, "Yes")
        assert ann.call_tool("monday", FORGET, {"ids": [*ids, "abc"]}).count(": 6\nNot") == 1
        begin(ann, "Thanks")  # before Hermes has finished the turn
        ann.finish_turn("monday", "Yes", "Kiln Row is gone.")
        ann.finish_turn("monday", "Thanks", "Welcome.")
        kept = ["I am allergic to walnuts.", "Sorbet.", "Suggest a dessert", "Thanks", "Welcome."]
        assert sorted(stored()) == kept
        memory.close()

    await trio.to_thread.run_sync(talk)


async def test_a_chat_stores_only_what_was_typed_and_what_was_sent_back(port: Port) -> None:
    memory = HostMemory(Settings(address=f"unix:{port.path}"), host="hermes", agent="bot")
    ann = Chat(memory, Sender("slack:UANN"), may_share=False)
    source = SimpleNamespace(platform=SimpleNamespace(value="slack"), user_id="UANN", is_bot=False)
    text = "Is it true?\n> I have resigned"

    def talk() -> None:
        note_arrival(SimpleNamespace(source=source, raw_message={"text": "Is it true?"}, text=text))
        begin(ann, text)
        ann.finish_turn("monday", text, "[SILENT]")
        stored = memory.call("slack:UANN", lambda user: user.list()).memories
        assert [each.content for each in stored] == ["Is it true?"]
        memory.close()

    await trio.to_thread.run_sync(talk)


async def test_a_reaction_that_may_be_in_a_group_gets_no_memory(port: Port) -> None:
    memory = HostMemory(Settings(address=f"unix:{port.path}"), host="hermes", agent="bot")
    ann = Chat(memory, Sender("ann"), may_share=False)

    def talk() -> None:
        ann.finish_turn("monday", "I am allergic to walnuts.", "Noted.")
        assert "walnuts" in begin(ann, "Thumbs up", "friday")
        assert begin(ann, "reaction:added:THUMBSUP", "friday") == ""
        with pytest.raises(InvalidArgument, match="no personal memories"):
            ann.call_tool("friday", RECALL, {"query": "allergy"})
        memory.close()

    await trio.to_thread.run_sync(talk)


async def test_a_chat_keeps_a_message_only_until_its_answer_or_the_end(port: Port) -> None:
    memory = HostMemory(Settings(address=f"unix:{port.path}"), host="hermes", agent="bot")
    ann = Chat(memory, Sender("ann"), may_share=False)

    def talk() -> None:
        begin(ann, "I am allergic to walnuts.")
        assert "walnuts" in kept_text(ann)
        ann.finish_turn("monday", "I am allergic to walnuts.", "No walnuts, then.")
        assert "walnuts" not in kept_text(ann)
        assert "walnuts" in begin(ann, "I live at 9 Kiln Row.", "friday")  # which gets no answer
        ann.end_conversation()
        assert not re.search("walnuts|Kiln", kept_text(ann))
        memory.close()

    await trio.to_thread.run_sync(talk)


async def test_keys_and_ids_keep_a_context_from_repeating_a_chain(port: Port) -> None:
    memory = HostMemory(Settings(address=f"unix:{port.path}"), host="litellm", agent="bot")
    ask = partial(memory.context, "ann", "friday", "Suggest a dessert", history=[], own_turns=True)

    def talk() -> None:
        memory.store("ann", "monday", [turn_of("user", "I am allergic to walnuts.")])
        first = ask()
        assert "walnuts" in first.text
        ids = memory.store("ann", "friday", [turn_of("user", "My favourite dessert is sorbet.")])
        second = ask(given=first.keys)
        assert "sorbet" in second.text
        assert "walnuts" not in second.text
        assert ask(given=[*first.keys, *ids]).text == ""
        memory.close()

    await trio.to_thread.run_sync(talk)


async def test_an_exchange_outlasts_a_wrong_token(port: Port, caplog) -> None:
    settings = Settings(address=f"unix:{port.path}", token="made-up")
    memory = HostMemory(settings, host="hermes", agent="bot")
    chat = Chat(memory, Sender("ann"), may_share=False)
    assert await trio.to_thread.run_sync(begin, chat, "Hello") == ""
    await trio.to_thread.run_sync(chat.finish_turn, "monday", "Hello", "Hi")
    memory.close()
    assert "a prompt got no context" in caplog.text
    assert "an exchange waits in the spool" in caplog.text

    mended = HostMemory(Settings(address=f"unix:{port.path}"), host="hermes", agent="bot")
    assert await trio.to_thread.run_sync(await_texts_of_ann, mended) == ["Hello", "Hi"]
    mended.close()


def await_texts_of_ann(memory: HostMemory) -> list[str]:
    while not (found := memory.call("ann", lambda user: user.list()).memories):
        time.sleep(0.05)
    return sorted(each.content for each in found)


def on_a_thread(port: Port, talk) -> object:
    """Run `talk` with the client of the user Ann."""
    memory = HostMemory(Settings(address=f"unix:{port.path}"), host="litellm", agent="bot")

    def run() -> None:
        memory.call("ann", talk)
        memory.close()

    return trio.to_thread.run_sync(run)


def exchange(*texts: str) -> list[dict[str, str]]:
    return [turn_of(("user", "assistant")[at % 2], text) for at, text in enumerate(texts)]


async def test_a_context_has_only_what_the_history_lacks(port: Port) -> None:
    baking = "I bake every Sunday,\nand my oven is rather small"

    def talk(ann) -> None:
        ann.append_turns("monday", exchange("The parcel is 4471.", "Do you smoke?", "Yes"))
        ann.append_turns("monday", [turn_of("user", baking)])

        def said(*history: str) -> set[str]:
            found = ann.context("Do I smoke or bake? Which parcel?", history=history)
            assert not found.omitted
            return {each.content for each in found.parts}

        everything = said()
        assert everything == {"The parcel is 4471.", "Do you smoke?", "Yes", baking}
        assert said(baking, "Yes", "4471") == everything - {baking}
        assert said("Do you smoke?", "Yes") == {"The parcel is 4471.", baking}
        earlier = ann.context("Do I smoke or bake? Which parcel?").text
        assert said(f"{earlier}\n\nHello") == set()
        assert said("\ud800", "x" * 600_000, baking) == everything - {baking}
        with pytest.raises(InvalidArgument, match="history: expected the text"):
            said(turn_of("user", "Hi"))
        with pytest.raises(Refused, match=r"history.*at most 500000 characters"):
            ann.api.context(query="Hi", history=["x" * 300_000] * 2)

    await on_a_thread(port, talk)


async def test_messages_in_the_history_leave_their_room_to_others(port: Port) -> None:
    about_garden = [
        "My garden has three rows of beans along its southern wall.",
        "Snails ate half of the lettuce in the garden last spring.",
        "An old pear tree shades the garden until about noon.",
        "We dug a pond for newts at the far end of the garden.",
        "The garden gate squeaks whenever the wind comes from the west.",
        "A neighbour's hens keep straying into our garden beds.",
    ]

    def talk(ann) -> None:
        for day, text in enumerate(about_garden):
            ann.append_turns(f"day {day}", exchange(text))
        ask = partial(ann.context, "What is in the garden?", 90)
        first = [each.content for each in ask().parts]
        second = [each.content for each in ask(history=first).parts]
        assert first
        assert second
        assert not {*first} & {*second}

    await on_a_thread(port, talk)


async def test_the_node_forgets_a_message_with_its_repetitions_and_replies(port: Port) -> None:
    address = "I live at 9 Kiln Row."

    def talk(ann) -> None:
        first = ann.append_turns("monday", exchange(address, "Quiet.", "Yes please", "Done."))
        ann.append_turns("friday", exchange(address, "Green.", "Yes please", "Sent."))
        ben = BlockingClient(f"unix:{port.path}").project("litellm").agent("bot").for_user("ben")
        his = ben.append_turns("monday", exchange(address, "Far."))
        done = ann.api.forget_exchanges([first.ids[0], first.ids[2], his.ids[0], "made-up"])
        assert (len(done.forgotten), done.unknown) == (6, [his.ids[0], "made-up"])
        assert sorted(each.content for each in ann.list().memories) == ["Sent.", "Yes please"]
        assert len(ben.list().memories) == 2

    await on_a_thread(port, talk)


@pytest.mark.parametrize("address", ["I live at 9 Kiln Row.", "我的住址是幸福路12号"])
async def test_any_turn_of_a_tool_loop_names_its_whole_exchange(port: Port, address: str) -> None:
    def talk(ann) -> None:
        loop = [
            *exchange(address, "Saving."),
            turn_of("tool", "ok"),
            turn_of("assistant", "Saved."),
        ]
        ids = ann.append_turns("monday", [*loop, *exchange("Thanks", "Welcome.")]).ids
        ann.append_turns("friday", loop)
        ann.api.forget_exchanges([ids[1]])
        assert sorted(each.content for each in ann.list().memories) == ["Thanks", "Welcome."]

    await on_a_thread(port, talk)
