"""Adding mnemesh to the current release of a framework downgrades no package.

Installers solve a conflict silently, by taking an older release of the framework. These tests only
resolve versions. They need the package index, and run only when they are named.
"""

from __future__ import annotations

import re
import subprocess
from functools import cache

import pytest
from packaging.version import Version

from node.mcp.sdk_version import OLDEST
from tests.support.installing import DISTRIBUTIONS, UV, newcomer, project_of

FRAMEWORKS = [
    "agent-framework",
    "agent-framework-core",
    "agno",
    "autogen-agentchat",
    "autogen-ext[openai,mcp]",
    "chainlit",
    "crewai",
    "crewai[tools]",
    "dspy",
    "fastmcp",
    "google-adk",
    "google-adk[extensions]",
    "gradio",
    "haystack-ai",
    "langchain",
    "langchain-mcp-adapters",
    "langgraph",
    "langgraph-cli[inmem]",
    "litellm",
    "llama-index",
    "openai-agents",
    "pydantic-ai",
    "semantic-kernel",
    "sentence-transformers",
    "smolagents[toolkit,mcp]",
    "strands-agents",
    "streamlit",
]


@cache
def resolved(*requirements: str) -> dict[str, Version]:
    """The version of each package that a new environment would get."""
    done = subprocess.run(
        [UV, "pip", "compile", "--quiet", "--no-header", "--no-annotate", "-"],
        input="\n".join(requirements),
        env=newcomer(),
        capture_output=True,
        text=True,
        timeout=900,
    )
    assert done.returncode == 0, done.stderr[-4000:]
    pins = re.findall(r"^([\w.-]+)==(\S+)", done.stdout, re.MULTILINE)
    return {name: Version(version) for name, version in pins}


@pytest.mark.parametrize("distribution", DISTRIBUTIONS)
@pytest.mark.parametrize("framework", FRAMEWORKS)
def test_nothing_is_downgraded(framework: str, distribution: str) -> None:
    alone = resolved(framework)
    together = resolved(framework, *project_of(distribution)["dependencies"])
    assert framework.partition("[")[0] in alone.keys() & together.keys()
    downgrades = [
        f"{name} {version} becomes {together[name]}"
        for name, version in alone.items()
        if together.get(name, version) < version
    ]
    assert downgrades == []


def test_mnemesh_alone_gets_the_sdk_that_its_mcp_server_needs() -> None:
    assert resolved(*project_of("mnemesh")["dependencies"])["mcp"] >= Version(OLDEST)
