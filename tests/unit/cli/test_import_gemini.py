"""Import: the Canvas entries and other activities in Gemini's export."""

from __future__ import annotations

import json
from typing import Any

import pytest

from node.importing.sources import PERSONAL
from tests.support.import_files import Read, in_a_folder_in_utc

__all__ = ["in_a_folder_in_utc"]

CANVAS = "Created Gemini Canvas titled "
PLAN = "# Firing plan\n\nFire on Friday.[cite: 2]\n\n## Glazes\n\nUse the blue one."


def activity(title: str, *subtitles: str, minute: int = 0, answer: str = "") -> dict[str, Any]:
    return {
        "header": "Gemini Apps",
        "title": title,
        "time": f"2025-03-01T10:{minute:02}:00.250Z",
        "subtitles": [{"name": text} for text in subtitles],
        "safeHtmlItem": [{"html": answer}] if answer else [],
    }


def read(*activities: dict[str, Any], name: str = "MyActivity.json") -> Read:
    return Read(name, json.dumps(activities))


def test_a_canvas_is_a_document_that_gemini_wrote() -> None:
    found = read(activity(f"{CANVAS}Firing plan", PLAN))
    assert found.texts == [
        "Firing plan\n\nFire on Friday.",
        "Firing plan > Glazes\n\nUse the blue one.",
    ]
    assert found.field("who") == ["assistant"] * 2
    assert found.field("created_at") == ["2025-03-01T10:00:00.250+00:00"] * 2
    assert found.field("sequence") == ["gemini:canvas:2025-03-01T10:00:00.250Z"] * 2
    assert found.field("position") == [0, 1]
    assert found.notes == PERSONAL


def test_the_code_of_a_canvas_stays_as_it_is() -> None:
    code = "```html\n<h1>Kiln</h1>\n\n# no heading\n```"
    assert read(activity(f"{CANVAS}Page", code)).texts == [f"Page\n\n{code}"]


def test_a_long_canvas_is_divided_without_a_loss() -> None:
    sentences = [f"Shelf {number} holds bowls." for number in range(400)]
    found = read(activity(f"{CANVAS}Shelves", " ".join(sentences)))
    assert len(set(found.field("source_id"))) == len(found.texts) > 1
    assert all(sentence in " ".join(found.texts) for sentence in sentences)


def test_each_draft_of_a_canvas_is_read_once() -> None:
    found = read(activity(f"{CANVAS}Note", "Friday", "Monday", "Friday"))
    assert found.texts == ["Note\n\nFriday", "Note\n\nMonday"]
    assert len(set(found.field("source_id"))) == 2


@pytest.mark.parametrize(("title", "texts"), [("", ["Friday"]), ("x" * 600, ["x" * 600, "Friday"])])
def test_a_canvas_needs_no_usable_title(title: str, texts: list[str]) -> None:
    assert read(activity(CANVAS + title, "Friday")).texts == texts


@pytest.mark.parametrize("title", [f" {CANVAS}Plan ", f"{CANVAS}Plan".replace(" ", "\u00a0")])
def test_the_spaces_in_the_title_of_a_canvas_do_not_matter(title: str) -> None:
    assert read(activity(title, "Friday")).texts == ["Plan\n\nFriday"]


def test_a_canvas_in_another_language_is_read_as_a_guess() -> None:
    found = read(activity("Gemini Canvas „Plan“ erstellt", "Am Freitag brennen."))
    assert found.texts == ["Gemini Canvas „Plan“ erstellt\n\nAm Freitag brennen."]
    assert found.notes.startswith("guessed: a Gemini activity with `Canvas`")


def test_a_prompt_about_a_canvas_is_a_prompt() -> None:
    found = read(activity("Prompted Open a Canvas", "Attached 1 file."))
    assert found.texts == ["Open a Canvas"]


def test_a_later_export_gives_a_canvas_the_same_ids() -> None:
    first = activity(f"{CANVAS}Firing plan", PLAN)
    second = activity(f"{CANVAS}Firing plan", PLAN.replace("Friday", "Monday"), minute=1)
    later_ids = read(second, first, name="later.json").field("source_id")
    assert later_ids[:2] == read(first).field("source_id")
    assert len(set(later_ids)) == 4


def test_a_canvas_changes_neither_the_ids_nor_the_positions_of_prompts() -> None:
    """So an export that was imported without its Canvas entries gains only those."""
    first = activity("Prompted Plan it", answer="Done.")
    last = activity("Prompted Thanks", minute=2, answer="Welcome.")
    bodies = read(last, activity(f"{CANVAS}Firing plan", PLAN, minute=1), first).bodies
    assert [*bodies[:2], *bodies[4:]] == read(last, first).bodies
    assert bodies[0]["source_id"] == "gemini:activity#2025-03-01T10:00:00.250Z user"


@pytest.mark.parametrize(
    ("other", "left_out"),
    [
        (activity("Used an Assistant feature"), "records that Gemini or one of its features"),
        (activity("Selected preferred draft"), "records of which draft of an answer was chosen"),
        (activity("Gave feedback: Good response"), "feedback on Gemini's answers"),
        (activity("Answered survey question", "Answer: 4"), "answers to Gemini's surveys"),
        (activity(f"{CANVAS}Plan"), "Gemini Canvas entries for which the export has only a title"),
        (
            activity("Shared a quiz", "What is a kiln?"),
            "Gemini activities of an unknown kind, whose titles start with 'Shared'",
        ),
        (
            {"header": "Maps", "title": "Searched"},
            "activities in Google products other than Gemini",
        ),
    ],
)
def test_the_report_names_each_kind_that_is_left_out(other: dict[str, Any], left_out: str) -> None:
    found = read(other, activity("Prompted When?", answer="Friday."))
    assert found.texts == ["When?", "Friday."]
    assert found.notes.startswith(f"{PERSONAL}\nleft out: {left_out}")
