"""A row of units below the header of a table stays with the numbers that it describes."""

import pytest

from node.importing.sources import read_items


def stored(file, text):
    file.write_text(text, encoding="utf-8")
    return [each.body["content"] for each in read_items(file, {})]


@pytest.mark.parametrize(
    ("units", "first", "second"),
    [
        (",kg,€", "Load (kg)", "Rate (€)"),
        ("Unit,μg/ml,%", "Load (μg/ml)", "Rate (%)"),
        ("-,[crates],(knots)", "Load (crates)", "Rate (knots)"),
        (",-,$", "Load", "Rate ($)"),
    ],
)
def test_units_join_the_names_of_their_columns(tmp_path, units, first, second):
    assert stored(tmp_path / "a.csv", f"Ship,Load,Rate\n{units}\nTern,12.5,80\nGull,3,2020\n") == [
        f"Ship: Tern\n{first}: 12.5\n{second}: 80",
        f"Ship: Gull\n{first}: 3\n{second}: 2020",
    ]


@pytest.mark.parametrize("rows", ["Auk,kg,g\nTern,1,2", ",m,s\nTern,l,m", ",(12),(3)\nTern,1,2"])
def test_data_that_looks_like_units_stays_a_row(tmp_path, rows):
    assert len(stored(tmp_path / "a.csv", f"Ship,Load,Rate\n{rows}\n")) == 2


def test_a_table_of_a_document_has_its_units_in_the_header(tmp_path):
    page = "<table><tr><th>Ship<th>Load<tr><td><td>kg<tr><td>Tern<td>12</table>"
    assert "| Ship | Load (kg) |" in stored(tmp_path / "a.html", page)[0]
