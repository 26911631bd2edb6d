"""Import: a daily note has the date in its file name, and an empty note is skipped."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from node.importing.sources import SkippedFile, read_items
from tests.support.import_files import Read, in_a_folder_in_utc

__all__ = ["in_a_folder_in_utc"]

ENTRY = "- Fixed the kiln door\n"
MARCH_5 = "2024-03-05T00:00:00.000+00:00"


@pytest.mark.parametrize(
    "name",
    [
        *("2024-03-05.md", "2024_03_05.md", "2024-3-5.txt", "2024 03 05.rst", "2024-Mar-05.md"),
        *("daily.journal.2024.03.05.md", "2024-03-05 Tuesday.md", "Standup 2024-03-05.md"),
        *("20240305.md", "202403051230 Kiln.md", "20240305T123000--kiln.txt", "05.03.2024.md"),
        *("March 5th, 2024.md", "Tue, Mar 5, 2024.md", "05-Mar-2024.md", "5. März 2024.md"),
        *("5 de marzo de 2024.md", "2024年3月5日.md", "2024년 3월 5일.md", "5 March 2024 10 30.md"),
        *("2024/03/05.md", "2024/03-March/05.md", "2024/March/5.md", "2024-03/05.md"),
        *("2024/03-05.md", "2023/01/2024-03-05.md", "05.03.2024 10 30.md"),
    ],
)
def test_every_section_has_the_date_in_the_name(name: str) -> None:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    read = Read(name, f"Work\n====\n\n{ENTRY}\nHome\n====\n\n{ENTRY}")
    assert set(read.field("created_at")) == {MARCH_5}
    assert "guessed: the date in a note's file name" in read.notes


@pytest.mark.parametrize(
    "name",
    ["2024-03", "2024-W10", "March 2024", "v1.2.24", "order 20240305", "2024-03-05 to 2024-03-09"],
)
def test_a_name_without_a_single_day_gives_no_date(name: str) -> None:
    read = Read(f"{name}.md", ENTRY)
    assert read.field("created_at") == [None]
    assert not read.notes


@pytest.mark.parametrize(
    "name, reason",
    [
        ("2024-02-30", "no such day"),
        ("2099-01-01", "future"),
        ("1969-07-20", "before 1970"),
        ("05-03-2024", "--date-order"),
    ],
)
def test_a_date_that_cannot_be_used_is_reported(name: str, reason: str) -> None:
    read = Read(f"{name}.md", ENTRY)
    assert read.field("created_at") == [None]
    assert reason in read.notes


def test_the_order_of_day_and_month_comes_from_the_option_or_the_folder() -> None:
    Path("03_15_2024.md").write_text(ENTRY)
    assert Read("03_05_2024.md", ENTRY).field("created_at") == [MARCH_5]
    assert Read("05-03-2024.md", ENTRY, date_order="dmy").field("created_at") == [MARCH_5]


def test_a_date_in_the_front_matter_wins() -> None:
    read = Read("2020-01-01.md", f"---\ndate: 2024-03-05\n---\n{ENTRY}")
    assert read.field("created_at") == [MARCH_5]


def test_the_day_of_an_export_does_not_date_its_rows() -> None:
    assert Read("2024-03-05.csv", "text,who\nThe kiln is hot,ann").field("created_at") == [None]


@pytest.mark.parametrize("zone", ["PST8", "NZDT-13"])
def test_a_note_is_of_its_day_locally_and_in_utc(zone: str) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", zone)
        time.tzset()
        moment = datetime.fromisoformat(*Read("2024-03-05.md", ENTRY).field("created_at"))
        assert moment.astimezone().day == moment.astimezone(UTC).day == 5


@pytest.mark.parametrize(
    "name, text",
    [
        ("Kiln.md", "-\n"),
        ("Kiln.txt", "* \r\n\t- [ ] \r\n1.\r\n"),
        ("Kiln.md", "-\n  id:: 65e6f1c2-0000\n  collapsed:: true\n"),
        ("2024-03-05.md", ""),
        ("2024-03-05.md", "# Tuesday, March 5th, 2024\n"),
        ("2024-03-05.md", "# 2024-03-05\n\n## Tasks\n- [ ] \n\n## Notes\n"),
        ("2024-03-05.md", "# Tasks\n- [ ] \n\n# Notes\n"),
        ("2024-03-05.md", "- ## Tasks\n\t-\n- mood::\n"),
        ("2024-03-05.md", "---\ntags: [daily]\ndate: 2024-03-05\nmood:\n---\n"),
        ("2024-03-05.md", "---\nid: x1\ntitle: 2024-03-05\nupdated: 1709600000000\n---\n"),
    ],
)
def test_an_empty_note_is_skipped(name: str, text: str) -> None:
    Path(name).write_text(text)
    for source in (Path(), Path(name)):
        assert list(read_items(source, {})) == [SkippedFile(name, "is an empty note")]


@pytest.mark.parametrize(
    "text",
    [
        "- 🙂",
        "72",
        "- [x]",
        "mood:: ill",
        "# Sold the boat",
        "---\nmood: ill\n---\n",
        "---\nmood: ill\n---\n-",
    ],
)
def test_a_very_short_entry_is_kept(text: str) -> None:
    assert Read("2024-03-05.md", text).field("created_at") == [MARCH_5]


def test_the_empty_sections_of_a_daily_note_are_left_out() -> None:
    read = Read("2024-03-05.md", f"## Tasks\n- [ ]\n\n## Log\n{ENTRY}\n## Ideas\n")
    assert read.texts[0] == "2024-03-05 > Log\n\n- Fixed the kiln door"
    assert "left out: sections" in read.notes


def test_a_dash_is_an_answer_in_other_documents() -> None:
    read = Read("Ann.md", "## Allergies\n-\n\n## Diet\nVegan")
    assert read.texts == ["Ann > Allergies\n\n-", "Ann > Diet\n\nVegan"]
