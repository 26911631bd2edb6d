"""Finds the proper names in an English sentence, by capitalisation.

Each name is replaced by one private-use character, so that the patterns in `relations.py` are
ordinary regular expressions. A statistical tagger would find more, but needs a model download.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from storage.text.entity_names import MAX_NAME, refusal_of_name

NAME: Final = "[\ue000-\ue0ff]"
"""Matches the placeholder of a name."""
_FIRST_MARK: Final = 0xE000
MAX_SENTENCE: Final = 500
"""Characters of the longest sentence that is read; it cannot have more names than placeholders."""
MAX_WORDS: Final = 6

_TITLES: Final = "Dr Mr Mrs Ms Mx Prof Professor Sir"
_WORD: Final = re.compile(
    r"(?<![\w/@.\\])(?:(?:St|[A-Z])\.(?= [A-Z])|&(?= )"
    r"|\w+(?:(?:[.-]|'(?!(?:s|m|re|ve|ll|d|t)\b))\w+)*[+#]*)"
)
_PARTICLES: Final = "van von de der den da di del la le bin al &"
_WITH_OF: Final = "University Bank Department Ministry Institute Museum College School Republic"
_COMMON: Final = f"""{_TITLES}
I a an the and or but if so then we you he she they it this that these those my your our their his
her its who what when where why how which whose here there yes no not all any some none each every
both many most few several one two three everyone everybody someone somebody nobody anyone nothing
something everything people others in on at to of for from with by as about after before since until
during while because although though however also still yet now today yesterday tomorrow tonight
currently recently finally actually apparently unfortunately luckily meanwhile later earlier last
next first second once again maybe perhaps sometimes often usually always never just only even well
please thanks thank hi hello hey dear ok okay sure sorry great good nice oh wow congratulations
is are was were am be do does did has have had can could should would must might shall let don isn
ask tell call email ping meet met see saw visit visited contact invite remind remember note check
use used add added fix fixed try run send sent write read make get got go went take talk talked
spoke asked told called meeting according unless whether suppose imagine fyi btw ps todo
monday tuesday wednesday thursday friday saturday sunday
"""
_MONTHS: Final = """
january february march april may june july august september october november december
"""
_ROLES: Final = "ceo cto cfo coo cio vp pm hr qa am head director"
_NEVER: Final = frozenset(_COMMON.lower().split())
"""Words that are capitalised for other reasons, and begin no name."""
_NOT_ALONE: Final = frozenset([*_MONTHS.split(), *_ROLES.split(), "will"])
"""Words that count only within a longer name: "Will Smith" is one, but "Will it rain?" has none."""


class Sentence(NamedTuple):
    """A sentence, and the same with a placeholder for each name."""

    text: str
    masked: str
    names: Sequence[str]

    def name(self, mark: str) -> str:
        """The name that a placeholder stands for."""
        return self.names[ord(mark) - _FIRST_MARK]

    def unmasked(self, part: str) -> str:
        """A part of `masked` with its names."""
        return re.sub(NAME, lambda mark: self.name(mark[0]), part)


def read_sentence(text: str) -> Sentence:
    """Find the names in a sentence of at most MAX_SENTENCE characters."""
    plain = re.sub(rf"{NAME}|\*\*|\[\[|\]\]", "", text.replace("\u2019", "'"))
    plain = " ".join(plain.split()).lstrip("-*> ")
    plain = re.sub(rf"\b(?:{'|'.join(_TITLES.split())})\.? (?=[A-Z])", "", plain)
    plain = re.sub(r"\b(Inc|Corp|Ltd|Co|Jr|Sr)\.(?=,| [a-z])", r"\1", plain)
    names: list[str] = []
    masked = ""
    done = 0
    for start, end in _spans(plain):
        masked += plain[done:start] + chr(_FIRST_MARK + len(names))
        names.append(plain[start:end])
        done = end
    return Sentence(text, masked + plain[done:], names)


def _spans(text: str) -> Iterator[tuple[int, int]]:
    """The start and end of each name: a run without the common words and particles at its ends."""
    for run in _runs(text):
        while run and not _may_begin_or_end(run[0].group()):
            del run[0]
        while run and not _may_begin_or_end(run[-1].group()):
            del run[-1]
        if not 1 <= len(run) <= MAX_WORDS:
            continue
        start = run[0].start()
        end = run[-1].end()
        name = text[start:end]
        if name.lower() in _NOT_ALONE or len(name) > MAX_NAME or len(name) == 1:
            continue
        if refusal_of_name(name, "person") is None:
            yield start, end


def _runs(text: str) -> Iterator[list[re.Match[str]]]:
    """Adjacent capitalised words, with the particles between them."""
    run: list[re.Match[str]] = []
    for word in _WORD.finditer(text):
        if run and (
            text[run[-1].end() : word.start()] != " "
            or not _continues(run[-1].group(), word.group())
        ):
            yield run
            run = []
        if run or _is_capitalised(word.group()):
            run.append(word)
    yield run


def _continues(last: str, word: str) -> bool:
    if word == "of":
        return last in _WITH_OF.split()
    return word in _PARTICLES.split() or (_is_capitalised(word) and word != "I")


def _is_capitalised(word: str) -> bool:
    return word[0].isupper() or (word[0].islower() and word[1:2].isupper())  # also iPhone


def _may_begin_or_end(word: str) -> bool:
    is_acronym = len(word) > 1 and word.isupper() and word not in ("OK", "FYI", "BTW", "TODO", "PS")
    return _is_capitalised(word) and (is_acronym or word.lower() not in _NEVER)
