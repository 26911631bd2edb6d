"""The fuzzer starts from inputs that its decoders accept."""

from contextlib import suppress

from gossip.wire.frames import StreamEnded
from ops.fuzz import wire


def test_every_decoder_has_seeds_and_accepts_them():
    examples = list(wire.examples())
    assert {name for name, _ in examples} == set(wire.DECODERS)
    for name, data in examples:
        with suppress(StreamEnded):
            wire.DECODERS[name](data)
