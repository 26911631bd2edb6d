"""`python -m ops.bench.query_logging_node up`: a node that logs received mesh query messages."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import NamedTuple

import trio

from gossip.questions.question_exchange import QuestionExchange, QuestionMessage
from node.cli.main import main
from ops.mesh.nodes import Node

FILE = "questions.txt"
"""The log file in the workspace; a line has the Unix time and the type of a message."""

take = QuestionExchange.take


class Note(NamedTuple):
    """A message that arrived."""

    seconds: float  # since 1970
    kind: str


def notes_since(node: Node, seconds: float) -> list[Note]:
    """The messages that a node has logged since a Unix time."""
    lines = (node.workspace / FILE).read_text(encoding="ascii").splitlines()
    found = [Note(float(time), kind) for time, kind in map(str.split, lines)]
    return [each for each in found if each.seconds > seconds]


def note(exchange: QuestionExchange, message: QuestionMessage, nursery: trio.Nursery) -> None:
    """Write a line, then handle the message."""
    with Path(os.environ["MNEMESH_WORKSPACE"], FILE).open("a", encoding="ascii") as file:
        file.write(f"{time.time()} {type(message).__name__}\n")
    take(exchange, message, nursery)


if __name__ == "__main__":
    QuestionExchange.take = note  # type: ignore[method-assign, assignment]
    main()
