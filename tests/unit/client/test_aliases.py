"""`node.client` and `node.adapters` are the modules of `mnemesh` under their earlier names."""

from __future__ import annotations

import subprocess
import sys
from importlib import import_module
from pkgutil import walk_packages

import pytest

import mnemesh

WITHOUT_EARLIER_NAME = {
    f"mnemesh.adapters.{name}"
    for name in (
        "agent_framework",
        "agent_framework_runs",
        "crewai",
        "crewai_records",
        "google_adk",
        "hermes",
        "litellm",
    )
}
"""These adapters came after `node.adapters`, and cannot be imported without their frameworks."""


@pytest.mark.parametrize("package", ["client", "adapters"])
def test_every_module_has_its_earlier_name(package: str) -> None:
    target = import_module(f"mnemesh.{package}")
    found = walk_packages(target.__path__, f"{target.__name__}.")
    names = [each.name for each in found if each.name not in WITHOUT_EARLIER_NAME]
    for name in [target.__name__, *names]:
        module = import_module(name.replace("mnemesh", "node", 1))
        assert module is import_module(name)
        assert module.__spec__ is not None
        assert module.__spec__.name == name


@pytest.mark.slow
def test_an_earlier_name_can_be_imported_first() -> None:
    program = (
        "import node.client.wire.values, mnemesh;"
        "from node.client import Hit;"
        "assert node.client.wire.values.Hit is mnemesh.Hit is Hit"
    )
    subprocess.run([sys.executable, "-c", program], check=True)


def test_unknown_names_fail_as_usual() -> None:
    with pytest.raises(ModuleNotFoundError, match=r"node\.client\.nothing"):
        import_module("node.client.nothing")
    assert not hasattr(mnemesh, "nothing")


def test_result_types_have_plain_names_and_keep_their_earlier_ones() -> None:
    types = mnemesh.types
    names = [each.__name__ for each in vars(types).values() if isinstance(each, type)]
    assert [name for name in names if "_" in name] == []
    assert types.node__admin__operations__model__ModelState is types.EmbeddingModelState
    assert types.node__memory__operations__pipeline__ModelState is types.LanguageModelState
