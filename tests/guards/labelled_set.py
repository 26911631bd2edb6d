"""The model-labelled memories and questions of the guards."""

from __future__ import annotations

from datetime import UTC, datetime, time, timedelta
from pathlib import Path

import yaml

NOW = datetime(2025, 6, 30, 12, tzinfo=UTC)
MEMORIES, QUESTIONS = (
    yaml.safe_load(Path(__file__).with_name(name).read_bytes())
    for name in ("memories.yaml", "questions.yaml")
)


def moment(day, minute):
    return datetime.combine(day, time(9), UTC) + timedelta(minutes=minute)


def message(day, minute, turn):
    ((speaker, text),) = turn.items()
    who = {"role": speaker} if speaker.islower() else {"role": "user", "name": speaker}
    return {**who, "content": text, "created_at": moment(day, minute).isoformat()}


def flattened(by_user):
    for user, questions in by_user.items():
        for question, answer in questions.items():
            yield None if user == "general" else user, question, answer
