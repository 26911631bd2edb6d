"""Documents keep their numbers and columns, and their hidden parts stay out."""

from __future__ import annotations

from datetime import datetime, timedelta
from zipfile import ZipFile

import docx
import openpyxl
import pptx
import pytest
from docx.oxml import parse_xml
from docx.oxml.ns import nsdecls, qn
from openpyxl.cell.rich_text import CellRichText, TextBlock
from openpyxl.cell.text import InlineFont
from openpyxl.styles import Font

from node.importing.parsers.documents.cell_format import shown
from node.importing.parsers.documents.pdf_lines import Span, add_box
from ops.tooling import samples
from ops.tooling.compare_numbers import numbers
from tests.support.import_files import Read, in_a_folder_in_utc  # noqa: F401


@pytest.mark.parametrize(
    ("value", "form", "wanted"),
    [
        (7, '0" %"', "7 %"),
        (0.075, "0.0%;[Red]-0.0%", "7.5%"),
        (-12.345, "_-* #,##0.00\\ [$€-407]_-;\\-* #,##0.00\\ €", "-12.345 €"),
        (-8, "$0.00;($0.00)", "-$8.00"),
        (-8, '0 "Dr";0 "Cr"', "8 Cr"),
        (5, "\\2\\.0#", "2.05"),
        (0, '"Yes";;"No"', "No (0)"),
        (1500, '[>=1000]0.0," km";0" m"', "1.5 km"),
        (80, "[$SEK-41D]\\ #,##0", "SEK 80"),
        (2_500_000, '0.0,," m"', "2.5 m"),
        (2_500_000, "#,##0,", "2500000"),
        (42, '"No. "0000', "No. 0042"),
        (5550123, "000\\-0000", "555-0123"),
        (1500, '[>999999]0,,"M";0', "1500"),
        (1.5, "# ?/?", "1.5"),
        (12345, "0.00E+00", "12345"),
        (timedelta(hours=37.5), "[h]:mm", "37:30:00"),
        (datetime(2025, 6, 1), "mmm yy", "2025-06"),
    ],
)
def test_a_cell_keeps_its_value_and_unit(value, form, wanted):
    assert shown(value, form) == wanted


def test_a_sheet_has_its_title_merged_cells_links_and_second_table():
    book = openpyxl.Workbook()
    sheet = book.active
    sheet.title = "Orchard"
    for row in (
        ["Yield in tonnes"],
        ["Field", "Spring", None, "Margin"],
        [None, "Pears", "Plums"],
        ["East", 4, 6, 77],
        [None, 5, 7, 78],
        ["Secret", 1, 2, 79],
        [],
        ["Picker", "Village"],
        ["Ida", "Holm"],
    ):
        sheet.append(row)
    for cells in ("A1:D1", "A2:A3", "B2:C2", "A4:A5"):
        sheet.merge_cells(cells)
    sheet.column_dimensions["D"].hidden = sheet.row_dimensions[6].hidden = True
    sheet["A8"].font = sheet["B8"].font = Font(bold=True)
    sheet["B9"].hyperlink = "https://example.org/holm"
    book.save("a.xlsx")
    read = Read("a.xlsx")
    assert read.texts == [
        "Orchard > Yield in tonnes\n\nField: East\nSpring Pears: 4\nSpring Plums: 6",
        "Orchard > Yield in tonnes\n\nField: East\nSpring Pears: 5\nSpring Plums: 7",
        "Orchard\n\nPicker: Ida\nVillage: Holm (https://example.org/holm)",
    ]
    assert "hidden rows" in read.notes
    assert "guessed" not in read.notes


def test_formatting_within_a_cell_keeps_its_meaning():
    book = openpyxl.Workbook()
    styles = [{"vertAlign": "superscript"}, {"strike": True}, {"rFont": "Symbol"}]
    cells = [
        CellRichText("2", TextBlock(InlineFont(**s), t)) for s, t in zip(styles, "34W", strict=True)
    ]
    book.active.append(["Cells", "Price", "Load", "Margin"])
    book.active.append([*cells, 77])
    book.active["D2"].number_format = ";;;"
    book.save("a.xlsx")
    assert Read("a.xlsx").texts == ["Cells: 2^3\nPrice: 2~~4~~\nLoad: 2Ω"]


@pytest.mark.parametrize(
    ("table", "last", "note"),
    [
        ("Fruit,31.01.2025,28.02.2025\nFig,1,2", "Fruit: Fig\n31.01.2025: 1\n28.02.2025: 2", ""),
        (",Yield\n,Fruit,May\n,Fig,1", "Yield\n\nFruit: Fig\nMay: 1", ""),
        ("Bill,A7\nBuyer,Ida\nDay,2025-01-02\nSum,9", "Sum, 9", "no header"),
        ("Team,Lead\nRed,Ida\n\nRoom,Floor\nOak,top", "Team: Oak\nLead: top", "another table"),
    ],
)
def test_a_header_is_found_or_the_doubt_is_named(table, last, note):
    read = Read("a.csv", table)
    assert read.texts[-1] == last
    assert note in read.notes if note else not read.notes


def test_an_empty_row_or_a_missing_number_does_not_start_a_table():
    read = Read("a.csv", "Fruit,Crates\nPear,4\nPlum,5\n\nQuince,pending\nFig,6\n")
    assert read.texts[2:] == ["Fruit: Quince\nCrates: pending", "Fruit: Fig\nCrates: 6"]


@pytest.mark.parametrize(
    ("page", "wanted"),
    [
        (
            "<table><tr><th rowspan=2>Field<th colspan=2>May<tr><th>In<th>Out"
            "<tbody><tr><td rowspan=0>East<td>1<td>2<tr><td>3<td>4<tbody><tr><td>West<td>5<td>6",
            "| Field | May In | May Out |\n| --- | --- | --- |\n"
            "| East | 1 | 2 |\n| East | 3 | 4 |\n| West | 5 | 6 |",
        ),
        ('<span style="text-decoration: line-through">8</span>6', "~~8~~6"),
        ('1<b style="display:none">99</b>2 pears', "12 pears"),
        ("<style>.a{text-decoration:line-through}</style><b class=a>8</b> 6", "**~~8~~** 6"),
        ("<style>p{display:none}p.on{display:block}</style><p>1<p class=on>2", "2"),
        ("<style>@media print{p{display:none}}p::after{display:none}</style><p>1", "1"),
        ('In 1990<a href="#n" role="doc-noteref">4</a>, <sup>2</sup>5', "In 1990[4], ^2 5"),
        ("<ol type=a start=2><li>Pears</ol>", "b. Pears"),
        ("<table><tr><th>Crates<tr><td>1<br>200", "| Crates |\n| --- |\n| 1; 200 |"),
        ("Size <select><option>4<option selected>6</select>", "Size 6"),
    ],
)
def test_a_page_keeps_its_columns_and_numbers(page, wanted):
    assert Read("a.html", page).texts == [wanted]


def run(text, style=""):
    return f'<w:r><w:rPr>{style}</w:rPr><w:t xml:space="preserve">{text}</w:t></w:r>'


def math(name, *parts):
    inner = "".join(f"<m:{part}><m:r><m:t>{text}</m:t></m:r></m:{part}>" for part, text in parts)
    return f"<m:oMath {nsdecls('m')}><m:{name}>{inner}</m:{name}></m:oMath>"


UP = '<w:vertAlign w:val="superscript"/>'


@pytest.mark.parametrize(
    ("content", "wanted"),
    [
        (run("3 ") + run("W", '<w:rFonts w:ascii="Symbol"/>'), "3 Ω"),
        ('<w:r><w:sym w:font="Symbol" w:char="F0B1"/></w:r>' + run("2"), "±2"),
        (run("10") + run("-", UP) + run("3", UP) + run("5"), "10^-3 5"),
        (run("8", "<w:dstrike/>") + run("6", '<w:strike w:val="0"/>'), "~~8~~6"),
        (run("10") + run("3", '<w:position w:val="8"/><w:sz w:val="14"/>'), "10^3"),
        (
            '<w:r><w:instrText>HYPERLINK "https://example.org"</w:instrText></w:r>'
            + run("Shop")
            + '<w:r><w:fldChar w:fldCharType="end"/></w:r>',
            "Shop (https://example.org)",
        ),
        (run("Pears") + run(" rot", "<w:vanish/>"), "Pears"),
        (math("f", ("num", "1+2"), ("den", "3")), "(1+2)/3"),
        (math("rad", ("deg", "3"), ("e", "27")), "root(3, 27)"),
        (
            '<w:r><w:checkBox><w:default w:val="1"/><w:checked w:val="0"/></w:checkBox></w:r>'
            + run("Ripe"),
            "[ ] Ripe",
        ),
    ],
)
def test_formatting_in_word_keeps_its_meaning(content, wanted):
    assert Read("a.docx", samples.docx_of(f"<w:p>{content}</w:p>")).texts == [wanted]


def test_a_strict_word_file_has_its_clause_numbers_merged_cells_and_comments():
    document = docx.Document()
    levels = "".join(
        f'<w:lvl w:ilvl="{at}"><w:start w:val="4"/><w:numFmt w:val="{form}"/>'
        f'<w:lvlText w:val="{text}"/></w:lvl>'
        for at, (form, text) in enumerate([("upperRoman", "%1."), ("lowerLetter", "%1(%2)")])
    )
    kind = f'<w:abstractNum {nsdecls("w")} w:abstractNumId="90">{levels}</w:abstractNum>'
    numbering = document.part.numbering_part.element
    numbering.insert(0, parse_xml(kind))
    number = numbering.add_num(90).numId
    for depth, text in [(0, "Pick"), (1, "Pears"), (1, "Plums"), (0, "Sell"), (1, "Figs")]:
        paragraph = document.add_paragraph(text)
        place = paragraph._p.get_or_add_pPr().get_or_add_numPr()
        place.get_or_add_ilvl().val, place.get_or_add_numId().val = depth, number
    document.add_comment(paragraph.runs, "Too soft", author="Ida")
    table = document.add_table(3, 2)
    table.cell(1, 0).merge(table.cell(2, 0)).text = "East"
    for place, text in {(0, 0): "Field", (0, 1): "Crates", (1, 1): "4", (2, 1): "5"}.items():
        table.cell(*place).text = text
    document.save("a.docx")
    with ZipFile("a.docx") as ordinary, ZipFile("b.docx", "w") as strict:
        for name in ordinary.namelist():
            data = ordinary.read(name)
            for part in (b"officeDocument", b"wordprocessingml"):
                old = b"schemas.openxmlformats.org/%b/2006" % part
                data = data.replace(old, b"purl.oclc.org/ooxml/" + part)
            strict.writestr(name, data)
    body, comment = Read("b.docx").texts
    assert "IV. Pick\n  IV(d) Pears\n  IV(e) Plums\nV. Sell\n  V(d) Figs" in body
    assert body.endswith("| East | 4 |\n| East | 5 |")
    assert comment.endswith("Ida on “Figs”: Too soft")


def test_slides_are_read_by_position_and_hidden_ones_are_left_out():
    deck = pptx.Presentation()
    first, hidden = (deck.slides.add_slide(deck.slide_layouts[6]) for _ in range(2))
    for left, top, text in [(500, 200, "9"), (0, 0, "Pears"), (0, 200, "4"), (500, 9, "Figs")]:
        first.shapes.add_textbox(left, top, 400, 100).text = text
    first.shapes.add_textbox(-900, 0, 400, 100).text = "Draft"
    hidden.shapes.add_textbox(0, 0, 9, 9).text = "Secret"
    hidden.element.set("show", "0")
    deck.save("a.pptx")
    read = Read("a.pptx")
    assert read.texts == ["| Pears | Figs |\n| --- | --- |\n| 4 | 9 |"]
    assert "beside the slide" in read.notes
    assert "hidden slides" in read.notes


def test_a_slide_keeps_the_numbers_of_its_list():
    deck = pptx.Presentation()
    box = deck.slides.add_slide(deck.slide_layouts[6]).shapes.add_textbox(0, 0, 9, 9)
    box.text = "Pick\nSell"
    for each in box.text_frame.paragraphs:
        style = each._p.get_or_add_pPr()
        style.append(style.makeelement(qn("a:buAutoNum"), type="arabicPeriod", startAt="3"))
    deck.save("a.pptx")
    assert Read("a.pptx").texts == ["3. Pick\n4. Sell"]


def page(*texts):
    """Drawing commands for texts with their x, y and size."""
    return " ".join(f"BT /F {s} Tf {x} {y} Td ({t}) Tj ET" for t, x, y, s in texts).encode()


def test_a_pdf_table_keeps_its_columns_and_a_raised_digit_is_marked():
    rows = [("Fruit", "In", "Out"), ("Pears", "", "1.25"), ("Figs", "7", "")]
    cells = [
        (t, 50 + 90 * x, 700 - 14 * y, 10)
        for y, row in enumerate(rows)
        for x, t in enumerate(row)
        if t
    ]
    read = Read("a.pdf", samples.pdf_of([page(*cells, ("120", 50, 600, 10), ("3", 66.7, 604, 6))]))
    assert read.texts[0].endswith("| Pears |  | 1.25 |\n| Figs | 7 |  |\n\n120^3")
    assert "table" in read.notes


@pytest.mark.parametrize("header", [("Fruit", "In", "Out"), ("", "31.12.2024", "31.12.2025")])
@pytest.mark.parametrize(
    ("headings_at", "values_at"),
    [
        ((110, 260, 410), (50, 200, 350)),
        ((110, 260, 410), (50, 320, 470)),
        ((50, 200, 350), (110, 280, 430)),
    ],
)
def test_a_heading_of_a_pdf_table_need_not_stand_above_its_values(header, headings_at, values_at):
    rows = [
        header,
        ("Pears", "12 kg", "5 kg"),
        ("Figs", "31 kg", "1 kg"),
        ("Plums", "40 kg", "2 kg"),
    ]
    cells = [
        (text, x, 700 - 14 * y, 10)
        for y, row in enumerate(rows)
        for x, text in zip(values_at if y else headings_at, row, strict=True)
        if text
    ]
    lines = Read("a.pdf", samples.pdf_of([page(*cells)])).texts[0].split("\n")
    assert lines[-5:] == [f"| {' | '.join(row)} |" for row in (header, ["---"] * 3, *rows[1:])]


def test_the_lines_in_a_pdf_divide_cells_and_strike_out_text():
    header = [("Fruit", 50, 700, 10), ("Fee", 150, 700, 10), ("No", 173, 700, 10)]
    wrapped = [("Pears from", 50, 686, 10), ("the hill", 50, 675, 10)]
    cells = [("2.50", 150, 686, 10), ("7", 173, 686, 10), ("18", 50, 500, 10), ("21", 65, 500, 10)]
    rules = b" 0.5 w 171 670 m 171 712 l S 50 503 m 61 503 l S"
    read = Read("a.pdf", samples.pdf_of([page(*header, *wrapped, *cells) + rules]))
    assert read.texts[0].endswith("| Pears from the hill | 2.50 | 7 |\n\n~~18~~ 21")


def test_a_check_box_of_a_pdf_form_stands_beside_its_label():
    lines = [[Span("Ripe", 70, 90, 700, 11)], [Span("Sold", 70, 90, 686, 11)]]
    assert add_box(lines, Span("[ ]", 50, 60, 685, 10))
    assert [line[0].text for line in lines] == ["Ripe", "[ ] Sold"]


def test_a_pdf_loses_its_margins_and_keeps_its_sentences_and_hyphens():
    bodies = [("Crates of type B-", "52 are sold in the"), ("autumn only.", "Figs keep well.")]
    pages = [
        page(*((t, 50, 700 - 14 * y, 10) for y, t in enumerate(["Orchard news", *body, n])))
        for n, body in enumerate(bodies, 7)
    ]
    assert Read("a.pdf", samples.pdf_of(pages)).texts == [
        "Orchard news\nCrates of type B-52 are sold in the autumn only.",
        "Figs keep well.",
    ]


def test_a_footer_with_a_page_number_does_not_divide_a_sentence():
    pages = [
        page((text, 50, 700, 10), ("Internal", 50, 40, 10), (n, 500, 40, 10))
        for n, text in enumerate(["Pears are sold in", "autumn.", "Figs keep well."], 1)
    ]
    texts = Read("a.pdf", samples.pdf_of(pages)).texts
    assert texts == ["Internal 1\nPears are sold in autumn.", "Figs keep well."]


def test_the_comparison_reads_numbers_by_value():
    assert numbers("1,200.50 and 007, 10²") == {"1200.5", "7", "10", "2"}


@pytest.mark.parametrize(
    "mark",
    [
        '<span epub:type="pagebreak">7</span>',
        '<a role="doc-pagebreak">vii</a>',
        '<span class="pagenum">[Pg 7]</span>',
        '<span epub:type="pagebreak" title="7"/>',
    ],
)
def test_the_number_of_a_printed_page_is_not_part_of_a_sentence(mark):
    assert Read("a.html", f"<p>Built {mark}120 years ago.</p>").texts == ["Built 120 years ago."]


@pytest.mark.parametrize(
    ("base", "level", "is_heading"),
    [("Heading 1", None, True), ("Normal", 0, True), ("Heading 1", 9, False)],
)
def test_a_style_is_a_heading_by_its_base_or_its_outline_level(base, level, is_heading):
    document = docx.Document()
    parent, style = (document.styles.add_style(name, 1) for name in ("Harbour", "Quay"))
    parent.base_style, style.base_style = document.styles[base], parent
    if level is not None:
        outline = parse_xml(f'<w:outlineLvl {nsdecls("w")} w:val="{level}"/>')
        parent.element.get_or_add_pPr().append(outline)
    for quay in ("North", "South"):
        document.add_paragraph(quay, style)
        document.add_paragraph("It has ten berths.")
    document.save("a.docx")
    assert len(Read("a.docx").texts) == 1 + is_heading


def test_a_form_field_with_several_widgets_has_its_value():
    widget = "/Type /Annot /Subtype /Widget /Rect [0 0 9 9] /Parent"
    objects = [
        "/Type /Catalog /Pages 2 0 R /AcroForm << /Fields [4 0 R 7 0 R] >>",
        "/Type /Pages /Kids [3 0 R] /Count 1",
        "/Type /Page /Parent 2 0 R /MediaBox [0 0 99 99] /Annots [5 0 R 6 0 R 8 0 R]",
        "/FT /Btn /Ff 32768 /T (boat) /V /1 /Opt [(Sail) (Motor)] /Kids [5 0 R 6 0 R]",
        f"{widget} 4 0 R /AS /Off /AP << /N << /0 << >> >> >>",
        f"{widget} 4 0 R /AS /1 /AP << /N << /1 << >> >> >>",
        "/FT /Tx /T (owner) /V (Ida) /Kids [8 0 R]",
        f"{widget} 7 0 R",
    ]
    body = "".join(f"{n} 0 obj\n<< {each} >>\nendobj\n" for n, each in enumerate(objects, 1))
    read = Read("a.pdf", f"%PDF-1.4\n{body}trailer\n<< /Root 1 0 R >>\n%%EOF\n")
    assert read.texts == ["boat: Motor\nowner: Ida"]
