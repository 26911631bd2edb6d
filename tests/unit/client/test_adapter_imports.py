"""An adapter whose framework is missing names the package to install."""

from __future__ import annotations

import sys
from importlib import import_module

import pytest


@pytest.mark.parametrize(
    ("adapter", "module", "package"),
    [
        ("agent_framework", "agent_framework", "agent-framework-core"),
        ("crewai", "crewai.memory.types", "crewai"),
        ("google_adk", "google.adk", "google-adk"),
        ("hermes", "agent.memory_provider", "hermes-agent"),
        ("langchain", "langchain_core.callbacks", "langchain-core"),
        ("langgraph", "langgraph.store.base", "langgraph"),
        ("litellm", "litellm", "litellm"),
    ],
)
def test_a_missing_framework_is_named(monkeypatch, adapter, module, package):
    monkeypatch.setitem(sys.modules, module, None)
    monkeypatch.delitem(sys.modules, f"mnemesh.adapters.{adapter}", raising=False)
    with pytest.raises(ModuleNotFoundError, match=f"pip install -U {package}$"):
        import_module(f"mnemesh.adapters.{adapter}")
