"""Remarks and legends beside a table do not change how it is read, and are not lost."""

from __future__ import annotations

import pytest

from tests.support.import_files import Read, in_a_folder_in_utc

__all__ = ["in_a_folder_in_utc"]

TABLE = ["Glaze,Look", "Celadon,pale", "Tenmoku,dark", "Shino,milky", "Ash,runny"]
ROWS = [f"Glaze: {row.replace(',', '\nLook: ')}" for row in TABLE[1:]]


def beside(*texts: str, gap: int = 1, table: list[str] = TABLE) -> Read:
    """The table with a text beside each of its first rows."""
    rows = [*table, *[","] * (len(texts) - len(table))]
    for at, text in enumerate(texts):
        rows[at] += "," * (gap + 1) + text
    return Read("a.csv", "\n".join(rows))


@pytest.mark.parametrize("gap", [0, 1, 3])
@pytest.mark.parametrize("row", [0, 1, 3])
def test_a_remark_beside_a_row_stays_with_it(row: int, gap: int) -> None:
    wanted = [*ROWS]
    wanted[row] += "\nAsk Ida"
    assert beside(*[""] * (row + 1), "Ask Ida", gap=gap).texts == wanted


def test_a_remark_to_the_left_of_a_table_is_no_column() -> None:
    rows = [f"{'Ask Ida' if at == 1 else ''},,{row}" for at, row in enumerate(TABLE)]
    assert Read("a.csv", "\n".join(rows)).texts == [f"Ask Ida\n{ROWS[0]}", *ROWS[1:]]


@pytest.mark.parametrize(
    ("legend", "gap"),
    [
        (["Fired at cone ten"], 0),
        (["Fired at cone ten"], 1),
        (["1=best"], 2),
        (["Legend", "pale is thin", "dark is thick"], 1),
        (["", "p = pale", "d = dark", "m = milky", "r = runny", "x = unknown"], 1),
    ],
)
def test_a_legend_is_a_memory_of_its_own(legend: list[str], gap: int) -> None:
    assert beside(*legend, gap=gap).texts == [*ROWS, "\n".join(legend).strip()]


def test_a_legend_may_have_two_columns() -> None:
    found = beside("Key", "p,pale", "d,dark")
    assert found.texts == [*ROWS, "Key\np pale\nd dark"]


def test_a_legend_may_stand_to_the_left() -> None:
    legend = ["Legend", "p = pale", "", "", ""]
    rows = [f"{text},,{row}" for text, row in zip(legend, TABLE, strict=True)]
    assert Read("a.csv", "\n".join(rows)).texts == [*ROWS, "Legend\np = pale"]


@pytest.mark.parametrize(
    "column", [["Key", "C1", "T2", "S3", "A4"], ["Key", "C1"], ["Cone", "c=6", "c=7", "c=9"]]
)
def test_a_column_beyond_an_empty_one_is_no_legend(column: list[str]) -> None:
    found = beside(*column)
    assert len(found.texts) == len(ROWS)
    assert found.texts[0] == f"{ROWS[0]}\n{column[0]}: {column[1]}"


def test_a_rarely_used_column_keeps_its_name_and_an_unused_one_gives_no_memory() -> None:
    assert beside("Notes", "Ask Ida").texts == [f"{ROWS[0]}\nNotes: Ask Ida", *ROWS[1:]]
    assert beside("Due date").texts == beside("Do you have any comments?").texts == ROWS


def test_a_long_text_above_a_table_is_stored_once() -> None:
    text = "Stir each glaze well. " * 30
    assert Read("a.csv", "\n".join([text, *TABLE])).texts == [*ROWS, text.strip()]


def test_the_legend_of_private_rows_is_private() -> None:
    table = ["text,visibility", "Owes rent,private", "Is ill,private"]
    found = beside("Both concern Ida", table=table)
    assert found.texts == ["Owes rent", "Is ill", "Both concern Ida"]
    assert found.field("visibility") == ["private"] * 3
