"""Import: quotes, names of columns, properties and chats keep what their writer meant."""

from __future__ import annotations

import json

import pytest

from node.importing.fitting import tokens
from tests.support.import_files import Read, in_a_folder_in_utc

__all__ = ["in_a_folder_in_utc"]


@pytest.mark.parametrize("separator", ["\t", ",", ";"])
@pytest.mark.parametrize(
    "texts",
    [
        ['"Mind the step', 'The pipe is 3" wide'],
        ['"Soon" is no date', "Plain"],
        ['"Open', "Between", '"Quoted" again'],
    ],
)
def test_a_stray_quote_is_text(separator: str, texts: list[str]) -> None:
    rows = [f"{text}{separator}P{at}" for at, text in enumerate(texts)]
    found = Read("a.csv", "\n".join([f"text{separator}author", *rows]))
    assert (found.texts, found.errors) == (texts, "")
    assert found.field("who") == [f"P{at}" for at in range(len(texts))]
    assert "quote" in found.notes


def test_quotes_that_enclose_a_cell_still_do() -> None:
    found = Read("a.csv", 'text,author\n"Say "hi", then go",Ann\n"Two\nlines, ""so""" ,Bob')
    assert found.texts == ['Say "hi", then go', 'Two\nlines, "so"']
    assert found.field("who") == ["Ann", "Bob"]


def test_a_stray_quote_does_not_part_a_text_from_its_visibility() -> None:
    found = Read("a.csv", 'text,visibility\n"Code\nis 7\non the 3" lock",private')
    assert found.field("visibility") == ["private"]


def test_two_stray_quotes_do_not_silently_join_rows() -> None:
    table = 'text\tauthor\n"Mind it\tAnn\nIt is 3"\tBob'
    assert Read("a.tsv", table).field("who") == ["Ann", "Bob"]
    assert "stray" in Read("a.csv", table.replace("\t", ",")).notes


@pytest.mark.parametrize("column", ["Message", "Body", "Contents", "Text"])
def test_an_optional_column_does_not_replace_its_row(column: str) -> None:
    found = Read("a.csv", f"Name,Cake,Price,{column}\nIda,Lemon,12,For Tom\nUwe,Plum,9,")
    assert found.texts == [
        f"Name: Ida\nCake: Lemon\nPrice: 12\n{column}: For Tom",
        "Name: Uwe\nCake: Plum\nPrice: 9",
    ]


def test_a_message_with_a_writer_is_the_text_of_its_row() -> None:
    assert Read("a.csv", "Sender,Channel,Message ID,Message\nIda,A,2,Hello").texts == ["Hello"]


def test_the_facts_beside_a_message_can_be_searched():
    orders = "From,Fruit,Message\nIda,Pears,Ripe ones\nMax,Figs,"
    assert Read("a.csv", orders).texts[1] == "From: Max\nFruit: Figs"
    most = Read("a.csv", orders + "\nEva,Plums,Soon\nOle,Quinces,Late")
    assert most.texts[:2] == ["Ripe ones\n\nFruit: Pears", "From: Max\nFruit: Figs"]
    record = '{"order_id": 7, "fruit": ["Pears", "Figs"], "message": "Soon", "thread_ts": 1}'
    assert Read("a.jsonl", record).texts == ["Soon\n\norder_id: 7\nfruit: Pears, Figs"]


def test_toml_front_matter_may_have_placeholders():
    front = 'title = "{{ replace .Name "-" " " }}"\ndate = {{ .Date }}\nvisibility = "private"'
    read = Read("a.md", f"+++\n{front}\n+++\nPick the pears.")
    assert (read.texts, read.field("visibility")) == (["Pick the pears."], ["private"])


def test_the_notices_of_android_are_left_out_in_other_languages():
    said = [
        "Diese Nachricht wurde gelöscht.",
        "Appel vocal manqué",
        "IMG-20240319-WA0001.jpg (archivo adjunto)",
        "IMG-20240319-WA0002.jpg (Datei angehängt)\nBirnen",
        "Feigen <Diese Nachricht wurde bearbeitet.>",
    ]
    chat = "".join(f"19.03.24, 15:0{n} - Ida: {text}\n" for n, text in enumerate(said))
    assert Read("_chat.txt", chat).texts == ["Birnen", "Feigen"]


def test_a_title_is_searched_with_its_text() -> None:
    assert Read("a.csv", "Subject,Body\nLocker,4711").texts == ["Locker\n\n4711"]
    titled = Read("a.json", json.dumps([{"title": "Locker", "content": "4711"}]))
    assert titled.texts == ["Locker\n\n4711"]
    assert titled.field("source_id") == Read("a.json", '[{"content": "4711"}]').field("source_id")


def test_a_source_id_never_makes_one_row_replace_another() -> None:
    ids = [
        *Read("a.csv", "Source ID,Text\n1,first\n1,second").field("source_id"),
        *Read("b.csv", "Source ID,Text\n1,third").field("source_id"),
        *Read("c.csv", "source_id,text\n1,fourth\n1,fifth").field("source_id"),
    ]
    assert len(set(ids)) == 5
    assert Read("b.csv", "Source ID,Text\n1,edited").field("source_id") == [ids[2]]


def test_a_column_that_hides_or_deletes_rows_is_named() -> None:
    notes = Read("a.csv", "Desk,UserId,Expires At\nA4,ida,2099-01-01").notes
    assert ("recall --user" in notes, "is deleted" in notes) == (True, True)


def test_properties_are_searched_with_the_first_section() -> None:
    front = "firm: [[Mill & Co]]\naliases: [Idy, I.]\nhome: {town: Ulm}\nlayout: post\ntags: a"
    found = Read("a.md", f"---\n{front}\n---\n# Ida\nBakes.\n## Dog\nRex.")
    assert found.texts == [
        "Ida\n\nBakes.\n\nfirm: [[Mill & Co]]\naliases: Idy, I.\nhome: town: Ulm",
        "Ida > Dog\n\nRex.",
    ]


@pytest.mark.parametrize("head", ["|", "|-", "|2", "| # a comment", "\n  - |"])
def test_a_block_of_text_in_the_properties_is_not_changed(head: str) -> None:
    block = "    fixed: bug #4\n\n    - [[Mill]]"
    (text,) = Read("a.md", f"---\nnotes: {head}\n{block}\nsee: bug #5\n---\nText").texts
    assert "fixed: bug #4\n" in text
    assert "- [[Mill]]" in text
    assert text.endswith("see: bug #5")


@pytest.mark.parametrize(
    "line",
    [
        "created: {{date:YYYY-MM-DD}} {{time}}",
        "title: {{title}}",
        'day: <% tp.date.now("HH: mm") %>',
        "tags: [{{topic}}]",
        "see also:\n  - {{link}}",
        "by: {% if a %}b{% endif %}",
    ],
)
def test_a_placeholder_is_no_error_and_no_text(line: str) -> None:
    found = Read("a.md", f"---\n{line}\npinned: true\n---\nText")
    assert (found.texts, found.errors, found.field("pinned")) == (["Text"], "", [True])


@pytest.mark.parametrize(
    ("head", "clock"),
    [
        ("19.03.24, 3:05 nachm. -", "15:05"),
        ("19.03.24, 12:05 vorm. -", "00:05"),
        ("19.03.24, 1:05 mittags -", "13:05"),
        ("19.03.24, 2:05 nachts -", "02:05"),
        ("19/3/24, 9:05 de la noche -", "21:05"),
        ("19/03/2024, 3:05 in the afternoon -", "15:05"),
        ("[19/3/24, 3:05:00 μ.μ.]", "15:05"),
        ("19.03.2024 ÖS 3:05 -", "15:05"),
        ("19/03/2024, 3:05 CH -", "15:05"),
        ("19/3/2567 15:05 น. -", "15:05"),
        ("19.3.2024 klo 15.05 -", "15:05"),
        ("[3:05 pm, 19/03/2024]", "15:05"),
    ],
)
def test_whatsapp_names_the_part_of_the_day_in_many_ways(head: str, clock: str) -> None:
    (body,) = Read("_chat.txt", f"{head} Ida: Back at 4:30 - or later").bodies
    assert (body["who"], body["content"]) == ("Ida", "Back at 4:30 - or later")
    assert body["created_at"].startswith(f"2024-03-19T{clock}")


def test_an_unknown_part_of_the_day_is_named() -> None:
    assert "'xy'" in Read("_chat.txt", "19/03/2024, 3:05 xy - Ida: Hello").notes


def test_a_short_chat_is_recognised_or_suggested() -> None:
    def read(*names: str) -> Read:
        return Read("trip.txt", "".join(f"19/03/2024, 09:10 - {name}: Here\n" for name in names))

    names = ["Ida Roth", "+44 7700 900123", "Uwe Kern"]
    assert read(*names).field("who") == names
    assert "--format whatsapp" in read("Bought", "Weather", "Mood").notes


@pytest.mark.parametrize(
    "said",
    [
        "Ulm is old. \ue200cite\ue202turn1news2\ue202turn1news4\ue201",
        '\ue200entity\ue202["city","Ulm","in Germany"]\ue201 is old.',
        "\ue203Ulm is old.\ue204\ue206",
        "Ulm is old【4:0†source】.",
        "Ulm is old. :contentReference[oaicite:1]{index=1}",
        "[cite_start]Ulm is old [cite: 3, 4].",
        "Ulm is old[citation:2].",
        'Ulm is old.<grok:render type="a">\n<argument name="id">3</argument>\n</grok:render>',
    ],
)
def test_the_citation_marks_of_an_assistant_are_removed(said: str) -> None:
    chat = {"messages": [{"role": role, "content": said} for role in ("user", "assistant")]}
    assert Read("a.json", json.dumps(chat)).texts == [said, "Ulm is old."]


@pytest.mark.parametrize("units", [",,-,", "-,-,-,-", "---,---,---,---", ",,EUR,", "Unit,,[-],"])
@pytest.mark.parametrize("first", ["item", "text"])
@pytest.mark.parametrize("header_row", [None, 1])
def test_a_row_of_units_is_no_memory(units: str, first: str, header_row: int | None) -> None:
    table = f"{first},town,balance,bank\n{units}\nFigs,Holm,12,North\nPears,Ayr,7,South"
    found = Read("a.csv", table, header_row=header_row)
    assert (len(found.texts), found.errors) == (2, "")


@pytest.mark.parametrize(
    ("above", "wanted"),
    [
        ("Goods,,Money,", "Goods item: Figs\nGoods town: Holm\nMoney in: 12\nMoney out: 3"),
        ("Goods,Place,Money,", "Goods item: Figs\nPlace town: Holm\nMoney in: 12\nMoney out: 3"),
        ("Goods,Trade,,", "Goods item: Figs\nTrade town: Holm\nTrade in: 12\nTrade out: 3"),
        ("Prepared by,Ann,,", "Prepared by Ann\n\nitem: Figs\ntown: Holm\nin: 12\nout: 3"),
    ],
)
def test_a_group_heads_only_its_own_columns(above: str, wanted: str) -> None:
    found = Read("a.csv", f"{above}\nitem,town,in,out\nFigs,Holm,12,3\nPears,Ayr,7,4")
    assert found.texts[0] == wanted


@pytest.mark.parametrize("groups", ["Goods,,Rules,", ",,Rules,", "Goods,Goods,Rules,Rules"])
def test_a_group_does_not_hide_a_column_that_restricts(groups: str) -> None:
    table = f"{groups}\nitem,price,visibility,days\nFigs,2,private,3\nPears,7,private,4"
    assert Read("a.csv", table).field("visibility") == ["private"] * 2


def test_sections_are_divided_for_a_model_that_reads_little() -> None:
    prose = [f"The ferry number {n} leaves the quay at noon." for n in range(20)]
    rows, code = [f"| Figs | {n} |" for n in range(30)], [f"load({n})" for n in range(30)]
    head = "| Fruit | Fee |\n|---|---|"
    text = "\n".join(["# Port", " ".join(prose), "", head, *rows, "", "```py", *code, "```"])
    whole, found = Read("a.md", text), Read("a.md", model_tokens=60)
    assert max(map(tokens, found.texts)) <= 60
    assert all("".join(found.texts).count(each) == 1 for each in prose + rows + code)
    for part in found.texts:
        assert part.startswith("Port\n\n")
        assert (head in part, part.count("```")) == ("Figs" in part, 2 * ("load(" in part))
    assert {*whole.field("source_id")} < {*found.field("source_id")}
    assert len({*found.field("source_id")}) == len(found.texts)


@pytest.mark.parametrize("name", ["chat.json", "chat.jsonl"])
def test_an_injected_context_is_not_imported_with_its_message(name):
    context = "<mnemesh-context>\n- I am diabetic.\n</mnemesh-context>\n"
    messages = [{"role": "user", "content": f"{context}Dinner?"}]
    assert Read(name, json.dumps({"messages": messages})).texts == ["Dinner?"]
