"""Import: every format gives the same memory for the same record, and loses nothing silently."""

from __future__ import annotations

import csv
import io
import json
import random
import re
import sys
import zlib
from datetime import datetime
from pathlib import Path
from typing import Any

import docx
import openpyxl
import pptx
import pytest

from node.importing.parsers import exports, html_tree, markdown
from node.importing.parsers.markdown_tokens import outer_tokens
from node.importing.parsers.splitter import MAX_BLOCK_CHARS, Block, split
from ops.tooling import samples
from tests.support.import_files import Read, in_a_folder_in_utc

__all__ = ["in_a_folder_in_utc"]


def as_csv(*rows: Any, separator: str = ",") -> str:
    text = io.StringIO()
    csv.writer(text, delimiter=separator).writerows(rows)
    return text.getvalue()


def as_lines(*values: Any) -> str:
    return "\n".join(map(json.dumps, values))


def in_every_format(record: dict[str, str], **options: Any) -> list[Read]:
    full = {"content": "The key is under the fern"} | record
    book = openpyxl.Workbook()
    book.active.append([*full])
    book.active.append([*full.values()])
    book.save("a.xlsx")
    front = "".join(f"{name}: {value}\n" for name, value in record.items())
    return [
        Read("a.jsonl", json.dumps(full), **options),
        Read("a.json", json.dumps([full]), **options),
        Read("a.csv", as_csv(full, full.values()), **options),
        Read("a.tsv", as_csv(full, full.values(), separator="\t"), **options),
        Read("a.xlsx", **options),
        Read("a.md", f"---\n{front}---\n{full['content']}", **options),
    ]


# --- fields and times -----------------------------------------------------------------------------


def test_a_field_means_the_same_in_every_format() -> None:
    record = {"Visibility": "Private", "Expires At": "2099-01-01", "importance": "0.9"}
    record |= {"pinned": "yes", "tags": "a, b", "author": "Ann", "date": "15.03.2024"}
    record |= {"type": "rule", "scope": "home", "userId": "u1", "room": "hall"}
    wanted = {"visibility": "private", "expires_at": "2099-01-01T00:00:00.000+00:00"}
    wanted |= {"created_at": "2024-03-15T00:00:00.000+00:00", "type": "rule", "scope": "home"}
    others = {"importance": 0.9, "pinned": True, "tags": ["a", "b"], "who": "Ann", "user_id": "u1"}
    for found in in_every_format(record):
        (body,) = found.bodies
        assert {name: body[name] for name in wanted | others} == wanted | others
        assert body["metadata"]["room"] == "hall"


@pytest.mark.parametrize("name", ["visibility", "expires_at", "ttl_seconds"])
def test_a_record_with_an_unreadable_restriction_is_not_stored(name: str) -> None:
    for found in in_every_format({name: "secret"}):
        assert (found.texts, found.errors.startswith(f"{name} must be")) == ([], True)


@pytest.mark.parametrize("name", ["importance", "date", "pinned"])
def test_any_other_unreadable_value_is_kept_as_metadata_and_reported(name: str) -> None:
    for found in in_every_format({name: "March 2024"}):
        assert found.bodies[0]["metadata"][name] == "March 2024"
        assert f'kept as metadata: "{name}"' in found.notes


def test_restrictions_hold_without_a_text_column_and_in_conversations() -> None:
    assert Read("a.csv", "Town,visibility\nLeeds,private").field("visibility") == ["private"]
    talk = {"messages": [{"role": "user", "content": "Hi", "visibility": "private"}]}
    assert Read("a.json", json.dumps(talk)).field("visibility") == ["private"]
    assert Read("a.md", "---\nvisibility: private\ntags: [a\n---\nSecret").texts == []


def test_the_project_of_a_note_is_metadata_unless_the_node_has_it() -> None:
    note = "---\nproject: Heron\n---\nText"
    assert Read("a.md", note).field("metadata") == [{"project": "Heron"}]
    assert Read("a.md", note, projects={"heron"}).field("project") == ["Heron"]


@pytest.mark.parametrize(
    ("given", "wanted"),
    [
        ("4 Mar 2024", "2024-03-04T00:00:00.000+00:00"),
        ("March 4th, 2024 3:30 PM", "2024-03-04T15:30:00.000+00:00"),
        ("2024/03/04", "2024-03-04T00:00:00.000+00:00"),
        ("04.03.24", "2024-03-04T00:00:00.000+00:00"),
        ("2024年3月4日", "2024-03-04T00:00:00.000+00:00"),
        ("20240304", "2024-03-04T00:00:00.000+00:00"),
        ("45355", "2024-03-04T00:00:00.000+00:00"),
        ("1709546400000", "2024-03-04T10:00:00.000+00:00"),
        ("2024-03-04 10:00:00 UTC", "2024-03-04T10:00:00.000+00:00"),
        ("2024-03-04 10:00 CET", "2024-03-04T10:00:00.000+01:00"),
        ("2024-03-04 10:00 Europe/Berlin", "2024-03-04T10:00:00.000+01:00"),
        (
            "Mon Mar 04 2024 10:00:00 GMT+0100 (Central European Time)",
            "2024-03-04T10:00:00.000+01:00",
        ),
        ("Mon, 04 Mar 2024 10:00:00 -0500", "2024-03-04T10:00:00.000-05:00"),
        ("4 March", None),
        ("10:30", None),
        ("2024-03-04 10:00 IST", None),
        ("31/02/2024", None),
        ("1950-03-04", None),
    ],
)
def test_times_are_parsed_or_reported(given: str, wanted: str | None) -> None:
    found = Read("a.csv", as_csv(["text", "date"], ["x", given]))
    assert (found.field("created_at"), "kept as metadata" in found.notes) == ([wanted], not wanted)


def test_the_order_of_day_and_month_comes_from_the_whole_file_or_the_user() -> None:
    def read(*dates: str, **options: Any) -> Read:
        return Read(
            "a.jsonl", as_lines(*({"text": "x", "date": each} for each in dates)), **options
        )

    for later, day in (("15/03/2024", "2024-03-04"), ("03/15/2024", "2024-04-03")):
        found = read("04/03/2024", later)
        assert (found.field("created_at")[0][:10], "guessed: dates are" in found.notes) == (
            day,
            True,
        )
    assert (read("04/03/2024").texts, "--date-order" in read("04/03/2024").errors) == ([], True)
    assert "ambiguous" in read("04/03/2024", "15/03/2024", "03/15/2024").errors
    assert read("04/03/2024", date_order="mdy").field("created_at")[0][:10] == "2024-04-03"


def test_separate_date_and_time_columns_are_joined() -> None:
    found = Read("a.csv", "Date,Time,Text\n15/03/2024,9:30,x")
    assert found.field("created_at") == ["2024-03-15T09:30:00.000+00:00"]


def test_front_matter_keeps_values_as_they_were_typed() -> None:
    front = "title: 2.50\ncode: 007\nphone: +4420\nyear: 2024\nsee: issue #4\ntags:\n  -\n  - #a\n"
    (body,) = Read("a.md", f"---\n{front}---\nText").bodies
    wanted = {"section": "2.50", "code": "007", "phone": "+4420", "year": 2024, "see": "issue #4"}
    assert (body["metadata"], body["tags"]) == (wanted, ["a"])


def test_long_fields_are_kept_and_oversized_ones_reported() -> None:
    line = {"text": "x", "people": ["Ann"], "body": "y" * 900, "blob": "z" * 20_000}
    found = Read("a.jsonl", json.dumps(line | {"id": "n1", "format": "text"}))
    assert found.field("metadata") == [
        {"people": ["Ann"], "body": "y" * 900, "id": "n1", "format": "text"}
    ]
    assert 'left out: "blob"' in found.notes


# --- guesses --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "table",
    [
        'author, text\nAnn, "Tea, at four"',
        'Week:,12\nauthor,text\nAnn,"Tea, at four"',
        "# exported on Monday, by Bob\nauthor;text\nAnn;Tea, at four",
        'Person,Entry\nauthor,text\nAnn,"Tea, at four"',
        '```csv\nauthor,text\nAnn,"Tea, at four"\n```\n',
        "author\ttext\nAnn\tTea, at four",
    ],
)
def test_the_header_and_separator_of_a_table_are_found(table: str) -> None:
    found = Read("a.csv", table)
    assert (found.texts, found.field("who"), found.errors) == (["Tea, at four"], ["Ann"], "")


def test_a_table_without_a_header_keeps_its_first_row() -> None:
    assert Read("a.csv", "Feed the old cat\nSweep the yard").texts[0] == "Feed the old cat"
    assert Read("a.csv", "Ann,12.50\nBob,3").texts == ["Ann, 12.50", "Bob, 3"]
    assert "--header-row" in Read("a.csv", "Ann,Leeds\nBob,York").notes
    assert Read("a.csv", header_row=0).texts == ["Ann, Leeds", "Bob, York"]
    assert Read("a.tsv", "Last, first\tPlace\nLee, Ann\tYork, UK").texts == [
        "Last, first: Lee, Ann\nPlace: York, UK"
    ]


@pytest.mark.parametrize("name", ["a.md", "a.txt"])
@pytest.mark.parametrize(
    "start", ["2024-05-06 08:00 - ", "06/05/2024 08:00 - ", "[2024-05-06 08:00] "]
)
def test_a_diary_is_not_a_chat(name: str, start: str) -> None:
    text = f"{start}Plan: paint the shed\n\n{start}Bought brushes"
    assert Read(name, text).texts == [text]


def test_a_guessed_order_in_a_chat_is_reported_and_can_be_overridden() -> None:
    found = Read("_chat.txt", "06/05/24, 08:00 - Ann: Hi\n")
    assert (found.field("created_at")[0][:10], "--date-order" in found.notes) == (
        "2024-05-06",
        True,
    )
    swapped = Read("_chat.txt", date_order="mdy")
    assert swapped.field("created_at")[0][:10] == "2024-06-05"
    assert found.bodies[0]["source_id"] in swapped.bodies[0]["previous_source_ids"]


# --- documents ------------------------------------------------------------------------------------


def test_the_file_name_heads_a_note_unless_its_title_has_it() -> None:
    assert Read("Roof plan.md", "## Cost\nHigh").texts == ["Roof plan > Cost\n\nHigh"]
    assert Read("Roof plan.md", "# Roof\nHigh").texts == ["Roof plan > Roof\n\nHigh"]
    assert Read("roof-plan.md", "# The roof plan\nHigh").texts == ["The roof plan\n\nHigh"]
    assert Read("Roof plan.md", "---\ncost: high\n---\n").texts == ["Roof plan\n\ncost: high"]


@pytest.mark.parametrize("name", ["a.md", "a.txt", "a.html"])
def test_embedded_images_are_reported_and_not_stored(name: str) -> None:
    found = Read(name, f"See ![map](data:image/png;base64,{'QUJD' * 900}==) here")
    assert (found.texts, "embedded images" in found.notes) == (["See ![map]() here"], True)


@pytest.mark.parametrize(
    ("page", "wanted"),
    [
        ("<table><tr><th>A<th>B<tr><td>1<td>2</table>", "| A | B |\n| --- | --- |\n| 1 | 2 |"),
        ("<ol start=3><li>a<ul><li>b</ul><li>c</ol>", "3. a\n  - b\n4. c"),
        ("5 m<sup>2</sup> of H<sub>2</sub>O", "5 m^2 of H2O"),
        ("<details><summary>Cost</summary>Ten</details>", "Cost\n\nTen"),
        ("<a href='mailto:a@example.org'>Ann</a>", "Ann (a@example.org)"),
        ("<table><tr><td><h2>Top</h2><p># no heading</table>", "Top\n\n# no heading"),
        ("<header>Before</header><main>In</main>", "Before\n\nIn"),
        (b"<meta charset=iso-8859-1>caf\xe9 \x80", "café €"),
        ("<meta charset=iso-8859-1>café", "café"),
    ],
)
def test_html_is_read_as_a_browser_shows_it(page: str | bytes, wanted: str) -> None:
    assert Read("a.html", page).texts == [wanted]


@pytest.mark.parametrize(
    ("name", "data", "error"),
    [
        ("a.rtf", "{\\rtf1 Text}", "no reader for .rtf"),
        ("a.eml", "From: ann", "no reader for .eml; if it is plain text, use --format text"),
        ("a.txt", samples.pdf(["Text"]), "use --format pdf"),
        ("a.pdf", samples.pdf_of([b""]), "scan"),
        ("a.pdf", "Text", "is not a valid PDF file"),
        ("a.docx", b"\xd0\xcf\x11\xe0", "password-protected"),
        ("a.epub", samples.archive({}), "is not a valid EPUB file"),
    ],
    ids=range(7),
)
def test_a_file_that_cannot_be_read_says_why(name: str, data: str | bytes, error: str) -> None:
    found = Read(name, data)
    assert (found.texts, error in found.errors) == ([], True)


def test_without_the_extra_the_error_has_the_install_command(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delitem(sys.modules, "node.importing.parsers.documents.pdf", raising=False)
    monkeypatch.setitem(sys.modules, "pypdfium2", None)
    assert "pip install '.[documents]'" in Read("a.pdf", samples.pdf(["Text"])).errors


def test_a_pdf_is_read_by_page_and_an_empty_page_is_reported() -> None:
    found = Read("a.pdf", samples.pdf_of([b"", b"BT /F 10 Tf 40 700 Td (Low tide) Tj ET"]))
    assert (found.texts, found.field("metadata")) == (["Low tide"], [{"page": 2}])
    assert "a.pdf#page 2@" in found.bodies[0]["source_id"]
    assert "pages without text" in found.notes


def test_a_word_file_has_its_headings_lists_tables_and_margins() -> None:
    document = docx.Document()
    document.add_heading("Roof", 1)
    document.add_comment(document.add_paragraph("Mend it.").runs, "Soon")
    document.add_paragraph("Tiles", "List Bullet")
    for cell, text in zip(document.add_table(1, 2).rows[0].cells, "AB", strict=True):
        cell.text = text
    document.sections[0].footer.paragraphs[0].text = "Draft"
    document.save("a.docx")
    assert Read("a.docx").texts == [
        "Roof\n\nMend it.\n\n- Tiles\n\n| A | B |\n| --- | --- |",
        "Roof > Comments\n\nComment on “Mend it.”: Soon",
        "Roof > Page footers\n\nDraft",
    ]
    changes = "<w:ins><w:r><w:t>new</w:t></w:r></w:ins>"
    changes += "<w:del><w:r><w:delText>old</w:delText></w:r></w:del>"
    body = f"<w:sdt><w:sdtContent><w:p>{changes}</w:p></w:sdtContent></w:sdt>"
    assert Read("a.docx", samples.docx_of(body)).texts == ["new"]


def test_a_workbook_is_read_by_sheet_with_values_as_shown() -> None:
    book = openpyxl.Workbook()
    sheet = book.create_sheet("Costs")
    for row in (
        ["Costs of 2024"],
        ["Zip", "Share", "Day", "Sum"],
        [1234, 0.25, datetime(2024, 3, 4), "=1+1"],
    ):
        sheet.append(row)
    sheet["A3"].number_format, sheet["B3"].number_format = "00000", "0%"
    book.save("a.xlsx")
    found = Read("a.xlsx")
    assert found.texts == ["Costs > Costs of 2024\n\nZip: 01234\nShare: 25%\nDay: 2024-03-04"]
    assert "a.xlsx#sheet Costs#" in found.bodies[0]["source_id"]
    assert "formulas" in found.notes


def test_slides_have_their_titles_groups_and_notes() -> None:
    slides = pptx.Presentation()
    slide = slides.slides.add_slide(slides.slide_layouts[1])
    slide.shapes.title.text = "Roof"
    slide.shapes.add_group_shape().shapes.add_textbox(0, 0, 9, 9).text = "Tiles"
    slide.notes_slide.notes_text_frame.text = "Be brief"
    slides.save("a.pptx")
    (body,) = Read("a.pptx").bodies
    assert (body["content"], body["metadata"]["slide"]) == ("Roof\n\nTiles\n\nNotes: Be brief", 1)


# --- other programs -------------------------------------------------------------------------------


def test_a_claude_code_transcript_gives_only_the_conversation() -> None:
    def event(kind: str, content: Any, **more: Any) -> dict[str, Any]:
        message = {"role": kind, "content": content}
        return {"type": kind, "sessionId": "s", "cwd": "/home/ann", "message": message} | more

    lines = as_lines(
        {"type": "file-history-snapshot", "isSnapshotUpdate": False},
        event("user", "Caveat", isMeta=True),
        event("user", "<system-reminder>Rules</system-reminder>Which port?", uuid="a"),
        event("assistant", [{"type": "thinking", "thinking": "Hm"}, {"type": "tool_use"}]),
        event("user", [{"type": "tool_result", "content": "SECRET=1"}]),
        event("assistant", [{"type": "text", "text": "8080."}], uuid="b"),
    )
    found = Read("a.jsonl", lines)
    assert (found.texts, found.field("who")) == (["Which port?", "8080."], ["user", "assistant"])
    assert found.field("source_id") == ["claude-code:s#a", "claude-code:s#b"]
    assert (found.errors, "tool calls" in found.notes) == ("", True)


@pytest.mark.parametrize("is_wrapped", [True, False])
def test_a_codex_session_gives_each_message_once(is_wrapped: bool) -> None:
    said = [("developer", "Rules"), ("user", "<environment_context>/home"), ("user", "Which port?")]
    items = [
        {"type": "message", "role": role, "content": [{"type": "input_text", "text": text}]}
        for role, text in said
    ]
    header = {"id": "s", "timestamp": samples.TIME, "instructions": None}
    lines: list[Any] = [header, *items, {"type": "function_call_output", "output": "x"}]
    if is_wrapped:
        lines = [{"type": "response_item", "payload": each} for each in lines]
        lines[0]["type"] = "session_meta"
        lines.append({"type": "event_msg", "payload": {"message": "Which port?"}})
    found = Read("a.jsonl", as_lines(*lines))
    assert (found.texts, found.field("sequence"), found.errors) == (
        ["Which port?"],
        ["codex:s"],
        "",
    )


@pytest.mark.parametrize("name", ["memory.jsonl", "memory.json", "graph.json"])
def test_the_graph_of_the_mcp_memory_server_is_read(name: str) -> None:
    entity = {"type": "entity", "name": "Ann", "entityType": "person", "observations": ["Sails"]}
    relation = {"type": "relation", "from": "Ann", "to": "Acme", "relationType": "works_at"}
    graph = json.dumps({"entities": [entity], "relations": [relation]})
    found = Read(name, graph if name == "graph.json" else as_lines(entity, relation))
    assert found.texts == ["Ann (person): Sails", "Ann works at Acme"]


def test_a_mem0_memory_keeps_its_id_user_and_categories() -> None:
    memory = {"id": "m7", "memory": "Sails", "user_id": "ann", "agent_id": "bot", "metadata": None}
    memory |= {"categories": ["hobbies"], "expiration_date": "2099-01-01"}
    (body,) = Read("a.json", json.dumps({"count": 1, "results": [memory]})).bodies
    assert (body["source_id"], body["user_id"], body["tags"]) == ("m7", "ann", ["hobbies"])
    assert (body["expires_at"][:4], body["metadata"]) == ("2099", {"agent_id": "bot"})


# --- limits ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "name", ["a.md", "a.txt", "a.html", "a.rst", "a.csv", "a.json", "a.ipynb", "a.pdf", "a.docx"]
)
def test_a_file_over_the_size_limit_is_refused(name: str) -> None:
    with Path(name).open("wb") as file:
        file.write(b"text\n" * 2)
        file.truncate(300 << 20)
    assert "larger than the limit of" in Read(name).errors


def test_nesting_cells_and_compressed_pages_are_limited() -> None:
    assert "limit of 200 levels" in Read("a.jsonl", '{"a":' + "[" * 300 + "]" * 300 + "}").errors
    assert "limit of 1,000 elements" in Read("a.html", "<div>" * 1_001).errors
    assert Read("a.html", "<ul>" + "<li><p><font>x" * 400 + "</ul>").errors == ""
    found = Read("a.csv", f"text\n{'x' * (2 << 20)}\nafter")
    assert (found.texts, "limit of 1,048,576" in found.errors) == (["after"], True)
    packed = samples.pdf_of([zlib.compress(b" " * (17 << 20), 1)], "/Filter /FlateDecode")
    assert "limit of 16 MiB" in Read("a.pdf", packed).errors


@pytest.mark.parametrize(
    "line",
    [
        '<p><font color="#{n:06}">w{n}x',
        '<li><font style="color: #{n:06}"><b class="c{n}">w{n}x',
        "<font size=2>w{n}x<br>",
        "<span>w{n}x<br>",
    ],
)
@pytest.mark.parametrize("ending", ["", "</font>"])
def test_a_page_that_leaves_its_tags_open_is_read_whole(line: str, ending: str) -> None:
    page = "".join(line.format(n=n) for n in range(1_200)) + ending * 1_200
    assert len(html_tree.parse(page).css("*")) < 6 * 1_200
    words = re.findall(r"w\d+x", " ".join(Read("a.html", page).texts))
    assert words == [f"w{n}x" for n in range(1_200)]


def test_a_tag_that_is_text_stays_in_a_page_that_leaves_its_tags_open() -> None:
    page = "<title>On <font></title><textarea><font></textarea>" + "<p><font>a" * 20
    assert Read("a.html", page).texts[0].count("<font>") == 2


def test_a_label_of_letta_that_is_no_text_does_not_stop_the_import() -> None:
    dump = {"blocks": [{"id": "block-0", "label": [1], "value": "Ann has the key."}]}
    assert Read("a.af", json.dumps(dump)).texts[0].endswith("Ann has the key.")


def test_hidden_text_stays_hidden_in_a_page_that_leaves_its_tags_open() -> None:
    page = "<p><font size=2>a" * 20 + '<font style="display:none">secret</font> shown'
    assert Read("a.html", page).texts[-1].endswith("a shown")


@pytest.mark.parametrize(
    ("page", "limit"),
    [
        ("<p a='>' " + " ".join(f"a{n}" for n in range(1_000)) + ">", "1,000 attributes"),
        ("<script " + " ".join(f"a{n}" for n in range(1_001)) + ">", "1,000 attributes"),
        (f"<p><a href={'x' * 10_000}>" + "<div>a</div>" * 1_000, "5 times its size"),
    ],
    ids=["attributes", "attributes of a script", "a long tag in every paragraph"],
)
def test_a_page_whose_tree_would_be_out_of_proportion_is_refused(page: str, limit: str) -> None:
    assert f"the limit of {limit}" in Read("a.html", page).errors


def test_the_cells_of_a_markdown_table_get_no_tokens() -> None:
    table = "|a" * 200 + "|\n" + "|-" * 200 + "|\n" + "short\n" * 400
    assert [token.map for token in outer_tokens(f"{table}> > - - a", {})] == [[0, 402], [402, 403]]


def test_a_document_is_split_without_keeping_all_its_blocks() -> None:
    blocks = (Block(line, ["a paragraph"]) for line in range(10_000))
    next(split(blocks))
    assert next(blocks).line < 500


@pytest.mark.parametrize(("limit", "unit"), [("MAX_ROWS", "rows"), ("MAX_ROW_TAGS", "XML tags")])
def test_the_rows_of_a_sheet_are_limited(
    limit: str, unit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(f"node.importing.parsers.documents.workbook.{limit}", 2)
    assert f"the limit of 2 {unit}" in Read("a.xlsx", samples.xlsx(["a", "b"])).errors


def test_a_large_json_list_is_read_one_element_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    texts = [f"Fact {number} ]" for number in range(50)]
    monkeypatch.setattr(exports, "MAX_BYTES", 100)
    monkeypatch.setattr(exports, "MIB", 16)
    assert Read("a.json", json.dumps([{"text": text} for text in texts])).texts == texts


def test_paragraphs_that_all_end_with_a_colon_are_split() -> None:
    assert max(map(len, Read("a.md", "Note this:\n\n" * 2_000).texts)) < 2 * MAX_BLOCK_CHARS


# --- no word is lost ------------------------------------------------------------------------------

FORMS = {
    "a.md": [
        *("# {}", "## {}", "#### {}", "{}\n---", "{} {}:", "- {}\n  - {}", "1. {}", "> {}", "---"),
        *("```\n{}\n\n{}\n```", "| {} |\n|---|\n| {} |", "<div>{}</div>", "[{}]: /a", "    {}"),
    ],
    "a.rst": ["{}\n==========", "{}\n----------", "{}::\n\n   {}", ".. function:: {}", "* {}"],
    "a.txt": ["{}", "- {}", "  {}", "2024-05-06 08:00 - {}: {}", "06/05/2024, 08:00 - {}"],
    "a.html": [
        *("<h1>{}</h1>", "<h3><button>{}</button></h3>", "<p>{}", "<ul><li>{}", "</ul>", "<ol>{} "),
        *("<table><caption>{}<tr><td>{}", "<th>{}", "</table>", "<label>{}</label>", "<b>{} "),
        *("<pre>{}</pre>", "<dl><dt>{}<dd>{}", "<main>{}</main>", "<img alt={}>", "<nav>{}</nav>"),
        *("<select><option>{}</select>", "<blockquote>{} ", "<a href=http://a>{} ", "<h2>{} "),
    ],
    "a.csv": ["{}", "{},{}", "{},{},{}", "text,{}", '"{}, {}",{}', "author,body,text", "{};{}"],
}


@pytest.mark.slow
@pytest.mark.parametrize("name", FORMS)
def test_no_visible_word_is_lost_unreported(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every word is in a memory, or in a part of the file that the report names."""
    monkeypatch.setattr(markdown, "WINDOW", 7)
    for seed in range(150):
        chosen, numbers = random.Random(seed), iter(range(1_000))
        forms = chosen.choices(FORMS[name], k=chosen.randint(1, 14))
        parts = [form.format(*(f"w{next(numbers)}x" for _ in range(3))) for form in forms]
        text = "\n\n".join(parts)
        found = Read(name, text)
        if "navigation" in found.notes:
            text = re.sub("<nav>.*?</nav>", "", text)
        if "left out: the header" in found.notes or "the text column is empty" in found.errors:
            continue
        if "without a speaker" in found.notes:
            continue
        kept = json.dumps(found.bodies) + found.notes
        lost = [word for word in re.findall(r"w\d+x", text) if word not in kept]
        header = next((part for part in parts if part.startswith("text,")), "")
        assert [word for word in lost if word not in header] == [], (seed, text)


@pytest.mark.parametrize("name", samples.WRITERS)
def test_every_format_stores_all_its_words_and_no_path(name: str) -> None:
    chosen, numbers = random.Random(name), iter(range(100_000))
    sizes = [chosen.choice([1, 5, 40, 400]) for _ in range(12)]
    texts = [" ".join(f"w{next(numbers)}x" for _ in range(size)) for size in sizes]
    found = Read(name, samples.sample(name, texts))
    assert found.errors == ""
    assert re.findall(r"w\d+x", " ".join(found.texts)) == " ".join(texts).split()
    stored = [body | {"previous_source_ids": None} for body in found.bodies]
    assert Path.cwd().parent.name not in json.dumps(stored)
