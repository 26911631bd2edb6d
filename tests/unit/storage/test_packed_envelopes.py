"""A stored document comes back byte for byte."""

from __future__ import annotations

from base64 import b64encode

import pytest
from hypothesis import given
from hypothesis import strategies as st

from storage.rows.deletion.packed_envelopes import MARK, pack, unpack


@given(st.binary())
def test_an_envelope_is_read_whether_it_was_packed_or_not(payload: bytes) -> None:
    envelope = b'{"payload":"%b","payloadType":"a","signatures":[]}' % b64encode(payload)
    assert unpack(pack(envelope)) == unpack(envelope) == envelope


@pytest.mark.parametrize(
    "odd", [b"", MARK, b'{"payload":"QUJDQR=="}', b'{"payload":"QUJDa-_b"}', b'{"payload": "QQ"}']
)
def test_bytes_that_are_no_canonical_envelope_stay_the_same(odd: bytes) -> None:
    assert unpack(pack(odd)) == odd
