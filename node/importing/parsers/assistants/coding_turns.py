"""The turns of a coding assistant's transcript, stored as the hook would have stored them.

So they are filtered and private, and belong to the repository in which the session began.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final, NamedTuple

from mnemesh.assistants.repository import OFF, off_marker, remote_name, repository
from mnemesh.assistants.steps import DIALOG, texts_of
from mnemesh.assistants.transcript import Reader, Said
from mnemesh.credentials import REDACTED
from mnemesh.hook import pieces
from node.importing.parsers.conversation import turn
from node.importing.parsers.piece import Fault, Piece, SourceFile
from node.importing.parsers.sides import Content
from node.importing.parsers.textless import content_of
from storage.filters import REPOSITORY

LEFT_OUT: Final = "left out: tool calls, narration, reasoning, private text and other events"
TURNED_OFF: Final = f"left out: turns in a folder with the file {OFF}"
FORGETTING: Final = "left out: requests to forget, and their answers"
COPIED: Final = "left out: turns that a fork has copied from another conversation"


class _Place(NamedTuple):
    """Where a line stands, and what it belongs to."""

    at: str
    session: object
    time: object
    is_off: bool


class CodingTurns:
    """Makes the pieces of one file, once it has read all lines."""

    def __init__(self, file: SourceFile, harness: str) -> None:
        self._file = file
        self._harness = harness
        self._reader = Reader(harness)
        self._first: str | None = None
        self._folder: str | None = None
        self._repository: str | None = None
        self._is_off = False

    def enter(self, folder: object, remote: object = None) -> None:
        """Set the folder of the following turns; `remote` is used if the folder is gone."""
        if not isinstance(folder, str) or "\0" in folder or folder in ("", self._folder):
            return
        self._folder, self._first = folder, self._first or folder
        if self._repository is None:
            is_gone = isinstance(remote, str) and not Path(folder).exists()
            known = remote_name(str(remote)) if is_gone else None
            self._repository = known or repository(folder)
        self._is_off = bool(off_marker(folder) or off_marker(self._first))

    def take(
        self,
        line: dict[str, Any],
        at: str,
        session: object,
        time: object,
        role: object,
        message: dict[str, Any],
    ) -> None:
        """Read a line. `role` and `message` are as the line has them, to notice a lost side."""
        steps = self._reader.read(line, _Place(at, session, time, self._is_off))
        spoken = [each for each in steps if each.is_spoken and each.text.strip()]
        for step in spoken:
            self._file.sides.add(step.who, Content.TEXT)
        if not spoken:
            self._file.note(LEFT_OUT, at)
        if not spoken and role in ("user", "assistant"):
            is_on_purpose = any(text.strip() for text in texts_of(message.get("content")))
            self._file.sides.add(str(role), Content.OTHER if is_on_purpose else content_of(message))

    def pieces(self) -> Iterator[Piece | Fault]:
        """The turns to store."""
        kept = self._reader.to_store()
        for exchange in self._reader.exchanges:
            if exchange.turns and exchange not in kept:
                note = COPIED if exchange.is_copy else FORGETTING
                self._file.note(note, exchange.turns[0].place.at, len(exchange.turns))
        for exchange in kept:
            for said in exchange.turns:
                yield from self._pieces_of(said, is_prompt=said is exchange.turns[0])

    def _pieces_of(self, said: Said, *, is_prompt: bool) -> Iterator[Piece | Fault]:
        """The first piece has the id that earlier imports gave to the whole message."""
        place: _Place = said.place
        file = self._file
        if place.is_off:
            file.note(TURNED_OFF, place.at)
            return
        file.note(f"replaced by {REDACTED}: credentials", place.at, said.text.count(REDACTED))
        message = turn({"who": said.who, "text": said.original, "time": place.time}, place.at, file)
        if isinstance(message, Fault):
            yield message
            return
        session = str(place.session or file.path.stem)
        metadata = {**message.fields.get("metadata", {}), "role": said.who}
        if self._repository is not None:
            metadata[REPOSITORY] = self._repository
        fields = {
            **message.fields,
            "visibility": "global" if file.share else "private",
            "metadata": metadata,
            "scrub": False,  # the reader has scrubbed each message before it was divided
        }
        uuid = said.line["uuid"]
        for number, text in enumerate(pieces(said.text)):
            part = "dialog" if said.kind == DIALOG else "other"
            if is_prompt and not number:
                part = "prompt"
            origin = {"harness": self._harness, "session": session, "part": part}
            yield replace(
                message,
                text=text if number else message.text,
                whole=text,
                raw=None if number or said.raw == said.original else said.raw,
                fields=fields | {"transcript": origin},
                conversation=f"{self._harness}:{session}" if place.session else None,
                key=str(uuid) if uuid and not number else None,
            )
