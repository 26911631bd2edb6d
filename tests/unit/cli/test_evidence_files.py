"""The documents of an erasure are read while other nodes sign its ledger."""

from __future__ import annotations

from itertools import chain, repeat
from types import SimpleNamespace
from typing import Any

import pytest

from node.cli.privacy.erasures import _consistent_documents
from tests.support.scripted_node import response_of


@pytest.mark.parametrize("before", [1, 2, 3])
def test_proof_and_head_fit_whenever_a_new_head_arrives(before: int) -> None:
    sizes = chain(repeat(b"5", before), repeat(b"7"))
    node: Any = SimpleNamespace(send=lambda *_: response_of(200, next(sizes)))
    assert _consistent_documents(node, "", ("proof", "head")) == {
        "proof.json": b"7",
        "head.json": b"7",
    }
