"""The verifier as a command of its own, where only cryptography and rfc8785 are installed."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Sequence
from importlib.metadata import distribution
from pathlib import Path

import pytest

from erasure.offline.signed_json import Envelope, Signature
from ops import pyz
from tests.unit.erasure import example
from tests.unit.erasure.files import Folder

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def python(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An interpreter beside which there is nothing but the two packages and what they need."""
    place = tmp_path_factory.mktemp("environment")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", place], check=True)
    (packages,) = place.glob("lib/*/site-packages")
    for name in ("cryptography", "cffi", "pycparser", "rfc8785"):
        installed = distribution(name)
        for entry in {file.parts[0] for file in installed.files or () if file.parts[0] != ".."}:
            (packages / entry).symlink_to(installed.locate_file(entry))
    return place / "bin" / "python"


@pytest.fixture(scope="module", params=["module", "pyz"])
def command(
    request: pytest.FixtureRequest, python: Path, tmp_path_factory: pytest.TempPathFactory
) -> list[str]:
    if request.param == "module":
        # `-m` looks in the working directory, which is the repository.
        return [str(python), "-m", "erasure.offline"]
    target = tmp_path_factory.mktemp("pyz") / "verify.pyz"
    pyz.build(target)
    return [str(python), str(target)]


def run(command: Sequence[str], folder: Folder) -> tuple[int, str]:
    """Exit code and `result` of the JSON report."""
    places = folder.write()
    arguments = [str(places.pop("cert")), "--json"]
    for name, place in places.items():
        arguments += [f"--{name}", str(place)]
    done = subprocess.run(
        [*command, *arguments], cwd=ROOT, capture_output=True, text=True, timeout=60, check=False
    )
    return done.returncode, json.loads(done.stdout)["result"]


def test_all_documents_end_with_0(command: list[str], tmp_path: Path) -> None:
    assert run(command, Folder(tmp_path)) == (0, "complete")


def test_a_certificate_alone_ends_with_2(command: list[str], tmp_path: Path) -> None:
    assert run(command, Folder(tmp_path).keep("cert.json", "keys.json")) == (2, "pending")


def test_a_signature_that_does_not_hold_ends_with_1(command: list[str], tmp_path: Path) -> None:
    folder = Folder(tmp_path)
    signed = example.envelope("closure")
    forged = Signature(signed.signatures[0].keyid, bytes(64))
    folder.files["closure.json"] = Envelope(
        signed.payload, signed.payload_type, (forged,)
    ).to_bytes()
    assert run(command, folder) == (1, "wrong")


def test_missing_arguments_end_with_4(command: list[str]) -> None:
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 4
    assert "the following arguments are required: CERTIFICATE" in done.stderr


def test_a_folder_of_documents_is_read_as_a_whole(command: list[str], tmp_path: Path) -> None:
    """What `mnemesh certificate -o FOLDER` writes, with keys of another source."""
    places = Folder(tmp_path / "evidence").write()
    places["cert"].rename(places["cert"].with_name("certificate.json"))
    trust = places["trust"].rename(tmp_path / "trust.json")
    done = subprocess.run(
        [*command, str(tmp_path / "evidence"), "--trust", str(trust), "--json"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert (done.returncode, json.loads(done.stdout)["result"]) == (0, "complete")


def test_the_help_says_what_the_files_are_and_where_keys_come_from(
    command: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    done = subprocess.run(
        [*command, "--help"], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0
    for text in (
        "a source other than the operator",
        "examples:",
        "exit codes:",
        "certificate.json",
    ):
        assert text in done.stdout
    assert max(map(len, done.stdout.splitlines())) <= 100


def test_without_its_packages_it_says_what_to_install(tmp_path: Path) -> None:
    target = tmp_path / "verify.pyz"
    pyz.build(target)
    bare = [sys.executable, "-S", str(target)]
    explained = subprocess.run([*bare, "--help"], capture_output=True, text=True, check=False)
    assert (explained.returncode, "examples:" in explained.stdout) == (0, True)
    done = subprocess.run([*bare, "x", "--trust", "y"], capture_output=True, text=True, check=False)
    assert done.returncode == 4
    assert done.stderr.endswith(": pip install cryptography rfc8785\n")
