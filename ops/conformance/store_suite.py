"""The tests of LangGraph's own stores, and of LangChain's retrievers, against the adapters."""

from __future__ import annotations

from importlib.metadata import version
from pathlib import Path
from typing import Final

from ops.conformance.published_tests import (
    CONSTRAINTS,
    fetch_tests,
    fresh_node,
    make_environment,
    run_tests,
)

SOURCES: Final = {
    f"langgraph-checkpoint=={version('langgraph-checkpoint')}": ["test_store.py"],
    "langgraph-checkpoint-postgres==3.2.0": ["test_store.py", "test_async_store.py"],
}
"""Source distributions, and the files with tests of stores."""
PACKAGES: Final = (
    *SOURCES,
    "langchain-tests>=1.1,<2",
    "psycopg[binary]>=3.2",
    "pytest-asyncio>=1.2",
    "pytest-mock>=3.15",
)
PLUGIN: Final = "ops.conformance.store_plugin"
CONFTEST: Final = """\
import pytest
from tests.embed_test_utils import CharacterEmbeddings

DEFAULT_URI = ""
VECTOR_TYPES = ["vector"]


@pytest.fixture
def fake_embeddings():
    return CharacterEmbeddings(dims=500)
"""
"""Replaces the upstream conftest.py, which clears a database."""


def run_suite(folder: Path) -> int:
    """Run the tests against a fresh node; returns their highest exit code."""
    python = make_environment(folder, PACKAGES, CONSTRAINTS)
    codes = []
    with fresh_node(folder) as node:
        for source, files in SOURCES.items():
            tests = fetch_tests(source, folder)
            (tests / "conftest.py").write_text(CONFTEST, encoding="utf-8")
            named = [f"tests/{name}" for name in files]
            codes.append(run_tests(python, tests.parent, named, node, PLUGIN))
        retriever = ["--pyargs", "ops.conformance.retriever"]
        codes.append(run_tests(python, folder, retriever, node, PLUGIN))
    return max(codes)
