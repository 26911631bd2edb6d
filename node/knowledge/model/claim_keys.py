"""What the node knows about the keys that a language model gives its claims. No IO.

A pattern must match a whole key, so `childcare_provider` is no child and `ethnicity` no city.
"""

from __future__ import annotations

import re
from typing import Final, Literal, NamedTuple


class KeyKind(NamedTuple):
    """The keys that a pattern matches, and what holds for their claims."""

    pattern: str
    values: Literal["one", "many"] | None = None
    """How many values hold at a time, for a model that does not say."""
    user_slot: tuple[str, str] | None = None
    """The aspect and key under which a user's claim is kept, so that a new value meets the old."""
    often_changes: bool = False
    """Whether a text may end a value without sharing a word, as a lease ends the old town."""
    is_vital: bool = False
    """Whether losing a value could do harm, so that even a model's "one" ends no other."""


def _ending_in(words: str) -> str:
    return rf"(?:\w+_)?(?:{words})"


def _containing(words: str) -> str:
    return rf"{_ending_in(words)}(?:_\w+)?"


def _of_user(aspect: str, key: str, pattern: str, *, often_changes: bool = True) -> KeyKind:
    return KeyKind(pattern, "one", (aspect, key), often_changes)


_KINDS: Final = (
    _of_user("contact", "address", "(?:home_|postal_|street_)?address"),
    _of_user("contact", "phone", "(?:mobile_|cell_|tele)?phone(?:_number)?", often_changes=False),
    _of_user("contact", "email", "e_?mail(?:_address)?", often_changes=False),
    _of_user("home", "city", "(?:home_)?(?:city|town)|location|lives_in"),
    _of_user("home", "city", "(?:place_of_|city_of_)?residence"),
    _of_user("work", "employer", "employer|company|works_at|workplace"),
    _of_user("work", "job", "job(?:_title)?|occupation|profession"),
    KeyKind(_ending_in("address"), "one", often_changes=True),
    KeyKind(_ending_in("size") + "|name|age|birthday|time_?zone|budget", "one"),
    KeyKind(
        _containing("allerg(?:y|ies|ens?|ic)|intoleran(?:ces?|t)")
        + "|"
        + _ending_in("medications?(?:_doses?|_dosages?|_names?|_taken)?")
        + r"|(?:\w*(?:medical|health|chronic|skin|heart)_)?conditions?",
        "many",
        often_changes=True,
        is_vital=True,
    ),
    KeyKind(_ending_in("pets?"), "many", often_changes=True),
    KeyKind(_ending_in("hobby|hobbies|(?:dis)?likes?|(?:grand|step)?child(?:ren)?"), "many"),
    KeyKind(
        _containing(
            "city|address|residence|household|employer|job|roles?|manager|boss|partner|spouse"
            "|relationships?|medications?|diet|dietary|pets?|cars?"
        ),
        often_changes=True,
    ),
)
"""The first kind that matches a key applies."""
_UNKNOWN: Final = KeyKind("")


def plain_key(key: str) -> str:
    """A key in lower case with underscores, without a leading `current` or `new`."""
    return re.sub(r"\W+", "_", key.lower()).removeprefix("current_").removeprefix("new_")


def kind_of(key: str) -> KeyKind:
    """The kind of a key in any spelling; an unknown key has one that says nothing."""
    plain = plain_key(key)
    return next((kind for kind in _KINDS if re.fullmatch(kind.pattern, plain)), _UNKNOWN)


def has_one_value(key: str, said: str) -> bool:
    """Whether a new value ends the old one; `said` is the model's "one" or "many", if any."""
    kind = kind_of(key)
    values = said.lower() if said.lower() in ("one", "many") else kind.values
    return values == "one" and not kind.is_vital
