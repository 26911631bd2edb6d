"""The certificate as a page for people."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

from erasure.certificates import seal
from erasure.offline import signed_json
from node.privacy.certificate_page import certificate_page
from tests.unit.erasure import example
from tests.unit.erasure.files import Folder


def page_of(folder: Folder) -> str:
    files = folder.files
    receipts = [data for name, data in files.items() if name.startswith("receipts/")]
    return certificate_page(
        files["cert.json"], receipts, files.get("closure.json"), folder.verify()
    )


def test_the_page_says_what_was_asked_found_and_answered(tmp_path: Path) -> None:
    page = page_of(Folder(tmp_path))
    for text in (
        "The data is erased from every node that answered.</strong>",
        "1 node left without answering, and may still have copies.",
        "the data of an agent",
        "<td>memories, and the agent&#39;s record</td><td class=n>6</td><td class=n>5</td>",
        "<td>deleted and overwritten</td>",
        f"<th>Node {example.node('c').hex()}</th><td>had no copies</td>",
        example.digest("certificate").hex(),
    ):
        assert text in page


def test_the_page_lists_what_is_pending(tmp_path: Path) -> None:
    page = page_of(Folder(tmp_path).keep("cert.json", "keys.json"))
    for text in (
        "The erasure is not finished yet.",
        "The documents do not show that every other node has confirmed the erasure",
        "Traces of the deleted records remain in the database files of 1 node",
        "A legal hold keeps",
        "1 held records: hold LH-7",
        "Backups may still have the data until",
        "<code>mnemesh erase physical er_",
    ):
        assert text in page
    assert "were rewritten" not in page
    assert "<th>3 more</th><td>no response yet</td>" in page


def test_no_value_of_a_document_becomes_markup(tmp_path: Path) -> None:
    statement = json.loads(example.payload_of("certificate"))
    evil = "<script>alert(1)</script>"
    statement["predicate"]["request"]["by"] = evil
    statement["predicate"]["mesh_id"] = f'"{evil}'
    statement["predicate"]["not_covered"].append(f"~{evil}")
    folder = Folder(tmp_path).keep("keys.json")
    sealed = signed_json.seal(statement, example.key("erasure_origin"))
    folder.files["cert.json"] = sealed.to_bytes()
    page = page_of(folder)
    assert "<script" not in page
    assert page.count("&lt;script&gt;alert(1)") >= 3


def test_the_page_and_the_report_name_what_an_addendum_does_not_cover(tmp_path: Path) -> None:
    folder, place = Folder(tmp_path), "copies of the write-ahead log"
    late = replace(example.addendum_2(), not_covered=(place,))
    folder.files["addenda/2.json"] = seal(late, example.key("erasure_origin")).to_bytes()
    assert place in str(folder.list_again().verify().facts["not covered"])
    assert f"<li>{place}</li>" in page_of(folder)


def test_a_finished_erasure_without_a_witness_is_told_in_plain_words(tmp_path: Path) -> None:
    folder = Folder(tmp_path)
    del folder.files["proof.json"]
    page, lines = page_of(folder), folder.verify().lines()
    assert "The evidence is not complete yet." in page
    assert page.count("No second party has countersigned") == 1
    assert sum("not witnessed" in line for line in lines) == 1
    assert {"Done:", "Left:", "What to do next:"} <= {*lines}
    for word in ("bytes may remain", "epoch", "fence", "witnessed", "tombstone", "L1"):
        assert word not in page


def test_documents_that_contradict_each_other_get_no_summary(tmp_path: Path) -> None:
    folder = Folder(tmp_path)
    folder.files["head.json"] = b"{}"
    assert "do not rely on them" in page_of(folder)
    assert "is erased" not in page_of(folder) + "".join(folder.verify().lines())
