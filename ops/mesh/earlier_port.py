"""Lets this checkout's client call a node of release 0.9, for runs that have nodes of both.

Such a node refuses an array with a field that it does not know. A node of this checkout gives a
missing last field its default, so both kinds get the same bytes.
"""

from __future__ import annotations

from contextlib import AbstractContextManager
from typing import Final
from unittest import mock

from msgspec import structs

from mnemesh.client import connection
from mnemesh.client.wire import codec, messages
from mnemesh.client.wire.values import MemoryDraft, Users

_LONGER: Final = (MemoryDraft, Users)
"""The parts of requests whose last field is new."""


def without_new_fields() -> AbstractContextManager[object]:
    """Within a `with` block, all clients of the process leave out new fields that are not set."""
    return mock.patch.object(connection, "encode", _encode)


def _encode(request: messages.Request) -> bytes:
    fields = {name: _shortened(value) for name, value in structs.asdict(request).items()}
    return codec.encode(structs.replace(request, **fields))


def _shortened(value: object) -> object:
    if isinstance(value, tuple | list):
        return [_shortened(each) for each in value]
    if not isinstance(value, _LONGER):
        return value
    *earlier, new = structs.astuple(value)
    return earlier if new == value.__struct_defaults__[-1] else value
