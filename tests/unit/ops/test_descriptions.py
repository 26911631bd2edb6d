"""Settings and public errors are described in whole sentences, and errors say what to do."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from pathlib import Path

import pytest

from node.config.load import Config
from ops.tooling.declared_errors import Description, catalogue, classes_by_code
from ops.tooling.declared_settings import Setting, declared
from tests.support.documents import code_of, unknown_commands, unknown_keys

ROOT = Path(__file__).parents[3]
MIN_WORDS = 3
IMPERATIVES = {
    *("Add", "Ask", "Check", "Close", "Correct", "Drop", "End", "Erase", "Find", "Follow"),
    *("Forget", "Free", "Give", "Install", "Keep", "Leave", "Move", "Open", "Pass", "Read"),
    *("Repeat", "Restore", "Run", "Search", "Send", "Set", "Split", "Start", "Stop", "Try"),
    *("Upgrade", "Use", "Wait"),
}
"""The verbs with which a remedy may begin; add yours if it is missing."""
CODES_WITHOUT_A_CLASS = {
    "method": "node/asgi/application.py",
    "turned_off": "node/cli/mcp_command.py",
    "failed": "node/cli/mcp_command.py",
}


def sentences(text: str) -> list[str]:
    return re.split(r"(?<=\.) ", text)


def is_sentence(text: str) -> bool:
    """Whether a text has the form of one sentence. Its grammar is left to the reader."""
    is_shorthand = re.search(r"(?i)(^|; )\w+: |^(how|whether|number of|maximum|minimum) ", text)
    has_both_ends = text[:1].isupper() and text.endswith(".")
    is_long_enough = len(text.split()) >= MIN_WORDS
    return has_both_ends and is_long_enough and not is_shorthand and len(sentences(text)) == 1


def with_inner(settings: Iterable[Setting]) -> Iterator[Setting]:
    for setting in settings:
        yield setting
        yield from with_inner(setting.inner)


def public_errors() -> dict[str, Description]:
    return {code: each for group in catalogue().public.values() for code, each in group.items()}


@pytest.mark.parametrize(
    "text",
    [
        "",
        "Not found.",
        "rows per transaction, 1 to 10000",
        "How long copies are kept for forwarding.",
        "The folder of the model; null: no reranker.",
        "The frame exceeds the limit. The frame is larger than allowed.",
    ],
)
def test_fragments_and_glued_docstrings_are_no_sentence(text: str) -> None:
    assert not is_sentence(text)


def test_each_setting_and_section_is_described_in_whole_sentences() -> None:
    fragments = [
        each.key
        for each in with_inner(declared(Config()))
        if not (is_sentence(sentences(each.meaning)[0]) and each.meaning.endswith("."))
    ]
    assert fragments == []


def test_each_public_error_has_one_sentence_and_says_what_to_do() -> None:
    for code, description in public_errors().items():
        assert is_sentence(description.meaning), code
        assert is_sentence(description.remedy), code
        assert description.remedy.split()[0] in IMPERATIVES, code


@pytest.mark.slow
def test_each_error_code_is_either_described_or_internal() -> None:
    """A new code needs an entry in `ops/tooling/error_codes.toml`."""
    listed = [code for group in catalogue().public.values() for code in group]
    listed += catalogue().internal
    assert sorted(listed) == sorted([*classes_by_code(), *CODES_WITHOUT_A_CLASS])
    for code, file in CODES_WITHOUT_A_CLASS.items():
        assert f'"{code}"' in (ROOT / file).read_text("utf-8")


def test_the_page_of_errors_lists_only_the_public_codes() -> None:
    page = (ROOT / "docs/reference/errors.md").read_text("utf-8")
    assert re.findall(r"^\| `(\w+)` \|", page, re.M) == list(public_errors())


@pytest.mark.parametrize("name", ["errors.md", "settings.md"])
def test_the_commands_and_settings_that_descriptions_name_exist(name: str) -> None:
    page = (ROOT / "docs/reference" / name).read_text("utf-8")
    assert unknown_commands(code_of(page)) == []
    assert unknown_keys(page) == set()
