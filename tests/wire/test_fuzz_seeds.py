"""The fuzzer starts from inputs that its decoders accept; what it has found is refused."""

from contextlib import suppress

import pytest

from gossip.wire.frames import StreamEnded
from ops.fuzz import wire
from storage.errors import InvalidInput


def test_every_decoder_has_seeds_and_accepts_them():
    examples = list(wire.examples())
    assert {name for name, _ in examples} == set(wire.DECODERS)
    for name, data in examples:
        with suppress(StreamEnded):
            wire.DECODERS[name](data)


@pytest.mark.parametrize("name", ["certificate", "access_list"])
@pytest.mark.parametrize(
    ("good", "bad"),
    [("06032b65700321", "06032b65260321"), ("a003020102", "a003020107")],
    ids=["key type", "version"],
)
def test_a_certificate_of_an_unknown_kind_is_refused(name, good, bad):
    data = dict(wire.examples())[name].replace(bytes.fromhex(good), bytes.fromhex(bad))
    with pytest.raises(InvalidInput, match="certificate"):
        wire.DECODERS[name](data)
