"""Documents become texts of a useful size, with the titles above them and nothing torn."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.importing.parsers.markdown import parts_of
from node.importing.parsers.splitter import CONTINUED, MAX_BLOCK_CHARS, MAX_CHARS, MIN_CHARS, split
from node.importing.sources import ImportFault, ImportItem, read_items

TEXT = "The quick brown fox jumps over the lazy dog. "


def contents(file: Path) -> list[str]:
    return [each.body["content"] for each in read_items(file, {}) if isinstance(each, ImportItem)]


def of_text(folder: Path, name: str, text: str) -> list[str]:
    (folder / name).write_text(text, encoding="utf-8")
    return contents(folder / name)


def test_a_section_has_the_titles_above_it(tmp_path: Path) -> None:
    """Equal texts of two projects are two memories."""
    text = "# Project A\n\n## Status\n\nDone.\n\n# Project B\n\n## Status\n\nDone.\n"
    assert of_text(tmp_path, "a.md", text) == [
        "Project A > Status\n\nDone.",
        "Project B > Status\n\nDone.",
    ]


def test_headings_with_a_line_below_and_long_fences_are_commonmark(tmp_path: Path) -> None:
    code = "````md\n```sh\n# no title\n```\n````"
    text = f"One\n===\n{code}\n\nTwo\n---\nx\n\n``` # inline ```\n\n# Three #\n> # quoted\n"
    assert of_text(tmp_path, "a.markdown", text) == [
        f"One\n\n{code}",
        "One > Two\n\nx\n\n``` # inline ```",
        "Three\n\n> # quoted",
    ]


YAML = "---\ntitle: Deploys\ntags: [ops, '#friday']\ndate: 2024-03-05\nauthor: Ann\n---\n"
TOML = '+++\ntitle = "Deploys"\ntags = ["ops", "friday"]\ndate = 2024-03-05\nauthor = "Ann"\n+++\n'


@pytest.mark.parametrize("front", [YAML, TOML])
def test_front_matter_is_used_and_no_memory(tmp_path: Path, front: str) -> None:
    (tmp_path / "a.md").write_text(f"{front}\nEvery week.\n\n## When\n\nOn Friday.\n")
    items = read_items(tmp_path / "a.md", {})
    first, second = [one.body for one in items if isinstance(one, ImportItem)]
    assert (first["content"], second["content"]) == (
        "Deploys\n\nEvery week.",
        "Deploys > When\n\nOn Friday.",
    )
    for body in (first, second):
        assert body["tags"] == ["ops", "friday"]
        assert body["created_at"] == "2024-03-05T00:00:00.000+00:00"
        assert body["who"] == "Ann"


def test_invalid_front_matter_is_a_fault_and_the_text_is_read(tmp_path: Path) -> None:
    (tmp_path / "a.md").write_text("---\ntitle: [a\n---\nEvery week.\n")
    fault, item = read_items(tmp_path / "a.md", {})
    assert isinstance(fault, ImportFault)
    assert fault.place == "a.md:1"
    assert fault.error.startswith("the front matter is ignored: line 2, column 1")
    assert isinstance(item, ImportItem)
    assert item.body["content"] == "Every week."


def test_a_colon_or_tab_in_the_front_matter_costs_no_title(tmp_path: Path) -> None:
    front = "---\ntitle: Deploys: when and how\nauthor:\tAnn\nyear: 2026\ntags: [ops]\n---\n"
    (tmp_path / "a.md").write_text(f"{front}Every week.\n")
    (found,) = read_items(tmp_path / "a.md", {})
    assert isinstance(found, ImportItem)
    assert found.body["tags"] == ["ops"]
    assert found.body["metadata"] == {
        "section": "Deploys: when and how",
        "year": 2026,
    }


def test_a_text_between_lines_is_no_front_matter(tmp_path: Path) -> None:
    assert of_text(tmp_path, "a.md", "---\nJust a text\n---\nmore\n") == ["Just a text\n\nmore"]


# --- nothing is torn ------------------------------------------------------------------------------

WORDS = st.lists(
    st.sampled_from(["deploy", "friday", "node", "mesh", "tea", "x1"]), min_size=1, max_size=60
)
PARAGRAPH = WORDS.map(lambda words: " ".join(words) + ".")
CODE = st.lists(
    st.sampled_from(["x = 1", "", "    y", "# no title", "- z", "```"]), max_size=40
).map(lambda lines: "\n".join(["````py", *lines, "````"]))
ITEMS = st.lists(PARAGRAPH, min_size=1, max_size=8).map(
    lambda items: "\n".join(f"- {item}" for item in items)
)
TABLE = st.lists(PARAGRAPH, min_size=1, max_size=8).map(
    lambda rows: "\n".join(["| a |", "|---|", *(f"| {row} |" for row in rows)])
)
TITLE = st.tuples(st.integers(1, 4), st.sampled_from(["Status", "Plan", "Owner"])).map(
    lambda title: f"{'#' * title[0]} {title[1]}"
)


@given(st.lists(TITLE | PARAGRAPH | CODE | ITEMS | TABLE, max_size=14))
@pytest.mark.slow
def test_code_lists_and_tables_stay_whole(parts: list[str]) -> None:
    found = list(split(parts_of("\n\n".join(parts))))
    texts = [piece.text for piece in found]
    for part in parts:
        if not part.startswith("# ") and not re.match("#+ ", part):
            assert any(part in text for text in texts)
    assert [text for text in texts if text.count("````") % 2] == []


@given(st.lists(PARAGRAPH, min_size=1, max_size=40))
def test_texts_have_a_least_and_a_most_size(parts: list[str]) -> None:
    texts = [piece.text for piece in split(parts_of("\n\n".join(parts)))]
    assert "\n\n".join(texts) == "\n\n".join(parts)
    assert len(texts) == 1 or min(map(len, texts)) >= MIN_CHARS - 2
    assert max(map(len, texts)) <= MAX_CHARS + MIN_CHARS


def test_long_code_is_cut_at_blank_lines_and_fenced_again(tmp_path: Path) -> None:
    functions = [f"def f{number}():\n    return {'1' * 90}\n" for number in range(120)]
    texts = of_text(tmp_path, "a.md", "# Code\n\n```py\n" + "\n".join(functions) + "```\n")
    assert len(texts) > 1
    assert max(map(len, texts)) <= MAX_BLOCK_CHARS + 100
    for number, text in enumerate(texts):
        titles, *mark, code = re.split(r"\n\n", text, maxsplit=2 if number else 1)
        assert (titles, mark) == ("Code", [CONTINUED] if number else [])
        assert code.startswith("```py\ndef f")
        assert code.endswith("1\n```")


def test_a_long_table_repeats_its_head(tmp_path: Path) -> None:
    rows = [f"| {number} | {TEXT} |" for number in range(300)]
    texts = of_text(tmp_path, "a.md", "\n".join(["| id | text |", "|---|---|", *rows]))
    assert len(texts) > 1
    assert all("| id | text |\n|---|---|\n| " in text for text in texts)
    assert [row for text in texts for row in text.split("\n") if TEXT in row] == rows


def test_a_long_paragraph_ends_at_a_sentence(tmp_path: Path) -> None:
    texts = of_text(tmp_path, "a.txt", TEXT * 100)
    assert {text[-1] for text in texts} == {"."}
    assert " ".join(texts) == (TEXT * 100).strip()


def test_a_signature_stays_with_its_text(tmp_path: Path) -> None:
    described = "\n\n".join(f"`f{number}(a, b)`\n\n{TEXT * 12}" for number in range(9))
    for text in of_text(tmp_path, "a.md", described):
        assert re.match(r"`f\d\(a, b\)`\n\nThe quick", text)


# --- other formats --------------------------------------------------------------------------------


def test_restructured_text_has_titles_and_signatures(tmp_path: Path) -> None:
    text = f"""\
.. _tea:

========
Brewing
========

How to brew::

    $ brew

    $ drink

Functions
=========

.. function:: brew(cup, *, hot=True)

   Brew a cup.

   .. versionadded:: 3.1

.. class:: Cup(size)

   .. method:: fill()

      {TEXT}

Other text.
"""
    assert of_text(tmp_path, "a.rst", text) == [
        "Brewing\n\nHow to brew::\n\n    $ brew\n\n    $ drink",
        "Brewing > Functions > brew(cup, *, hot=True)\n\nBrew a cup.\n\n.. versionadded:: 3.1",
        f"Brewing > Functions > Cup(size) > fill()\n\n{TEXT.strip()}",
        "Brewing > Functions\n\nOther text.",
    ]


def test_a_web_page_has_its_text_without_navigation(tmp_path: Path) -> None:
    page = """<!doctype html><html><head><title>Tea</title><style>p {}</style></head><body>
<nav><a href="/">Home</a></nav><main><h1>Tea<a class="headerlink" href="#tea">¶</a></h1>
<p>Green <em>tea</em> is <a href="other.html">good</a>, see <a href="https://x.org/">x</a>.</p>
<h2>Code</h2><div class="highlight-python"><pre>a = 1

# b</pre></div><ul><li>one</li><li>two</li></ul></main><script>track()</script></body></html>"""
    assert of_text(tmp_path, "a.html", page) == [
        "Tea\n\nGreen *tea* is good, see [x](https://x.org/).",
        "Tea > Code\n\n```python\na = 1\n\n# b\n```\n\n- one\n- two",
    ]


def test_a_page_inside_a_form_has_its_text_and_that_of_its_controls(tmp_path: Path) -> None:
    page = """<body><form><p>Green tea is good.</p><label>Kind <input value="x"></label>
<select><option>black</option></select><textarea>Your note</textarea></form></body>"""
    assert of_text(tmp_path, "a.html", page) == ["Green tea is good.\n\nKind x black\n\nYour note"]


def test_paragraphs_of_plain_text_keep_what_is_indented_below_them(tmp_path: Path) -> None:
    parts = [f"brew(cup)\n\n    {TEXT * 2}\n\n    Hot.", f"{TEXT * 3}\n\nshort"]
    assert of_text(tmp_path, "a.txt", "\n\n".join(parts)) == parts


@pytest.mark.parametrize("separator", [",", ";", "\t"])
def test_rows_of_a_table_are_memories(tmp_path: Path, separator: str) -> None:
    rows = [["Date", "Author", "Text"], ["2024-01-05T10:00:00Z", "ann", '"two\nlines, ""q"""']]
    (tmp_path / "a.csv").write_text("\n".join(separator.join(row) for row in rows))
    (tmp_path / "b.tsv").write_text("City\tRiver\nOslo\tAkerselva\n\t\nBergen\n")
    found = [each for each in read_items(tmp_path, {}) if isinstance(each, ImportItem)]
    assert [(each.place, each.body["content"]) for each in found] == [
        ("a.csv:2", 'two\nlines, "q"'),
        ("b.tsv:2", "City: Oslo\nRiver: Akerselva"),
        ("b.tsv:4", "City: Bergen"),
    ]
    assert found[0].body["who"] == "ann"
    assert found[0].body["created_at"] == "2024-01-05T10:00:00.000+00:00"
