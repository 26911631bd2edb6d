"""The letters to a person who has made a request."""

from __future__ import annotations

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from node.privacy.answer_letter import _paragraphs
from node.privacy.request_state import RequestFile
from storage.rows.privacy.subject_requests import SubjectRequest

NOW = datetime(2026, 1, 1, tzinfo=UTC)


@pytest.mark.parametrize("decision", [None, "granted"])
def test_every_paragraph_ends_its_sentence(decision: str | None) -> None:
    request = SubjectRequest(
        1, "t", "gdpr-17-1-b", NOW, NOW, None, None, decision, None, NOW, [], NOW
    )
    held = [SimpleNamespace(id=b"1", ground="gdpr-17-3-e")]
    erasure = SimpleNamespace(held=held, state="certified", recipients=[], found_nothing=False)
    paragraphs = [*_paragraphs(RequestFile(request, [erasure], is_held_by_peers=True))]
    assert {each[-1] for each in paragraphs} == {"."}
