"""Shows ids, times and results the way that people read them. No IO."""

from __future__ import annotations

import uuid
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime
from typing import ClassVar


def id_text(raw_id: bytes) -> str:
    """The 16 bytes of an id as UUID text."""
    return str(uuid.UUID(bytes=raw_id))


class RawIds(tuple[bytes, ...]):
    """Ids of 16 bytes each. `in` also finds an id that is given as text or as a UUID."""

    __slots__ = ()

    @classmethod
    def of(cls, texts: Iterable[str]) -> RawIds:
        """The ids that are given as UUID text."""
        return cls(uuid.UUID(each).bytes for each in texts)

    def __contains__(self, wanted: object) -> bool:
        if isinstance(wanted, str | uuid.UUID):
            with suppress(ValueError):  # any other text is not among the ids
                wanted = uuid.UUID(str(wanted)).bytes
        return super().__contains__(wanted)


class ReadableRepr:
    """A result that prints its main attributes instead of all its fields."""

    __slots__ = ()
    _SHOWN: ClassVar[tuple[str, ...]]
    _SHOWN_UNLESS_EMPTY: ClassVar[tuple[str, ...]] = ()

    def __repr__(self) -> str:
        shown = ", ".join(f"{name}={value!r}" for name, value in self.__rich_repr__())
        return f"{type(self).__name__}({shown})"

    def __rich_repr__(self) -> list[tuple[str, object]]:
        filled = [name for name in self._SHOWN_UNLESS_EMPTY if getattr(self, name)]
        return [(name, _shortened(getattr(self, name))) for name in (*self._SHOWN, *filled)]


def _shortened(value: object) -> object:
    if isinstance(value, datetime):
        return value.isoformat(timespec="seconds")
    return round(value, 3) if isinstance(value, float) else value
