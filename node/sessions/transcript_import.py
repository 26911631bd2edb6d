"""Imports the transcript of a coding assistant into the session that its hooks write to."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Literal, TypeAlias

from mnemesh.assistants.steps import ASSISTANT
from node.memory.context import WriteContext
from node.memory.imports.decisions import plan_import
from node.memory.imports.earlier_imports import find_earlier
from node.memory.writing.drafts import Draft
from node.memory.writing.late_writes import marks_of
from node.memory.writing.remember import Turn
from node.memory.writing.writer import Outcome, RememberResult
from node.sessions.store import Sessions
from node.sessions.stored_history import message_of
from node.sessions.transcript_matching import SLACK_MS, Spoken, Stored, copied, match
from storage.errors import Conflict, Withheld
from storage.identity import clock
from storage.model import EPOCH, Memory, MemoryId, to_ms
from storage.postgres.pool import Tx
from storage.rows.deletion import earlier_rows, removal_marks
from storage.rows.deletion.earlier_rows import EarlierRow
from storage.rows.memory import memories, sessions
from storage.rows.memory.sessions import SessionKey

Part: TypeAlias = Literal["prompt", "dialog", "other"]


@dataclass(frozen=True, slots=True)
class Transcript:
    """The turns of one conversation. Their drafts have the ids that imports before 0.9 used."""

    key: SessionKey
    harness: str
    drafts: Sequence[Draft]
    parts: Sequence[Part]
    """What each turn is within its exchange."""

    @property
    def turns(self) -> list[Turn]:
        speakers = [each.who or ASSISTANT for each in self.drafts]
        return [
            Turn(who, who, each.content, each.created_at)
            for who, each in zip(speakers, self.drafts, strict=True)
        ]


async def store(context: WriteContext, store: Sessions, transcript: Transcript) -> list[Outcome]:
    """Store the turns that the session has never had. Raises as `Sessions.append` does."""
    key = transcript.key
    async with store.importing, store.lock(key):
        before = await store.read(key, keep=False)
        known = await known_turns(context, transcript)
        new = [turn for at, turn in enumerate(transcript.turns) if at not in known]
        stored = await store.add_at_end(key, _common(transcript, new), new, transcript.harness)
    if stored:
        await store.start(key, transcript.harness, new[0].created_at, imported=True)
        if before is None or before.ended_at is not None:
            await store.end(key, new[-1].created_at)
    added = (RememberResult(memory, deduped=False) for memory in stored)
    return [known[at] if at in known else next(added) for at in range(len(transcript.drafts))]


def _common(transcript: Transcript, new: Sequence[Turn]) -> Draft:
    """The fields of all turns. An erasure that overtakes the import refuses them."""
    first = transcript.drafts[0]
    times = [turn.created_at for turn in new if turn.created_at]
    return replace(
        first,
        created_at=None,
        captured_at=None if first.restores else min(times, default=None),
        previous_source_ids=(),
        file_tags=(),
        restores=False,
    )


async def known_turns(context: WriteContext, transcript: Transcript) -> dict[int, Outcome]:
    """By index, the outcomes of the turns that are stored or must not be. Raises Conflict."""
    drafts = transcript.drafts
    given = [*map(_spoken, transcript.turns, transcript.parts)]
    stored = await context.db.read(_read_stored, context, transcript, given)
    erased = await context.db.read(_read_erased, context, transcript)
    plan = await plan_import(context, drafts, may_move=False)
    places = match(given, stored, withheld={*erased, *plan.withheld, *plan.inherited})

    for at, memory_id in (await _imported_earlier(context, drafts)).items():
        if places[at] == "new":
            places[at] = memory_id
    ids = {at: each for at, each in enumerate(places) if isinstance(each, bytes)}
    rows = {row.id: row for row in await context.db.read(memories.by_ids, [*ids.values()])}
    lost = {at: _outcome(None) for at, each in enumerate(places) if each == "lost"}
    return lost | {at: _outcome(rows.get(memory_id)) for at, memory_id in ids.items()}


async def _imported_earlier(context: WriteContext, drafts: Sequence[Draft]) -> dict[int, MemoryId]:
    """By index, the memories that imports before 0.9 have stored outside the session.

    They stored each message whole. One of its turns has its id, and all have its time.
    """
    found = {at: row.id for at, row in (await find_earlier(context, drafts)).items()}
    by_time = {drafts[at].created_at: memory_id for at, memory_id in found.items()}
    for at, draft in enumerate(drafts):
        if draft.created_at is not None and draft.created_at in by_time:
            found.setdefault(at, by_time[draft.created_at])
    return found


def _spoken(turn: Turn, part: Part) -> Spoken:
    message = message_of(turn)
    is_answer = message.who == ASSISTANT and part != "dialog"
    return Spoken(message.text, message.said_ms, is_answer, is_prompt=part == "prompt")


def _outcome(memory: Memory | None) -> Outcome:
    if memory is None or memory.deleted_at is not None:
        return Withheld("it was forgotten, or is part of an exchange that was")
    return RememberResult(memory, deduped=True)


async def _read_stored(
    tx: Tx, context: WriteContext, transcript: Transcript, given: Sequence[Spoken]
) -> list[Stored]:
    """The turns that the session has had, and those that a fork has copied from another one."""
    if transcript.key.user_id is None and await sessions.is_of_a_user(tx, transcript.key):
        raise Conflict("the hooks store this conversation for a user; import it with their --user")
    stored = await _turns_of(tx, context, transcript.key, given)
    times = [each.created_at for each in transcript.drafts if each.created_at]
    if times:
        slack = timedelta(milliseconds=SLACK_MS)
        period = min(times) - slack, max(times) + slack
        for other in await sessions.concurrent(tx, transcript.key, transcript.harness, *period):
            stored += copied(given, await _turns_of(tx, context, other, given), stored)
    if transcript.drafts[0].restores:
        stored = [each for each in stored if each.id is not None]
    return sorted(stored, key=lambda each: each.said_ms or 0)


async def _turns_of(
    tx: Tx, context: WriteContext, key: SessionKey, given: Sequence[Spoken]
) -> list[Stored]:
    """The turns that a session has had. A forgotten one has a digest only if it is `given`."""
    stored = []
    for turn in await sessions.given_turns(tx, key, context.now()):
        memory_id = None if turn.is_removed else turn.id
        stored.append(Stored(turn.digest, to_ms(turn.said_at), memory_id, turn.who == ASSISTANT))
    marks = marks_of(context, key.agent_id, key.user_id)
    digests = {marks.turn(key.key, each.digest): each.digest for each in given}
    for mark, _, said_at, _ in await removal_marks.forgotten_turns(
        tx, marks.session(key.key), key.project_id, range(0), [*digests]
    ):
        stored.append(Stored(digests.get(mark), None if said_at is None else to_ms(said_at)))
    return stored


async def _read_erased(tx: Tx, context: WriteContext, transcript: Transcript) -> set[int]:
    """The turns from before an erasure of their owner, or before their session was forgotten."""
    key = transcript.key
    if transcript.drafts[0].restores:
        return set()
    times = [each.created_at or EPOCH for each in transcript.drafts]
    origins = [EarlierRow.captured(key.agent_id, key.project_id, key.user_id, at) for at in times]
    erased = set(await earlier_rows.refusals(tx, context.node.scopes.handle_key, origins))
    session_mark = marks_of(context, key.agent_id, key.user_id).session(key.key)
    stamp, _ = await removal_marks.of_session(tx, session_mark)
    if stamp is not None:
        erased |= {at for at, time in enumerate(times) if to_ms(time) <= clock.millis(stamp)}
    return erased
