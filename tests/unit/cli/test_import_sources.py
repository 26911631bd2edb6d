"""Import: items of each file format, their errors, and the saved progress."""

from __future__ import annotations

import json
import os
from datetime import datetime
from pathlib import Path
from typing import Any
from unittest.mock import create_autospec

import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st

from node.cli.importing.check import check_import
from node.cli.importing.checkpoints import START, ImportProgress, ProgressFile, extend_digest
from node.cli.main import cli
from node.cli.node_api import Node
from node.importing.origins import MAX_LABEL, Origin
from node.importing.parsers.formats import BY_SUFFIX
from node.importing.parsers.piece import NOT_UTF8
from node.importing.parsers.times import iso
from node.importing.sources import (
    Entry,
    ImportFault,
    ImportItem,
    ReadOptions,
    SkippedFile,
    read_items,
)
from node.importing.summary import batches


def items(source: Path, format_: str | None = None, **extras: Any) -> list[Entry]:
    return list(read_items(source, extras, ReadOptions(format_)))


def contents(found: list[Entry]) -> list[str]:
    return [one.body["content"] for one in found if isinstance(one, ImportItem)]


def faults(found: list[Entry]) -> dict[str, str]:
    return {one.place: one.error for one in found if isinstance(one, ImportFault)}


def test_rows_below_a_damaged_caption_are_refused_with_the_cause(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_bytes(b"Prices \xff\nname,price\nkettle,4\npot,5\n")
    found = items(tmp_path / "a.csv")
    assert (contents(found), list(faults(found).values())) == ([], [NOT_UTF8, NOT_UTF8])


def test_files_become_memories_by_heading_paragraph_and_line(tmp_path: Path) -> None:
    """Files of other kinds are listed."""
    (tmp_path / "a.md").write_text("intro\n\n# One\ntext\n\n## Two\nmore\n")
    (tmp_path / "b.txt").write_text(f"first\nstill first{'.' * 99}\n\n  \nsecond\n")
    (tmp_path / "c.jsonl").write_text('{"content": "x", "tags": ["t"]}\n\nnot json\n[1]\n')
    (tmp_path / "d.png").write_text("a picture")
    (tmp_path / "e.txt").write_bytes(b"\xff\xfe\xff")
    (tmp_path / "f.zip").write_text("files")
    (tmp_path / "g.md").write_text("\n")
    (tmp_path / ".hidden").mkdir()
    (tmp_path / ".hidden" / "h.md").write_text("ignored")
    found = items(tmp_path, tags=["n"])
    assert contents(found) == [
        "intro",
        "One\n\ntext",
        "One > Two\n\nmore",
        f"first\nstill first{'.' * 99}\n\n\nsecond",
        "x",
    ]
    assert found[4].body["tags"] == ["t", "n"]  # type: ignore[union-attr]
    assert [one.place for one in found] == [
        "a.md:1", "a.md:4", "a.md:7", "b.txt:1", "c.jsonl:1", "c.jsonl:3", "c.jsonl:4", "d.png",
        "e.txt:1", "f.zip", "g.md",
    ]  # fmt: skip
    assert faults(found) == {
        "c.jsonl:3": "is not JSON: Expecting value at column 1",
        "c.jsonl:4": "is not a JSON object",
        "e.txt:1": NOT_UTF8,
    }
    assert {one.place: one.reason for one in found if isinstance(one, SkippedFile)} == {
        "d.png": "there is no reader for .png",
        "f.zip": "is an archive; unpack it first",
        "g.md": "has no text",
    }


def test_a_line_that_is_no_utf8_is_a_fault_and_the_others_are_read(tmp_path: Path) -> None:
    lines = [b'{"content": "fact %d"}' % number for number in range(10)]
    lines[3] = b'{"content": "caf\xe9"}'
    (tmp_path / "a.jsonl").write_bytes(b"\n".join(lines))
    (tmp_path / "b.md").write_bytes(b"# A\none\ncaf\xe9\n\n# B\ntwo\n")
    (tmp_path / "c.csv").write_bytes(b"text\none\ncaf\xe9\ntwo\n")
    (tmp_path / "d.chat").write_bytes(b"ann: one\nann: caf\xe9\nann: two\n")
    found = items(tmp_path)
    assert len(contents(found)) == 9 + 1 + 2 + 2
    places = ("a.jsonl:4", "b.md:3", "c.csv:3", "d.chat:2")
    assert faults(found) == dict.fromkeys(places, NOT_UTF8)


TEXTS = {
    "a.md": "---\ntitle: Café\n---\nintro\n\n# Über uns\n\nWir mögen Käse.\n\n# Plan\n\nNone.\n",
    "b.txt": f"first{'.' * 99}\n\ncafé{'.' * 99}\n",
    "c.csv": "text,größe\none,1\ncafé,2\n",
    "d.chat": "ann: one\nann: café\n",
    "e.jsonl": '{"content": "one"}\n{"content": "café"}\n',
    "f.json": '[{"role": "user", "content": "café"}]',
    "g.html": "<h1>Über</h1><p>café</p>",
    "h.rst": "Über\n====\n\ncafé\n",
}


def write_texts(folder: Path, encoding: str) -> Path:
    folder.mkdir()
    for name, text in TEXTS.items():
        (folder / name).write_bytes(text.encode(encoding))
    return folder


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-32", "windows-1252", "utf-16-le"])
def test_files_in_another_encoding_give_the_same_memories(tmp_path: Path, encoding: str) -> None:
    """UTF-16 has a mark, others are named; files in UTF-8 may be among them."""
    named = encoding if encoding in ("windows-1252", "utf-16-le") else None
    expected = contents(items(write_texts(tmp_path / "utf-8", "utf-8")))
    folder = write_texts(tmp_path / "other", encoding)
    (folder / "z.txt").write_text("naïve", encoding="utf-8")
    found = list(read_items(folder, {}, ReadOptions(encoding=named)))
    assert (contents(found), faults(found)) == ([*expected, "naïve"], {})


@pytest.mark.parametrize("ending", ["\r\n", "\r"])
def test_other_line_ends_give_the_same_memories(tmp_path: Path, ending: str) -> None:
    expected = contents(items(write_texts(tmp_path / "unix", "utf-8")))
    (tmp_path / "other").mkdir()
    for name, text in TEXTS.items():
        (tmp_path / "other" / name).write_bytes(text.replace("\n", ending).encode())
    found = items(tmp_path / "other")
    assert (contents(found), faults(found)) == (expected, {})


def test_without_its_encoding_a_file_gives_whole_memories_or_none(tmp_path: Path) -> None:
    folder = write_texts(tmp_path / "texts", "windows-1252")
    found = items(folder)
    assert set(contents(found)) < set(
        contents(list(read_items(folder, {}, ReadOptions(encoding="windows-1252"))))
    )
    assert {place.partition(":")[0].partition("[")[0] for place in faults(found)} == {*TEXTS}
    assert set(faults(found).values()) == {NOT_UTF8}


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16", "utf-32"])
def test_a_file_that_the_named_encoding_rejects_is_named(tmp_path: Path, encoding: str) -> None:
    names = [f"odd{suffix}" for suffix, each in BY_SUFFIX.items() if each.is_text]
    for name in names:
        (tmp_path / name).write_bytes(b"caf\xe9!")
    found = list(read_items(tmp_path, {}, ReadOptions(encoding=encoding)))
    assert dict.fromkeys(names, f"is neither UTF-8 nor {encoding} text") == faults(found)


def test_an_unknown_encoding_is_an_error_of_the_option(tmp_path: Path) -> None:
    for name in ("latin1000", "hex", "idna"):
        answer = CliRunner().invoke(cli, ["import", str(tmp_path), "--encoding", name])
        assert f"unknown encoding '{name}'" in answer.stderr


def test_a_name_that_is_no_utf8_is_a_fault_of_its_file(tmp_path: Path) -> None:
    odd = tmp_path / os.fsdecode(b"caf\xe9.md")
    odd.write_text("lost")
    (tmp_path / "b.md").write_text("kept")
    assert contents(items(tmp_path)) == ["kept"]
    assert faults(items(tmp_path)) == {"caf\\xe9.md": "its name is not UTF-8 text"}
    assert faults(items(odd)) == faults(items(tmp_path))
    folder = tmp_path / os.fsdecode(b"notes \xe9")
    folder.mkdir()
    (folder / "c.md").write_text("in a folder")
    (found,) = items(folder)
    assert isinstance(found, ImportItem)
    assert found.body["sequence"].startswith("notes \\xe9/c.md@")


def test_what_a_folder_links_to_and_closed_folders_are_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    notes = tmp_path / "notes"
    for folder in ("notes/sub", "notes/closed", "other"):
        (tmp_path / folder).mkdir(parents=True)
    (notes / "sub" / "a.md").write_text("kept")
    for name, target in (("broken.md", "none"), ("inner", "sub"), ("outer", "../other")):
        (notes / name).symlink_to(target)
    monkeypatch.setattr(os, "access", lambda path, mode: Path(path).name != "closed")
    found = items(notes)
    assert contents(found) == ["kept"]
    assert faults(found) == {"closed": "cannot be read: Permission denied"}
    assert {one.place: one.reason for one in found if isinstance(one, SkippedFile)} == {
        "broken.md": "is a broken link",
        "inner": "is a link to another folder",
        "outer": "is a link that leads out of the folder",
    }
    assert faults(items(notes / "closed")) == {"closed": "cannot be read: Permission denied"}


def test_an_archive_that_is_named_is_refused_as_one(tmp_path: Path) -> None:
    (tmp_path / "export.zip").write_bytes(b"PK\3\4")
    assert faults(items(tmp_path / "export.zip")) == {
        "export.zip": "is an archive; unpack it first"
    }


def test_a_notebook_is_read_by_cells(tmp_path: Path) -> None:
    cells = [
        {"cell_type": "markdown", "source": ["# Sales\n", "\n", "Of the third quarter."]},
        {"cell_type": "code", "source": "rows = 1\n\nprint(rows)", "outputs": [{"text": "1"}]},
        {"cell_type": "markdown", "source": "## Next\nMore."},
    ]
    notebook = {"cells": cells, "metadata": {"kernelspec": {"language": "python"}}, "nbformat": 4}
    (tmp_path / "a.ipynb").write_text(json.dumps(notebook))
    (tmp_path / "b.ipynb").write_text("[]")
    found = items(tmp_path)
    code = "```python\nrows = 1\n\nprint(rows)\n```"
    assert contents(found) == [f"Sales\n\nOf the third quarter.\n\n{code}", "Sales > Next\n\nMore."]
    assert [one.place for one in found] == ["a.ipynb[1]", "a.ipynb[3]", "b.ipynb"]
    assert faults(found) == {"b.ipynb": "is not a Jupyter notebook of version 4 or later"}


def test_no_cell_of_a_table_is_lost(tmp_path: Path) -> None:
    """Columns may have equal names or none; a cell may be long, or open and never end."""
    (tmp_path / "a.csv").write_text("who,note,note,\nann,one,two,three,four\n")
    long = "x" * 200_000
    (tmp_path / "b.csv").write_text(f'id,text\n1,"{long}"\n')
    (tmp_path / "c.csv").write_text("sep=;\nid;text\n1;a, b\n")
    (tmp_path / "d.csv").write_text("text,date,First name,first_name\nbuy milk,2999-01-01,a,b\n")
    found = items(tmp_path)
    assert contents(found) == [
        "who: ann\nnote: one\nnote: two\nthree\nfour",
        long,
        "a, b",
        "buy milk",
    ]
    assert isinstance(found[-1], ImportItem)
    assert found[-1].body["metadata"] == {
        "date": "2999-01-01",
        "First name": "a",
        "first_name": "b",
    }


def test_a_cell_without_an_end_costs_its_line_only(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text('id,text\n1,"one\ntwo"\n2,"open\n3,three\n\n4,four\n')
    found = items(tmp_path)
    assert contents(found) == ["one\ntwo", "three", "four"]
    assert [one.place for one in found] == ["a.csv:2", "a.csv:4", "a.csv:5", "a.csv:7"]
    assert faults(found) == {"a.csv:4": "a quoted cell has no closing quote"}


def test_a_damaged_row_takes_no_other_with_it(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_bytes(b'id,text\n1,"caf\xe9\ntwo"\n2,after\n')
    found = items(tmp_path)
    assert contents(found) == ["after"]
    assert faults(found) == {"a.csv:2": NOT_UTF8}


def test_a_table_of_one_column_needs_no_quotes(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text('text\none, two; three\n"four, five"\n')
    assert contents(items(tmp_path)) == ["one, two; three", "four, five"]


@pytest.mark.parametrize(
    "top",
    ["", "Notes of May\n\n", "Notes of May,,\n,,\n", "# Exported: 2026-05-09\n# Rows: 1\n"],
)
def test_a_table_may_have_a_title(tmp_path: Path, top: str) -> None:
    table = "Created At,Tags,Text\n2026-05-02,home; people,Ann moved\n2026-05-03,,\n"
    (tmp_path / "a.csv").write_text(top + table)
    moved, empty = items(tmp_path)
    assert isinstance(moved, ImportItem)
    assert moved.body["content"] == "Ann moved"
    assert moved.body["tags"] == ["home", "people"]
    assert moved.body["created_at"].startswith("2026-05-02")
    assert faults([empty]) == {f"a.csv:{top.count(chr(10)) + 3}": "the text column is empty"}


def test_lines_may_be_one_list(tmp_path: Path) -> None:
    (tmp_path / "a.jsonl").write_text('[{"content": "one"},\n{"content": "two"}]')
    assert contents(items(tmp_path)) == ["one", "two"]


def test_a_line_that_is_too_long_is_one_fault(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.text_files.MAX_LINE", 100)
    (tmp_path / "a.jsonl").write_text(f'{{"content": "{"x" * 250}"}}\n{{"content": "after"}}\n')
    found = items(tmp_path)
    assert contents(found) == ["after"]
    assert faults(found) == {"a.jsonl:1": "is longer than the limit of 100 characters a line"}


@pytest.mark.parametrize("name", ["a.jsonl", "a.chat"])
def test_a_truncated_utf16_file_of_lines_is_one_fault(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_bytes('{"content": "x"}\n'.encode("utf-16")[:-1])
    assert faults(items(tmp_path)) == {name: NOT_UTF8}


def test_lines_end_at_the_line_feed_only(tmp_path: Path) -> None:
    text = "a\u2028b\u2029c\x85d\x0ce"
    (tmp_path / "a.jsonl").write_text(json.dumps({"content": text}, ensure_ascii=False) + "\n")
    (tmp_path / "b.chat").write_text(f"ann: {text}\n")
    (tmp_path / "c.md").write_text(f"# T\n{text}\n")
    (tmp_path / "d.txt").write_text(text)
    (tmp_path / "e.csv").write_text(f"text\n{text}\n")
    assert contents(items(tmp_path)) == [text, text, f"T\n\n{text}", text, text]


def test_a_source_says_file_and_place(tmp_path: Path) -> None:
    for folder in ("one", "two"):
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "a.md").write_text("# A\n\n## Status\n\nDone.\n")
    (one,), (two,) = (items(tmp_path / folder / "a.md") for folder in ("one", "two"))
    assert isinstance(one, ImportItem)
    assert isinstance(two, ImportItem)
    assert one.body["source_id"].startswith("one/a.md#A > Status@")
    assert one.body["source_id"] != two.body["source_id"]


def test_a_long_source_is_cut(tmp_path: Path) -> None:
    (tmp_path / "a.md").write_text(f"# {'Ä' * 300}\n\none\n\n# {'Ä' * 301}\n\ntwo\n")
    sources = {one.body["source_id"] for one in items(tmp_path) if isinstance(one, ImportItem)}
    assert len(sources) == 2
    assert max(len(source.encode()) for source in sources) <= MAX_LABEL


def test_a_chat_is_one_turn_a_line(tmp_path: Path) -> None:
    file = tmp_path / "talk.chat"
    file.write_text(
        "[2026-08-01T12:00:00Z] ann: When do we deploy?\n"
        "bob: Fridays: at noon\n"
        '{"role": "assistant", "content": "Noted.", "timestamp": 1785585600}\n'
        "\n"
        "nobody said this\n"
        "[2026-08-01 12:00] ann: Local time\n"
        "ann:\n"
    )
    found = items(file)
    answer = [one.body for one in found if isinstance(one, ImportItem)]
    assert [(one["who"], one["content"], one.get("created_at"), one["type"]) for one in answer] == [
        ("ann", "When do we deploy?", "2026-08-01T12:00:00.000+00:00", "turn"),
        ("bob", "Fridays: at noon", None, "turn"),
        ("assistant", "Noted.", "2026-08-01T12:00:00.000+00:00", "turn"),
        ("ann", "Local time", iso(datetime(2026, 8, 1, 12).astimezone()), "turn"),
    ]
    assert list(faults(found)) == ["talk.chat:5", "talk.chat:7"]


def test_a_json_line_with_a_speaker_and_no_content_is_a_turn(tmp_path: Path) -> None:
    file = tmp_path / "export.jsonl"
    file.write_text(
        '{"speaker": "ann", "text": "hello", "time": "2026-08-01T12:00:00+02:00"}\n'
        '{"content": "a fact", "who": "bob"}\n'
    )
    turn, fact = (one.body for one in items(file) if isinstance(one, ImportItem))
    assert (turn["who"], turn["content"], turn["type"]) == ("ann", "hello", "turn")
    assert (fact["who"], fact["content"], "type" in fact) == ("bob", "a fact", False)


def test_equal_turns_and_paragraphs_of_a_file_have_keys_of_their_own(tmp_path: Path) -> None:
    (tmp_path / "talk.chat").write_text("ann: yes\nbob: yes\nann: yes\n")
    (tmp_path / "poem.txt").write_text(f"{'la ' * 99}\n\n{'la ' * 99}\n")
    keys = [one.body["source_id"] for one in items(tmp_path) if isinstance(one, ImportItem)]
    assert len(set(keys)) == 5
    assert keys == [one.body["source_id"] for one in items(tmp_path)]  # type: ignore[union-attr]


def test_a_line_of_an_export_keeps_what_says_where_it_came_from(tmp_path: Path) -> None:
    origin = {"format": 1, "id": "1" * 32, "agent_id": "a", "project": "p", "epochs": [1, 1]}
    file = tmp_path / "all.jsonl"
    lines = [{"content": "x", "origin_node": "n"} | origin, {"content": "y", "id": 7}]
    file.write_text("".join(json.dumps(line) + "\n" for line in lines))
    exported, plain = (one.body for one in items(file) if isinstance(one, ImportItem))
    assert exported == {"content": "x"} | origin
    assert "id" not in plain


def test_other_fields_of_a_line_are_metadata(tmp_path: Path) -> None:
    file = tmp_path / "facts.jsonl"
    fact = {"content": "x", "url": "https://x.org", "year": 2024, "id": 7, "embedding": [0.1]}
    file.write_text(json.dumps(fact | {"metadata": {"year": 2025}, "score": float("nan")}))
    (found,) = items(file)
    assert isinstance(found, ImportItem)
    assert found.body["metadata"] == {
        "url": "https://x.org",
        "year": 2025,
        "id": 7,
        "embedding": [0.1],
    }


@pytest.mark.parametrize(
    ("line", "wanted"),
    [
        (
            {"content": "x", "user": "ann", "timestamp": "2026-01-01T00:00:00Z"},
            {"who": "ann", "created_at": "2026-01-01T00:00:00.000+00:00"},
        ),
        (
            {"content": "x", "name": "Tea", "date": "2026-01-01", "time": 12.5},
            {
                "created_at": "2026-01-01T00:00:00.000+00:00",
                "metadata": {"name": "Tea", "time": 12.5},
            },
        ),
        (
            {"content": "x", "who": "ann", "author": "bob", "created": 1767225600},
            {
                "who": "ann",
                "created_at": "2026-01-01T00:00:00.000+00:00",
                "metadata": {"author": "bob"},
            },
        ),
    ],
)
def test_who_wrote_a_line_and_when_is_kept_under_any_name(
    tmp_path: Path, line: dict[str, Any], wanted: dict[str, Any]
) -> None:
    """What cannot be used as speaker or time is metadata."""
    (tmp_path / "facts.jsonl").write_text(json.dumps(line))
    (found,) = items(tmp_path)
    assert isinstance(found, ImportItem)
    names = ("who", "created_at", "metadata")
    assert {name: found.body[name] for name in names if name in found.body} == wanted


def test_a_line_keeps_its_own_sequence(tmp_path: Path) -> None:
    file = tmp_path / "facts.jsonl"
    lines = [{"content": "a", "sequence": "talk", "position": 7}, {"content": "b"}]
    file.write_text("\n".join(map(json.dumps, lines)))
    places = [
        (one.body["sequence"], one.body["position"])
        for one in items(file)
        if isinstance(one, ImportItem)
    ]
    assert places == [("talk", 7), (Origin.of(file).sequence(), 0)]


def test_a_format_may_be_named(tmp_path: Path) -> None:
    file = tmp_path / "talk.log"
    file.write_text("ann: hello\nbob: good day\n")
    assert contents(items(file, "chat")) == ["hello", "good day"]
    assert contents(items(file)) == ["talk\n\nann: hello\nbob: good day"]


def test_a_changed_section_has_the_source_of_the_old_one(tmp_path: Path) -> None:
    file = tmp_path / "a.md"
    sources = []
    for text in ("# Status\nOpen.\n\nfree text\n", "# Plan\nNone.\n\n# Status\nDone.\n"):
        file.write_text(text)
        sources.append(
            [one.body["source_id"] for one in items(file) if isinstance(one, ImportItem)]
        )
    assert sources[0] == sources[1][1:]


def test_batches_are_bounded_by_number_and_size(tmp_path: Path) -> None:
    small, large = (ImportItem("a:1", {"content": "x" * size}) for size in (9, 400_000))
    assert [len(one) for one in batches([small] * 450)] == [200, 200, 50]
    assert [len(one) for one in batches([large] * 4)] == [2, 2]


def test_what_no_request_can_carry_is_a_fault_of_its_line(tmp_path: Path) -> None:
    file = tmp_path / "c.jsonl"
    lines = ['{"content": "\\ud800"}', '{"content": "x", "vector": [NaN]}']
    file.write_text("\n".join([*lines, json.dumps({"content": "x" * ((1 << 20) + 1)})]))
    assert faults(items(file)) == {
        "c.jsonl:1": "contains a character that cannot be stored",
        "c.jsonl:2": "contains NaN or an infinite number",
        "c.jsonl:3": "content exceeds 1048576 bytes",
    }


@pytest.mark.slow
@given(st.binary(max_size=200))
def test_no_bytes_make_a_file_unreadable(
    tmp_path_factory: pytest.TempPathFactory, raw: bytes
) -> None:
    folder = tmp_path_factory.getbasetemp()
    for suffix in BY_SUFFIX:
        file = folder / f"x{suffix}"
        file.write_bytes(raw)
        for one in items(file):
            assert not isinstance(one, ImportItem) or one.body["content"].strip()


@pytest.mark.slow
@given(st.recursive(
    st.none() | st.booleans() | st.floats() | st.text(max_size=9),
    lambda inner: st.lists(inner, max_size=3)
    | st.dictionaries(
        st.sampled_from(["content", "text", "who", "role", "time", "tags", "type"]), inner
    ),
))  # fmt: skip
def test_no_json_makes_a_line_unreadable(
    tmp_path_factory: pytest.TempPathFactory, value: Any
) -> None:
    file = tmp_path_factory.getbasetemp() / "y.jsonl"
    file.write_text(f'{{"content": "first"}}\n{json.dumps(value)}')
    assert len(items(file)) == 2


def test_a_dry_run_needs_no_node_and_lists_errors(tmp_path: Path) -> None:
    (tmp_path / "c.jsonl").write_text('{"content": "x"}\n{"content": ""}\n')
    command = ["import", str(tmp_path), "--dry-run", "--url", "http://127.0.0.1:1"]
    answer = CliRunner().invoke(cli, command)
    assert (answer.exit_code, answer.stdout) == (
        1,
        "would import 1, 1 with errors; no node is running, so duplicates were not checked\n",
    )
    assert answer.stderr == "  c.jsonl:2: content is required\n"
    found = json.loads(CliRunner().invoke(cli, [*command, "--json"]).stdout)
    assert (found["read"], found["failed"], found["stored"], found["dry_run"]) == (2, 1, 0, True)


@pytest.mark.parametrize(
    "piped, options, shown",
    [
        (b'{"content": "x"}\n{"content": ""}\n', [], "  standard input:2: content is required\n"),
        (b"{curly} text\n", ["--format", "text"], ""),
        (b'\xef\xbb\xbf\n[{"content": "x"}]', [], ""),
        (b"one paragraph\n", [], ""),
    ],
)
def test_standard_input_is_a_source(piped: bytes, options: list[str], shown: str) -> None:
    command = ["import", "-", "--dry-run", "--url", "http://127.0.0.1:1", *options]
    answer = CliRunner().invoke(cli, command, input=piped)
    assert (answer.stdout[:14], answer.stderr) == ("would import 1", shown)


def test_a_target_of_rst_hides_no_text_below_it(tmp_path: Path) -> None:
    file = tmp_path / "a.rst"
    file.write_text(".. _here:\n.. rubric:: Text below\n\n.. _far:\n   https://example.org\n")
    assert [
        (one.place, one.body["content"]) for one in items(file) if isinstance(one, ImportItem)
    ] == [("a.rst:2", ".. rubric:: Text below")]


def test_the_titles_of_a_text_stay_beside_a_section_of_its_front_matter(tmp_path: Path) -> None:
    file = tmp_path / "a.md"
    file.write_text("---\nsection: 5\n---\n# One\n\ntext\n")
    (found,) = items(file)
    assert isinstance(found, ImportItem)
    assert found.body["metadata"] == {"section": "One", "front_matter.section": 5}


def test_a_dry_run_counts_equal_items_once() -> None:
    item = ImportItem("a.md:1", {"content": "x"})
    node = create_autospec(Node, instance=True)
    node.post_with_retry.return_value = {
        "results": [{"status": 200, "deduped": False}],
        "usage": [],
    }
    found = check_import(lambda: iter([item, item]), {}, node)
    assert (found.read, found.stored, found.deduped) == (2, 1, 1)


def test_a_folder_without_known_files_prints_the_known_suffixes(tmp_path: Path) -> None:
    (tmp_path / "photo.png").write_bytes(b"\x89PNG")
    answer = CliRunner().invoke(
        cli, ["import", str(tmp_path), "--dry-run", "--url", "http://127.0.0.1:1"]
    )
    assert (answer.exit_code, answer.stdout.partition(",")[0]) == (0, "would import 0")
    assert answer.stderr == (
        f"nothing to import; the supported files are {', '.join(BY_SUFFIX)}\n"
        "files skipped: 1\n  photo.png: there is no reader for .png\n"
    )


def test_the_help_names_each_suffix() -> None:
    text = CliRunner().invoke(cli, ["import", "--help"]).stdout
    assert [suffix for suffix in BY_SUFFIX if f"{suffix} " not in text] == []


def test_each_import_has_a_progress_file_until_it_is_deleted(tmp_path: Path) -> None:
    one, other = ProgressFile(["a"], tmp_path), ProgressFile(["b"], tmp_path)
    noted = ImportProgress(
        3, extend_digest(START, ImportItem("x:1", {"content": "x"})), "id", {"stored": 3}
    )
    one.save(noted)
    assert (one.read(), other.read()) == (noted, ImportProgress())
    one.delete()
    assert one.read() == ImportProgress()
    (file,) = [tmp_path / "x"]
    file.write_text("x")
    assert ProgressFile(["c"], file).read() == ImportProgress()


@pytest.mark.parametrize("titles", [("1.0.2", "1.0", "1.0"), ("1.0", "1.0", "1.0.2")])
def test_no_two_sections_have_one_source(tmp_path: Path, titles: tuple[str, ...]) -> None:
    (tmp_path / "news.md").write_text("".join(f"# {title}\ntext\n" for title in titles))
    found = [one.body["source_id"] for one in items(tmp_path) if isinstance(one, ImportItem)]
    assert len(set(found)) == 3


UNPARSABLE = {
    "a.html": "<p>one</p><![foo bar]>",
    "b.html": f"<p>&#{'9' * 5000};</p>",
    "c.md": f"+++\nx = {'[' * 3000}\n+++\ntext",
}


@pytest.mark.parametrize("name", UNPARSABLE)
def test_a_file_that_its_parser_rejects_stops_no_other(tmp_path: Path, name: str) -> None:
    (tmp_path / name).write_text(UNPARSABLE[name])
    (tmp_path / "z.txt").write_text("last")
    assert contents(items(tmp_path))[-1] == "last"


def test_a_bare_return_in_a_cell_ends_a_line(tmp_path: Path) -> None:
    cell = {"cell_type": "markdown", "source": ["a\r\rb\r\r# c\rd"]}
    (tmp_path / "a.ipynb").write_text(json.dumps({"cells": [cell]}))
    assert contents(items(tmp_path)) == ["a\n\nb", "c\n\nd"]


def test_a_long_run_of_blanks_is_no_fault(tmp_path: Path) -> None:
    (tmp_path / "a.txt").write_text(f"a{' ' * 5000}b")
    assert faults(items(tmp_path)) == {}


def test_a_named_pipe_is_read_like_standard_input() -> None:
    reader, writer = os.pipe()
    os.write(writer, b'{"content": "x"}\n')
    os.close(writer)
    command = ["import", f"/dev/fd/{reader}", "--format", "jsonl", "--dry-run"]
    answer = CliRunner().invoke(cli, [*command, "--url", "http://127.0.0.1:1"])
    os.close(reader)
    assert (answer.stdout[:14], answer.stderr) == ("would import 1", "")
