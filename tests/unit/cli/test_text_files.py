"""Files that users edit read the same however an editor saved them."""

from __future__ import annotations

import io
from pathlib import Path

import pytest
from click.testing import CliRunner

from node.agents.identity_files import read_identity
from node.cli.main import cli
from node.cli.privacy.subject_list import read_list
from node.config.yaml_file import parse_yaml_map
from node.text_files import TextError, decode, json_objects


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-32"])
@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
def test_encodings_and_line_endings_do_not_matter(
    tmp_path: Path, encoding: str, ending: str
) -> None:
    def saved(text: str) -> bytes:
        return text.replace("\n", ending).encode(encoding)

    assert parse_yaml_map(saved("a: é\nb: 1\n")) == {"a": "é", "b": 1}
    lines = io.BytesIO(saved('{"a": "é"}\n\n{}\n'))
    assert [*json_objects(lines)] == [(1, {"a": "é"}), (3, {})]
    (tmp_path / "SOUL.md").write_bytes(saved("# Tone\nCafé\n"))
    assert read_identity(tmp_path) == {"SOUL.md": "# Tone\nCafé"}
    (tmp_path / "list").write_bytes(saved(f'{{"id": "{"1" * 32}"}}\n'))
    assert len(read_list(tmp_path / "list").found) == 1


def test_another_encoding_is_refused_with_its_line() -> None:
    with pytest.raises(TextError, match=r"is not UTF-8 text \(line 2\)"):
        decode(b"a\ncaf\xe9")


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        (b'{"a": NaN}', "contains NaN"),
        (b'{"a": 1e999}', "contains NaN or an infinite number"),
        (b'{"a": ' + b"[" * 5_000 + b"]" * 5_000 + b"}", "is nested deeper"),
        (b'{"a": "\xe9"}', "is not UTF-8"),
        (b"[]", "is not a JSON object"),
    ],
    ids=range(5),
)
def test_a_bad_line_of_operations_is_named_with_its_cause(line: bytes, cause: str) -> None:
    command = ["ontology", "stream", "apply", "-", "--url", "http://127.0.0.1:1"]
    assert f"line 2: {cause}" in CliRunner().invoke(cli, command, input=b"{}\n" + line).stderr
