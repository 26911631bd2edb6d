"""The verifier takes the evidence as one ZIP file."""

from __future__ import annotations

import zipfile
from pathlib import Path

import pytest

from erasure.offline import archive
from erasure.offline.__main__ import ENCLOSED_KEYS, main
from erasure.offline.report import Verdict
from tests.unit.erasure.files import Folder


@pytest.fixture
def files(tmp_path: Path) -> dict[str, bytes]:
    """Complete evidence, under the names that a node gives its files."""
    names = {"cert.json": "certificate.json", "keys.json": "trust.json"}
    return {names.get(name, name): data for name, data in Folder(tmp_path).files.items()}


def verify(folder: Path, packed: bytes, *options: str) -> object:
    (folder / "evidence.zip").write_bytes(packed)
    with pytest.raises(SystemExit) as ended:
        main([str(folder / "evidence.zip"), *options])
    return ended.value.code


def test_the_enclosed_keys_count_only_without_others(
    files: dict[str, bytes], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    packed = archive.pack({"a": files})
    assert verify(tmp_path, packed) == Verdict.COMPLETE
    assert capsys.readouterr().out.splitlines()[1] == ENCLOSED_KEYS
    (tmp_path / "own.json").write_text("{}")
    assert verify(tmp_path, packed, "--trust", str(tmp_path / "own.json")) == Verdict.KEY
    assert ENCLOSED_KEYS not in capsys.readouterr().out


@pytest.mark.parametrize(
    ("missing", "verdict"),
    [("addenda/2.json", Verdict.PENDING), ("certificate.json", Verdict.MALFORMED)],
)
def test_the_worst_erasure_decides(
    files: dict[str, bytes], tmp_path: Path, missing: str, verdict: Verdict
) -> None:
    fewer = {name: data for name, data in files.items() if name != missing}
    assert verify(tmp_path, archive.pack({"a": files, "b": fewer, "c": files})) == verdict


def test_only_documents_are_unpacked_and_only_into_the_target(tmp_path: Path) -> None:
    names = ("../head.json", f"{tmp_path}/head.json", "addenda/../../x.json", "x.sh", "proof.json")
    file = tmp_path / "evidence.zip"
    file.write_bytes(archive.pack({"a": dict.fromkeys(names, b"{}")}))
    archive.unpack(file, tmp_path / "target")
    assert {each.name for each in tmp_path.rglob("*")} == {"evidence.zip", "target", "proof.json"}


def test_a_damaged_empty_or_ambiguous_archive_is_refused(
    files: dict[str, bytes], tmp_path: Path
) -> None:
    packed = archive.pack({"a": files | {"HEAD.json": b"{}"}})
    twice = packed.replace(b"HEAD.json", b"head.json")
    damaged = packed[:100] + bytes(50) + packed[150:]
    for bad in (b"", packed[:-30], damaged, twice, archive.pack({})):
        assert verify(tmp_path, bad) == Verdict.MALFORMED


def test_sizes_are_checked_before_unpacking(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "large.zip", "w") as large:
        large.writestr("log.jsonl", b"")
        large.getinfo("log.jsonl").file_size = archive.MAX_ARCHIVE_BYTES + 1
    with pytest.raises(archive.BadArchive, match="the limit of 1 GiB"):
        archive.unpack(tmp_path / "large.zip", tmp_path)


def test_a_folder_is_not_verified_without_keys(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="4"):
        main([str(tmp_path)])
    assert "--trust is required" in capsys.readouterr().err
