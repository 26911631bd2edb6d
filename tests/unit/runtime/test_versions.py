"""The version of a running node is compared with the installed one."""

import tomllib
from pathlib import Path

import pytest

from mnemesh.versions import VERSION, restart_notice, upgrade_notice


def test_the_client_knows_the_version_of_the_package():
    project = tomllib.loads((Path(__file__).parents[3] / "pyproject.toml").read_text())["project"]
    assert project["version"] == VERSION


@pytest.mark.parametrize(
    ("running", "said"),
    [
        (None, "older version of mnemesh (unknown)"),
        ("0.9.3", "older version of mnemesh (0.9.3)"),
        ("0.10.0rc1", "must be restarted"),
        ("0.11.0", "newer than this program"),
        ("0.10.0", None),
    ],
)
def test_a_node_of_another_version_is_named_while_it_listens(tmp_path, running, said):
    if running:
        (tmp_path / "version").write_text(f"{running}\n")
    assert restart_notice(str(tmp_path), "0.10.0") is None
    (tmp_path / "pid").write_text("1\n")
    notice = restart_notice(str(tmp_path), "0.10.0")
    assert said in notice if said else notice is None


def test_the_older_of_a_program_and_a_node_elsewhere_is_to_be_upgraded():
    assert upgrade_notice("0.10.0", "0.10.0") is None
    assert upgrade_notice("0.9.0", "0.10.0").endswith(": upgrade and restart the node")
    assert upgrade_notice(None, "0.10.0").endswith(": upgrade and restart the node")
    assert upgrade_notice("0.11.0", "0.10.0").endswith(": upgrade this installation")
