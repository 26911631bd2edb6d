"""Whether a statement plainly corrects an earlier one, so that the earlier one may be hidden.

Hiding a true fact is worse than showing an outdated one, so shared words are never enough. Both
texts must be the same sentence except for one of these:

- a negation: "eats meat", "no longer eats meat";
- one amount: "rent is 900", "rent is 950", but not "owns flat 1", "owns flat 2";
- one value, where the new text announces a change and only one value can hold: "lives in Nantes",
  "now lives in Graz", but not "speaks French", "now speaks German";
- a value that the new text rules out by name: "drinks coffee", "drinks tea instead of coffee".

The rules know English only; other texts are left alone.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from storage.text.lexicon import ANTONYMS, NUMBERS
from storage.text.statement import Words, difference

MAX_CHARACTERS: Final = 500
"""Longer texts are not single statements."""
MAX_VALUE_WORDS: Final = 4


def _stem(word: str) -> str:
    """A word without the ending of the third person or plural, so `not like` matches `likes`."""
    word = "have" if word == "has" else word
    if len(word) < 4 or not word.isalpha():
        return word
    return re.sub("(?<=[^aeiou])ies$", "y", word).removesuffix("s").removesuffix("e")


def _stems(text: str) -> frozenset[str]:
    return frozenset(map(_stem, text.split()))


_REWRITES: Final = tuple(
    (re.compile(rf"\b(?:{pattern})\b"), replacement)
    for pattern, replacement in (
        ("can'?t|cannot", "can not"),
        ("won't", "will not"),
        ("(do|does|is|are|was|were|has|have|should|must)n'?t", r"\1 not"),
        ("no longer|no more", "now not"),
        ("any ?more|any longer|currently|nowadays|these days|from now on", "now"),
        ("(?:has |have )?(?:recently |just )?(?:moved|relocated) to", "now @home"),
        ("(?:has |have )?(?:been )?(?:moved|relocated|switched|changed|migrated) from", "@from"),
        ("(?:has |have )?(?:recently |just )?(?:switched|migrated) to", "now uses"),
        ("(?:has been |has |was )?(?:changed|updated|raised|lowered|postponed) to", "is now"),
        ("(now )?(?:lives?|resides?|living) (now )?in", r"\1\2@home"),
        ("(?:is|are|am) (now )?(?:based|located|living) in", r"\1@home"),
        ("(now )?works? (now )?(?:at|for)", r"\1\2@employer"),
        ("(?:is|am) (now )?employed (?:at|by)", r"\1@employer"),
        ("(?:is|am) (now )?married to", r"\1@spouse"),
        ("(?:is|are|am) (now )?(?:called|named)", r"\1@name"),
        ("reports? to", "@manager"),
        ("works? as(?: an?)?", "@role"),
        ("drives? an?", "@car"),
        (r"(?:an?|the) (\d+)", r"_ \1"),  # "the 12 bus" is a name, not an amount
        ("instead of|rather than", "@instead"),
        ("(?<!@)instead", "now"),
    )
)
"""Spellings of one meaning. A word with `@` stands for a relation that has one value at a time."""
_WORD: Final = re.compile(r"(?:@|(?<!\w)-(?=\d))?\w+(?:(?:[-'/]|(?<=\d)[.,:](?=\d))\w+)*[+#]*|\?")
_NUMBER: Final = re.compile(r"-?\d[\d.,:/-]*[a-z]{0,3}")
_YEAR: Final = re.compile(r"(?:19|20)\d\d")
_SINCE: Final = re.compile(
    r",? (?:(?:last|this) (?:week|month|year)|(?:in|since) (?:[a-z]+ )?\d{4}|yesterday)\W*$"
)
_CLAUSES: Final = re.compile(r"[,;] | but | and (?=now )")
_NEGATIONS: Final = frozenset({"not", "never"})
_SKIPPED: Final = _NEGATIONS | {"now", "do", "does", "a", "an", "the", "still"}
_PRONOUNS: Final = frozenset({"he", "she"})
_COPULAS: Final = _stems("is are am")
_AMOUNT_VERBS: Final = _COPULAS | _stems(
    "costs weighs earns pays takes has needs measures lasts holds equals"
)
_SCHEDULE_VERBS: Final = _COPULAS | _stems("starts begins ends opens closes expires due set")
_MANY_VALUED: Final = _stems(
    "likes loves enjoys hates knows speaks owns has plays visits allergic takes can supports"
)
_NOT_IN_A_VALUE: Final = _stems(
    """in at on to for with by from when while if unless during and or also too well another
    second both partly sometimes maybe perhaps probably might may is are was were ?"""
)
_NUMBER_WORDS: Final = frozenset(map(_stem, NUMBERS))
_ADJECTIVES: Final = _stems("favourite favorite default primary main current preferred")
_ONE_VALUED: Final = _ADJECTIVES | _stems(
    """city town residence address location hometown country employer company job occupation role
    title position manager boss lead owner ceo spouse wife husband partner name age status state
    rent salary price budget weight height deadline date time timezone version limit timeout
    database db editor car"""
)
"""Names of properties that have one value at a time, and adjectives that make one of any name."""


class _Clause(NamedTuple):
    """A statement or a part of one, after `_REWRITES`."""

    words: Words
    """Stems, without articles, negations and the word for a change."""
    is_negated: bool
    change_at: int | None
    """Where in `words` it announces a change, if it does."""


def corrects(new: str, old: str, claim_key: str = "", subject: str = "") -> bool:
    """Whether `new` says that `old` is no longer true.

    `claim_key` names the property that both are values of, and `subject` the entity, if known.
    """
    if max(len(new), len(old)) > MAX_CHARACTERS:
        return False
    text = _rewritten(new, subject)
    ours = _parse(text)
    theirs = _parse(_rewritten(old, subject))
    if not ours.words or not theirs.words or "?" in ours.words:
        return False
    if ours.words == theirs.words:
        return ours.is_negated != theirs.is_negated or ours.change_at is not None
    clauses = [_parse(each) for each in _CLAUSES.split(text)]
    first = clauses[0]
    if first.words == theirs.words and first.is_negated and not theirs.is_negated:
        return first.change_at is not None  # "does not drive, if tired" is no change
    if ours.is_negated or theirs.is_negated:
        return False
    if _rules_out(ours.words, theirs.words):
        return True
    if ours.change_at is not None and not _SINCE.search(old.lower()):
        ours = _parse(_SINCE.sub("", text))
    # A plural key, such as `cities`, holds several values.
    keys = re.split("[_ -]", claim_key)
    is_one_valued = _stem(keys[-1]) in _ONE_VALUED or _stem(keys[0]) in _ADJECTIVES
    is_plural = keys[-1].endswith("s") and not keys[-1].endswith(("ss", "us"))
    return _has_new_value(ours, theirs.words, is_one_valued=is_one_valued and not is_plural)


def _rewritten(text: str, subject: str) -> str:
    text = " ".join(text.lower().replace("\u2019", "'").replace("@", " at ").split())
    if subject:
        text = text.removeprefix(f"{subject.lower()} ")
    for pattern, replacement in _REWRITES:
        text = pattern.sub(replacement, text)
    return text


def _parse(text: str) -> _Clause:
    words: list[str] = []
    negations = 0
    change_at = None
    for word in _WORD.findall(text):
        negations += word in _NEGATIONS
        if word == "now" and change_at is None:
            change_at = len(words)
        if word not in _SKIPPED and (words or word not in _PRONOUNS):
            words.append(_stem(word))
    return _Clause(tuple(words), negations > 0, change_at)


def _rules_out(new: Words, old: Words) -> bool:
    """Whether `new` names the value of `old` as the one that was given up."""
    if "@instead" in new:
        at = new.index("@instead")
        before, _, former, _ = difference(new[:at], old)
        return bool(former) and former == new[at + 1 :] and bool(before or former == old)
    if "@from" in new and "to" in new[new.index("@from") :]:
        at = new.index("@from")
        subject = new[:at]
        former = new[at + 1 : new.index("to", at)]
        verbs: tuple[Words, ...] = ((), ("@home",), ("@employer",), (_stem("uses"),), ("is",))
        return bool(former) and any(old == (*subject, *verb, *former) for verb in verbs)
    return False


def _has_new_value(new: _Clause, old: Words, *, is_one_valued: bool) -> bool:
    """Whether two affirmative statements differ in just a value that excludes the other."""
    words = new.words
    if not words:
        return False
    if is_one_valued and words[0].startswith("@") and _is_value(old) and len(old) < len(words):
        old = (words[0], *old)  # "now lives in Graz" after the bare "Nantes"
    before, value, former, after = difference(words, old)
    if not (_is_value(value) and _is_value(former)):
        return False
    is_announced = new.change_at is not None and (new.change_at <= len(before) or not after)
    if len(value) == len(former) == 1 and _is_number(value[0]) and _is_number(former[0]):
        return _is_amount(before, value[0], after, is_announced, is_one_valued)
    if any({*value, *former} == {*map(_stem, pair)} for pair in ANTONYMS):
        return new.change_at is not None
    if not is_announced:
        return False
    if not before:
        return is_one_valued and len(value) == len(former) == 1 and not after
    if before[-1].startswith("@"):
        return True
    if before[-1] == _stem("uses") and after[:1] in (("for",), ("as",)):
        return True  # one tool for one purpose
    if not _MANY_VALUED.isdisjoint(before):
        return False
    has_one_subject = before[-1] == "is" and not _ONE_VALUED.isdisjoint(before)
    return is_one_valued or has_one_subject


def _is_amount(
    before: Words, number: str, after: Words, is_announced: bool, is_one_valued: bool
) -> bool:
    """Whether a number measures something, unlike one that names a ticket, a flat or a year."""
    if before[-1:] == ("_",) or not _COPULAS.isdisjoint(after):  # part of a name or the subject
        return False
    if not before:
        return is_one_valued
    *rest, last = before
    verb = rest[-1] if rest else ""
    if last in _AMOUNT_VERBS or (last in ("at", "on", "to", "by") and verb in _SCHEDULE_VERBS):
        return True
    if _YEAR.fullmatch(number) and last in ("in", "for", "of"):
        return False
    is_total = (
        verb == _stem("has") and last.endswith("ed") and bool(after)
    )  # "has tried four dishes"
    is_named = not after and (is_one_valued or last in _ONE_VALUED)  # "rent 900"
    return is_total or is_named or (is_announced and (bool(after) or "." in number))


def _is_value(words: Words) -> bool:
    return 0 < len(words) <= MAX_VALUE_WORDS and not any(
        word in _NOT_IN_A_VALUE or word.startswith("@") for word in words
    )


def _is_number(word: str) -> bool:
    return word in _NUMBER_WORDS or _NUMBER.fullmatch(word) is not None
