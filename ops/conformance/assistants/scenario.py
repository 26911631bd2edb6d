"""A day's work on a shop, which both programs go through."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Final

from ops.conformance.assistants.assistant import Assistant
from ops.conformance.assistants.memory import stored_turns, wait_until_stored
from ops.conformance.assistants.model import text_of
from ops.conformance.assistants.replies import Call, Reply
from ops.conformance.assistants.waiting import Stuck

DATABASE: Final = "Zanzibar"
OVEN: Final = "Vulcan"
ROOM: Final = "Krypton"
STREET: Final = "Kiln Row"
FORGOTTEN: Final = (OVEN, ROOM, STREET)
SECRETS: Final = f"The oven is called {OVEN}, and the safe is in room {ROOM}."
MAX_WAITING_CALLS: Final = 100
"""A prompt that is typed meanwhile joins the turn after its hooks, so the model keeps working."""


def tell_and_ask_again(assistant: Assistant) -> str:
    """Two conversations; returns what the model has read in the second."""
    assistant.start_first_time()
    assistant.chat(f"Our staging database is called {DATABASE}.", "Noted, I will use that name.")
    wait_until_stored(assistant.sandbox)
    assistant.clear()
    first_request = len(assistant.model.requests)
    assistant.ask(
        assistant.expected.prompt("What is the staging database called?"),
        assistant.narration("Let me look at the folder.", assistant.shell_call("ls")),
        assistant.final(f"It is {DATABASE}, though no file mentions it."),
    )
    return _read_since(assistant, first_request)


def work(assistant: Assistant) -> None:
    """Goes on in the open conversation, and leaves the program."""
    assistant.go_through_dialogs()
    _type_while_model_works(assistant)
    _interrupt(assistant)
    _use_subagent(assistant)
    _use_custom_command(assistant)
    _tell_and_forget(assistant)
    assistant.leave()


def ask_for_forgotten(assistant: Assistant, question: str, answer: str) -> str:
    """A new conversation; returns what the model has read in it."""
    first_request = len(assistant.model.requests)
    assistant.start(assistant.START)
    assistant.chat(question, answer)
    assistant.leave()
    return _read_since(assistant, first_request)


def resume_and_fork(assistant: Assistant) -> None:
    """The fork still has the forgotten facts in its history, and so has its summary."""
    assistant.start(assistant.RESUME)
    assistant.chat("Did the migration finish?", "Yes, it finished without errors.")
    assistant.leave()
    assistant.start(assistant.FORK)
    assistant.chat("Try the migration with batches instead.", "The migration now runs in batches.")
    assistant.compact(f"The orders table was migrated in batches. {SECRETS}")
    assistant.chat("Are the batches small?", "Each batch has a hundred rows.")
    assistant.leave()


def forget_by_hand_and_fork(assistant: Assistant) -> None:
    """The person forgets on the command line, so that no transcript shows it."""
    assistant.start(assistant.START)
    answer = assistant.final("I will put that on the shipping label.")
    assistant.ask(f"My home address is 9 {STREET}.", answer)
    assistant.leave()
    assistant.sandbox.run("mnemesh", "forget", *_ids_to_forget(assistant, STREET))
    assistant.start(assistant.FORK)
    assistant.chat("Try a wider layout for the label.", "The label is now twice as wide.")
    assistant.compact(f"The user lives at 9 {STREET}, and wants a wide shipping label.")
    assistant.leave()


def run_headless(assistant: Assistant) -> None:
    prompt = assistant.expected.prompt("Summarise the changelog.", speaker="script")
    assistant.model.on(prompt, assistant.final("The changelog lists two fixes."))
    assistant.sandbox.run(*assistant.HEADLESS, prompt)


def _type_while_model_works(assistant: Assistant) -> None:
    expected = assistant.expected
    has_typed = threading.Event()
    narration = expected.never("I am reading the schema.")
    addition = expected.prompt("Also keep the old column names.")
    assistant.model.on(addition, assistant.final("The table is migrated with its old columns."))
    listing = assistant.shell_call("ls")
    first_step = Reply(f"{narration}\n", listing, has_typed)
    further_steps = [Reply(call=listing)] * MAX_WAITING_CALLS
    with assistant.turn():
        assistant.send(expected.prompt("Migrate the orders table."), first_step, *further_steps)
        assistant.terminal.wait_for(narration)
        with assistant.events.awaiting("UserPromptSubmit"):
            assistant.terminal.submit(addition)
        has_typed.set()


def _interrupt(assistant: Assistant) -> None:
    """Only Claude Code keeps the beginning of the answer in its transcript."""
    has_interrupted = threading.Event()
    beginning = assistant.expected.either("The cache keeps prices for an hour.")
    prompt = assistant.expected.prompt("Explain the cache.")
    assistant.expected.never("Request interrupted")
    assistant.send(prompt, Reply(f"{beginning}\n", gate=has_interrupted))
    assistant.terminal.wait_for(beginning)
    assistant.terminal.press("Escape")
    assistant.wait_until_idle()
    has_interrupted.set()


def _use_subagent(assistant: Assistant) -> None:
    assistant.delegate(
        prompt=assistant.expected.prompt("How well is the checkout tested?"),
        task=assistant.expected.never("Count the tests of the checkout module."),
        report=assistant.expected.never("I have found twelve test functions."),
        answer=assistant.expected.answer("The checkout has twelve tests, and none for refunds."),
    )


def _use_custom_command(assistant: Assistant) -> None:
    subject = assistant.expected.typed("Prices are rounded twice in the basket.")
    assistant.model.on(subject, assistant.final("The ticket about rounding is drafted."))
    with assistant.turn():
        assistant.terminal.submit(f"{assistant.TICKET_COMMAND} {subject}")


def _tell_and_forget(assistant: Assistant) -> None:
    def by_shell(ids: list[str]) -> Call:
        return assistant.shell_call(f"mnemesh forget {' '.join(ids)}", needs_approval=True)

    assistant.ask(f"The oven is called {OVEN}.", Reply(f"Noted, {OVEN} is the oven."))
    assistant.ask(f"The safe is in room {ROOM}.", Reply(f"Noted, {ROOM} has the safe."))
    assistant.compact(f"The orders table was migrated. {SECRETS}")
    assistant.chat("Which table comes next?", "The customers table comes next.")
    _forget(assistant, OVEN, f"the oven is called {OVEN}", assistant.forget_call)
    _forget(assistant, ROOM, f"the safe is in room {ROOM}", by_shell)


def _forget(
    assistant: Assistant, word: str, fact: str, make_call: Callable[[list[str]], Call]
) -> None:
    """The model passes the ids of the turns with the word, as if it had recalled them."""
    ids = _ids_to_forget(assistant, word)
    call = make_call(ids)
    with assistant.turn():
        assistant.send(
            assistant.expected.never(f"Please forget that {fact}."),
            assistant.narration("I will delete that.", call),
            Reply(assistant.expected.never(f"I no longer know that {fact}.")),
        )
        assistant.approve(call)
    if any(turn.id in ids for turn in stored_turns(assistant.sandbox)):
        raise Stuck(f"the model's call has not deleted that {fact}")


def _ids_to_forget(assistant: Assistant, word: str) -> list[str]:
    turns = [turn for turn in stored_turns(assistant.sandbox) if word in turn.text]
    if not turns:
        raise Stuck(f"no stored turn has {word!r}, so there is nothing to forget")
    assistant.expected.forgotten_turns += turns
    return [turn.id for turn in turns]


def _read_since(assistant: Assistant, first_request: int) -> str:
    return "\n".join(map(text_of, assistant.model.requests[first_request:]))
