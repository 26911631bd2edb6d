"""Questions in scripts other than Latin.

A model trained on English sees such texts as strings of letters, and all texts of one script are
then close to each other. Calibration finds these scripts, and only keyword matches are hits there.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Collection, Sequence
from itertools import compress
from typing import Final

from storage.text.languages import word_set
from storage.text.terms import has_unspaced

LATIN: Final = "latin"
OTHER: Final = "other"
"""Stands for all scripts without sample texts."""
SAMPLED: Final = ("cyrillic", "greek", "arabic", "hebrew", "devanagari", "thai", "cjk", "hangul")
"""The first word of the Unicode names of their letters; `cjk` includes Japanese kana."""
LEAST_CHARACTERS: Final = 0.25
"""The share of a question's characters from which single ones are more than chance."""

_STOP_WORDS: Final = word_set(
    "а без бы был была были было в во вы где да для до его её если есть же за зачем и из или "
    "их к как какая какие каким каков какова какое какой какую ко когда кто куда ли мне мой "
    "моя мы на нас наш не но о об он она они оно от по под почему при с сколько со так такое "
    "то ты у чем что это я де з і коли та хто це чи що як яка який από για δεν είναι ένα ένας "
    "η θα και με μια μου να ο οι ποια ποιο ποιος πόσο πότε πού που πώς σε στα στη στην στο "
    "στον τα τη την της τι το τον του των أن أو أين إلى التي الذي على عن في كان كم كيف لا "
    "لماذا ما ماذا متى مع من هذا هذه هل هو هي از است این با به چه در را که איך איפה אני את "
    "היא הוא זה יש כמה לא למה מה מי מתי על עם של और कब कहाँ कहां का कि कितना कितनी की के कैसे "
    "को कौन क्या क्यों ने पर में मेरा मेरी यह से है हैं था"
)
_STOP_CHARACTERS: Final = frozenset(
    "的了是在我你他她们吗呢什么怎哪里谁多少个这那和有也就都要会时候何誰私"
)
_ENDINGS: Final = word_set("니다 니까 습니 입니 합니 나요 어요 가요 인가 있나 어디 언제 무엇 에서")
_HIRAGANA: Final = re.compile("[\u3041-\u309f]+")
_HAN: Final = re.compile("[\u4e00-\u9fff]")
_MOST_CHARACTERS: Final = 16


def script_of(text: str) -> str:
    """The script of most letters at the start of a text."""
    if text.isascii():
        return LATIN
    names = (unicodedata.name(each, "") for each in text[:200] if each.isalpha())
    counts = Counter(name.partition(" ")[0].lower() for name in names)
    counts["cjk"] += counts.pop("hiragana", 0) + counts.pop("katakana", 0)
    ((name, count),) = counts.most_common(1)
    if not count or name == LATIN:
        return LATIN
    return name if name in SAMPLED else OTHER


def content_words(words: Sequence[tuple[str, ...]], text: str) -> list[tuple[str, ...]]:
    """The words of a question without the stop words of these scripts, unless it has no others.

    Many Chinese words are one character, so those are added to the pairs.
    """
    kept = [forms for forms in words if not _is_stop_word(forms[0])]
    single = [(each,) for each in dict.fromkeys(_HAN.findall(text)) if each not in _STOP_CHARACTERS]
    return [*dict.fromkeys((*kept, *single[:_MOST_CHARACTERS]))] or [*words]


def _is_stop_word(word: str) -> bool:
    if len(word) == 2 and has_unspaced(word):
        return (
            word in _ENDINGS
            or _STOP_CHARACTERS.issuperset(word)
            or _HIRAGANA.fullmatch(word) is not None
        )
    return word in _STOP_WORDS or (len(word) == 1 and unicodedata.category(word)[0] == "P")


def is_unread(text: str, unread_scripts: Collection[str]) -> bool:
    """Whether a text is in one of the scripts that the model cannot read."""
    return not text.isascii() and script_of(text) in unread_scripts


def is_keyword_match(words: Sequence[str], held: Sequence[bool]) -> bool:
    """Whether a text that has some of the words of a question is more than a chance hit.

    A word or a pair of characters is enough, whatever else the question says.
    """
    shared = [*compress(words, held)]
    if not all(map(_HAN.fullmatch, shared)):
        return True
    units = [each for each in words if len(each) == 1 or not _HAN.search(each)]
    return bool(shared) and len(shared) >= LEAST_CHARACTERS * len(units)
