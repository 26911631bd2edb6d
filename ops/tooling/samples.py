"""Writes texts in every format that `mnemesh import` reads, for tests, fuzzing and benchmarks.

The texts must be plain ASCII sentences, so that no format needs escaping. Archives are not
compressed, which makes their size comparable and lets a fuzzer reach their contents.
"""

from __future__ import annotations

import io
import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from textwrap import wrap
from typing import Any, Final
from zipfile import ZipFile

Texts = Sequence[str]
TIME: Final = "2024-03-15T10:00:00Z"
_SECONDS: Final = 1_710_496_800  # TIME, since 1970
_PACKAGE: Final = "http://schemas.openxmlformats.org/package/2006"
_OFFICE: Final = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
_TYPE: Final = "application/vnd.openxmlformats-officedocument"


def _groups(texts: Texts, size: int) -> Iterator[Texts]:
    return (texts[start : start + size] for start in range(0, len(texts), size))


def _lines(values: Iterable[Any]) -> str:
    return "".join(f"{json.dumps(value)}\n" for value in values)


def _role(number: int) -> str:
    return ("user", "assistant")[number % 2]


def markdown(texts: Texts) -> str:
    forms = (
        "## Part {n}\n\n{}\n\n",
        "- {}\n\n",
        "> {}\n\n",
        "```\n{}\n```\n\n",
        "| a |\n|---|\n| {} |\n\n",
    )
    body = "".join(forms[n % len(forms)].format(text, n=n) for n, text in enumerate(texts))
    return f"---\ntitle: Sample\ntags: [a, b]\ndate: 15.03.2024\n---\n{body}"


def html(texts: Texts) -> str:
    forms = (
        "<h2>Part {n}</h2><p>{} <a href='{n}.html'>more</a>",
        "<ul><li><label><b>{}</b></label></ul>",
        "<table><tr><th>a<tr><td>{}</table>",
        "<pre>{}</pre>",
    )
    body = "".join(forms[n % len(forms)].format(text, n=n) for n, text in enumerate(texts))
    return f"<!doctype html><meta charset=utf-8><title>Sample</title>{body}"


def claude_code(texts: Texts) -> str:
    return _lines(
        {"type": _role(n), "uuid": f"u{n}", "sessionId": "s", "timestamp": TIME}
        | {"message": {"role": _role(n), "content": [{"type": "text", "text": text}]}}
        for n, text in enumerate(texts)
    )


def codex(texts: Texts) -> str:
    items = (
        {"type": "message", "role": _role(n), "content": [{"type": "input_text", "text": text}]}
        for n, text in enumerate(texts)
    )
    start = _lines([{"type": "session_meta", "payload": {"id": "s"}}])
    return start + _lines(
        {"timestamp": TIME, "type": "response_item", "payload": each} for each in items
    )


def chatgpt(texts: Texts) -> str:
    nodes = {
        str(n): {
            "parent": str(n - 1),
            "message": {"id": str(n), "author": {"role": _role(n)}, "content": {"parts": [text]}},
        }
        for n, text in enumerate(texts)
    }
    return json.dumps([{"id": "c", "title": "Sample", "mapping": nodes}])


def _messages(texts: Texts, role: str, text: str, **others: Any) -> list[dict[str, Any]]:
    """A chat whose messages have their speaker and their text in the fields of these names."""
    return [
        {"id": f"message-{n}", "uuid": f"u{n}", role: _role(n), text: each} | others
        for n, each in enumerate(texts)
    ]


def claude(texts: Texts) -> Any:
    """The last text is a page that Claude wrote."""
    page = {"id": "a", "type": "text/html", "title": "Page", "content": f"<p>{texts[-1]}"}
    call = {"type": "tool_use", "name": "artifacts", "input": page}
    said = _messages(texts[:-1], "sender", "text", created_at=TIME)
    return [{"uuid": "c", "chat_messages": [*said, {"sender": "assistant", "content": [call]}]}]


def claude_memory(texts: Texts) -> Any:
    files = [{"path": "/a.md", "content": f"---\nlayout: a\n---\n{texts[-1]}", "updated_at": TIME}]
    summary = "".join(f"**Part {n}**\n\n{text}\n\n" for n, text in enumerate(texts[:-1]))
    return [{"account_uuid": "a", "conversations_memory": summary, "memory_files": files}]


def gemini(texts: Texts) -> Any:
    return [
        {"header": "Gemini Apps", "title": f"Prompted {asked}", "time": TIME}
        | {"safeHtmlItem": [{"html": f"<p>{answer}</p>"} for answer in answers]}
        for asked, *answers in reversed([*_groups(texts, 2)])
    ]


def grok(texts: Texts) -> Any:
    said = _messages(texts, "sender", "message", create_time=TIME)
    responses = [{"response": each | {"_id": each["id"]}} for each in said]
    return {"conversations": [{"conversation": {"id": "c"}, "responses": responses}]}


def open_webui(texts: Texts) -> Any:
    said = _messages(texts, "role", "content", timestamp=_SECONDS)
    return [{"id": "c", "title": "Sample", "chat": {"messages": said}}]


def telegram(texts: Texts) -> Any:
    said = _messages(texts, "from", "text", type="message", date_unixtime=str(_SECONDS))
    return {"name": "Sample", "type": "personal_chat", "id": 1, "messages": said}


def slack(texts: Texts) -> Any:
    return [
        {"type": "message", "user": "U1", "ts": f"{_SECONDS + n}.000100", "text": text}
        for n, text in enumerate(texts)
    ]


def messenger(texts: Texts) -> Any:
    said = _messages(texts, "sender_name", "content", timestamp_ms=_SECONDS * 1_000)
    return {"participants": [], "thread_path": "inbox/ann", "messages": said[::-1]}


def letta(texts: Texts) -> Any:
    """A block, a passage, and a chat."""
    agent = {
        "name": "sample",
        "block_ids": ["block-0"],
        "archival_memory": [{"text": text, "created_at": TIME} for text in texts[1:2]],
        "messages": _messages(texts[2:], "role", "content", created_at=TIME),
    }
    return {"agents": [agent], "blocks": [{"id": "block-0", "label": "human", "value": texts[0]}]}


def zep(texts: Texts) -> Any:
    """A fact, an entity, and a thread."""
    said = [{"uuid": f"u{n}", "role": _role(n), "content": x} for n, x in enumerate(texts[2:])]
    return {
        "user_id": "ann",
        "edges": [{"uuid": "e", "fact": texts[0], "valid_at": TIME}],
        "nodes": [{"uuid": "n", "name": "Gate", "summary": text} for text in texts[1:2]],
        "threads": {"t": {"messages": said}},
    }


def _json(write: Callable[[Texts], Any]) -> Callable[[Texts], str]:
    return lambda texts: json.dumps(write(texts))


def archive(members: Mapping[str, str]) -> bytes:
    data = io.BytesIO()
    with ZipFile(data, "w") as file:
        for name, text in members.items():
            file.writestr(name, text)
    return data.getvalue()


def _relations(kind: str, target: str) -> str:
    one = f'<Relationship Id="r1" Type="{_OFFICE}/{kind}" Target="{target}"/>'
    return f'<Relationships xmlns="{_PACKAGE}/relationships">{one}</Relationships>'


def _office(main: str, kind: str, members: Mapping[str, str]) -> bytes:
    part = f'<Override PartName="/{main}" ContentType="{_TYPE}.{kind}.main+xml"/>'
    types = f'<Types xmlns="{_PACKAGE}/content-types">{part}</Types>'
    return archive(
        {"[Content_Types].xml": types, "_rels/.rels": _relations("officeDocument", main), **members}
    )


def docx_of(body: str) -> bytes:
    """A Word file with this XML as its body."""
    space = "http://schemas.openxmlformats.org/wordprocessingml/2006/main"
    text = f'<w:document xmlns:w="{space}"><w:body>{body}</w:body></w:document>'
    return _office("word/document.xml", "wordprocessingml.document", {"word/document.xml": text})


def docx(texts: Texts) -> bytes:
    return docx_of("".join(f"<w:p><w:r><w:t>{text}</w:t></w:r></w:p>" for text in texts))


def xlsx(texts: Texts) -> bytes:
    space = 'xmlns="http://schemas.openxmlformats.org/spreadsheetml/2006/main"'
    rows = "".join(
        f'<row><c t="inlineStr"><is><t>{text}</t></is></c></row>' for text in ("text", *texts)
    )
    sheets = '<sheets><sheet name="Notes" sheetId="1" r:id="r1"/></sheets>'
    members = {
        "xl/workbook.xml": f'<workbook {space} xmlns:r="{_OFFICE}">{sheets}</workbook>',
        "xl/_rels/workbook.xml.rels": _relations("worksheet", "worksheets/sheet1.xml"),
        "xl/worksheets/sheet1.xml": f"<worksheet {space}><sheetData>{rows}</sheetData></worksheet>",
    }
    return _office("xl/workbook.xml", "spreadsheetml.sheet", members)


def pptx(texts: Texts) -> bytes:
    from pptx import Presentation

    slides = Presentation()
    for number, group in enumerate(_groups(texts, 50), 1):
        title, body = slides.slides.add_slide(slides.slide_layouts[1]).placeholders
        title.text, body.text = f"Part {number}", "\n".join(group)
    data = io.BytesIO()
    slides.save(data)
    with ZipFile(data) as file:
        parts = {name: file.read(name) for name in file.namelist()}
    return archive({name: part.decode("utf-8", "ignore") for name, part in parts.items()})


def epub(texts: Texts) -> bytes:
    page = "<html><head><title/></head><body><p>{}</p></body></html>"
    chapters = {
        f"book/{n}.xhtml": page.format("</p><p>".join(group))
        for n, group in enumerate(_groups(texts, 50))
    }
    items = "".join(f'<item id="c{n}" href="{n}.xhtml"/>' for n in range(len(chapters)))
    spine = "".join(f'<itemref idref="c{n}"/>' for n in range(len(chapters)))
    package = "<metadata><title>Sample</title></metadata>"
    package += f"<manifest>{items}</manifest><spine>{spine}</spine>"
    return archive(
        {
            "META-INF/container.xml": '<container><rootfile full-path="book/a.opf"/></container>',
            "book/a.opf": f'<package xmlns="http://www.idpf.org/2007/opf">{package}</package>',
            **chapters,
        }
    )


def pdf_of(pages: Sequence[bytes], filters: str = "") -> bytes:
    """A PDF file with these drawing commands on its pages."""
    kids = " ".join(f"{4 + 2 * n} 0 R" for n in range(len(pages)))
    objects = [
        b"<< /Type /Catalog /Pages 2 0 R >>",
        f"<< /Type /Pages /Kids [{kids}] /Count {len(pages)} /MediaBox [0 0 612 792] >>".encode(),
        b"<< /Type /Font /Subtype /Type1 /BaseFont /Helvetica >>",
    ]
    for commands in pages:
        uses = f"/Contents {len(objects) + 2} 0 R /Resources << /Font << /F 3 0 R >> >>"
        objects.append(f"<< /Type /Page /Parent 2 0 R {uses} >>".encode())
        about = f"<< /Length {len(commands)} {filters} >>".encode()
        objects.append(b"%b\nstream\n%b\nendstream" % (about, commands))
    data, index = bytearray(b"%PDF-1.4\n"), [b"0000000000 65535 f \n"]
    for number, each in enumerate(objects, 1):
        index.append(b"%010d 00000 n \n" % len(data))
        data += b"%d 0 obj\n%b\nendobj\n" % (number, each)
    trailer = b"trailer\n<< /Size %d /Root 1 0 R >>\nstartxref\n%d\n" % (len(index), len(data))
    return b"%bxref\n0 %d\n%b%b%%%%EOF\n" % (bytes(data), len(index), b"".join(index), trailer)


def pdf(texts: Texts) -> bytes:
    lines = [f"({line}) '" for text in texts for line in wrap(text, 90)]
    return pdf_of(
        [f"BT /F 10 Tf 12 TL 40 760 Td {' '.join(page)} ET".encode() for page in _groups(lines, 55)]
    )


def _each(form: str, start: str = "") -> Callable[[Texts], str]:
    return lambda texts: start + "".join(form.format(text, n=n) for n, text in enumerate(texts))


WRITERS: Final[Mapping[str, Callable[[Texts], str | bytes]]] = {
    "notes.md": markdown,
    "notes.txt": _each("{}\n\n"),
    "notes.rst": _each("Part {n}\n==============\n\n{}\n\n"),
    "page.html": html,
    "cells.ipynb": lambda texts: json.dumps(
        {"cells": [{"cell_type": "markdown", "source": [text]} for text in texts]}
    ),
    "rows.csv": _each('{n},"{}",ann,15/03/2024,private\n', "id,text,author,date,visibility\n"),
    "rows.tsv": _each("{n}\t{}\n", "Number\tRemark\n"),
    "lines.jsonl": lambda texts: _lines({"content": text, "created_at": TIME} for text in texts),
    "talk.chat": _each(f"[{TIME}] ann: {{}}\n"),
    "_chat.txt": _each("15/03/2024, 10:00 - Ann: {}\n"),
    "conversations.json": chatgpt,
    "claude.json": _json(claude),
    "memories.json": _json(claude_memory),
    "MyActivity.json": _json(gemini),
    "prod-grok-backend.json": _json(grok),
    "open-webui.json": _json(open_webui),
    "result.json": _json(telegram),
    "2024-03-15.json": _json(slack),
    "message_1.json": _json(messenger),
    "agent.af": _json(letta),
    "zep.json": _json(zep),
    "messages.html": _each(
        '<div class="message" id="message{n}"><div class="body">'
        '<div class="date" title="15.03.2024 10:00:00 UTC+01:00"></div>'
        '<div class="from_name">Ann</div><div class="text">{}</div></div></div>',
        '<div class="chat_page">',
    ),
    "chat.md": _each("[2024-03-15 10:00] Ann: {}\n"),
    "margins.csv": _each("{n},{},,\n", "Number,Remark,,Legend\n0,None,,1 = best\n"),
    "mem0.json": lambda texts: json.dumps(
        {"results": [{"id": f"m{n}", "memory": text, "hash": "0"} for n, text in enumerate(texts)]}
    ),
    "memory.jsonl": lambda texts: _lines(
        {"type": "entity", "name": f"E{n}", "entityType": "thing", "observations": group}
        for n, group in enumerate(_groups(texts, 3))
    ),
    "claude-code.jsonl": claude_code,
    "codex.jsonl": codex,
    "pages.pdf": pdf,
    "text.docx": docx,
    "book.xlsx": xlsx,
    "slides.pptx": pptx,
    "book.epub": epub,
}
"""By file name."""


def sample(name: str, texts: Texts) -> bytes:
    """The contents of the file with this name."""
    data = WRITERS[name](texts)
    return data.encode() if isinstance(data, str) else data
