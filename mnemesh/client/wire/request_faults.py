"""Error texts for requests that the client refuses before sending."""

from __future__ import annotations

import re
from typing import Final

import msgspec

from mnemesh.client.wire import messages, values
from mnemesh.client.wire.codec import is_encodable

_PATH_AT_END: Final = re.compile(r"(?P<problem>.*?)(?: - at `\$(?P<path>.*)`)?", re.DOTALL)
_STEP: Final = re.compile(r"\[(\d+|\.\.\.)\]")


def fault_text(request: messages.Request, error: msgspec.ValidationError) -> str:
    """The error with the name of the field instead of its index in the message."""
    found = _PATH_AT_END.fullmatch(str(error))
    assert found is not None  # the pattern takes any text
    problem = found["problem"]
    path = found["path"] or ""
    value: object = request
    names: list[str] = []
    for step in _STEP.findall(path):
        if isinstance(value, msgspec.Struct):
            tagged = int(value.__struct_config__.tag is not None)
            name = value.__struct_fields__[int(step) - tagged]
            value = getattr(value, name)
            if not isinstance(value, values.MemoryDraft | values.Users):
                names.append(name)
        elif step.isdigit() and isinstance(value, tuple):
            value = value[int(step)]
            names.append(step)
        else:
            break
    return f"{'.'.join(names)}: {problem}" if names else problem


def unencodable_field(value: object, name: str = "request") -> str:
    """The name of the innermost field that cannot be encoded, which msgspec's error lacks."""
    parts: list[tuple[str, object]] = []
    if isinstance(value, msgspec.Struct):
        parts = list(msgspec.structs.asdict(value).items())
    elif isinstance(value, tuple):
        parts = [(name, entry) for entry in value]
    for part_name, part in parts:
        if not is_encodable(part):
            return unencodable_field(part, part_name)
    return name
