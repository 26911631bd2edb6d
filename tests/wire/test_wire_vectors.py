"""The bytes of every message, whose change needs a new `PROTOCOL_VERSION`."""

from __future__ import annotations

import json
import os
from pathlib import Path
from typing import get_args

import pytest

from gossip.wire.codec import decode, encode
from gossip.wire.hello import PROTOCOL_VERSION
from gossip.wire.messages import Message
from tests.wire.wire_examples import EXAMPLES

VECTORS = Path(__file__).parent / "vectors" / "messages.json"


@pytest.fixture(scope="module")
def vectors() -> dict[str, str]:
    if os.environ.get("MNEMESH_WRITE_VECTORS"):
        made = {name: encode(message).hex() for name, message in EXAMPLES.items()}
        VECTORS.write_text(json.dumps(made, indent=1) + "\n")
    return json.loads(VECTORS.read_text())


def test_the_vectors_are_those_of_this_protocol():
    assert EXAMPLES["hello"].proto == PROTOCOL_VERSION


def test_every_vector_has_an_example_and_every_type_a_vector(vectors):
    assert set(vectors) == set(EXAMPLES)
    assert {type(message) for message in EXAMPLES.values()} == set(get_args(Message))


@pytest.mark.parametrize("name", EXAMPLES)
def test_message_encodes_to_its_published_bytes(name, vectors):
    assert encode(EXAMPLES[name]).hex() == vectors[name]


@pytest.mark.parametrize("name", EXAMPLES)
def test_published_bytes_decode_to_the_message(name, vectors):
    assert decode(bytes.fromhex(vectors[name])) == EXAMPLES[name]
