"""Recognises messages that say nothing worth keeping in a context, such as "ok, thanks!"."""

from __future__ import annotations

import re
from typing import Final

from node.contexts.tokens import tokenizer
from node.embed.embedder import bundled_token_weights, word_tokens
from storage.text.languages import LANGUAGES, phrases, plain, words_of
from storage.text.lexicon import ANY_NEGATIONS
from storage.text.quotes import is_short
from storage.text.terms import verdict_cache

MAX_PLEASANTRY_CHARS: Final = 80
TELLING_WEIGHT: Final = 13.5
"""Between those of "script" and "continue" below it, and "job" and "broke" above it."""
TRACE_WITHIN_CHARS: Final = 600
_PHRASES: Final = (
    "hi|hello|hey|hiya|yo|good (?:morning|afternoon|evening|night|day)|(?:good)?bye|see (?:you|ya)|"
    "take care|cheers|thanks?|thank you|thx|ty|many thanks|ok(?:ay)?|k|yes|yeah|yep|yup|"
    "no|nope|sure|"
    "great|good|nice|cool|fine|perfect|awesome|excellent|wonderful|lovely|alright|all right|right|"
    "got it|noted|understood|done|will do|i see|makes sense|sounds (?:good|great)|looks good|lgtm|"
    "please|go (?:on|ahead)|continue|(?:do|try|commit|push) (?:it|that|this)|proceed|lol|haha|"
    "hm+|oh|ah|wow|sorry|of course|certainly|"
    "you(?:'re| are) welcome|no (?:problem|worries)|my pleasure|any ?time|(?:glad|happy) to help|"
    "how are you(?: doing)?|(?:how|what) (?:can|may) i (?:help|do for|assist)(?: you)?(?: with)?|"
    "(?:is there )?anything else(?: i can (?:help|do)(?: you)?(?: with| for you)?)?|"
    "have a (?:nice|good|great) (?:day|one|weekend)|that(?:'?s| is| was) (?:all|it|great|helpful)|"
    "that helps|i'll (?:remember that|keep that in mind)|for (?:your|the) help|"
    "there|again|today|a lot|so much|very much|you too|and|"
    "hallo|guten (?:tag|morgen|abend)|moin|servus|tschuss|danke(?:schon)?|vielen dank|schon|bitte|"
    "ja|nein|gut|super|prima|alles klar|verstanden|notiert|gerne?|geschehen|"
    "bonjour|bonsoir|salut|au revoir|merci|beaucoup|oui|non|d'accord|parfait|de rien|"
    "(?:c'est )?note|"
    "hola|buenos dias|buenas(?: tardes| noches)?|adios|(?:muchas )?gracias|si|vale|"
    "perfecto|de nada|"
    "entendido|anotado|ciao|buongiorno|buonasera|grazie|mille|va bene|perfetto|prego|capito|"
    "ola|oi|bom dia|boa (?:tarde|noite)|tchau|(?:muito )?obrigad[oa]|sim|nao|perfeito|certo|"
    "hoi|goede(?:morgen|middag|navond)|doei|bedankt|dank (?:je|u)(?: wel)?|dankjewel|nee|oke|"
    "graag gedaan"
)
_PLEASANTRY: Final = re.compile(rf"(?:\W*\b(?:{_PHRASES})\b)*\W*")
_DIGIT: Final = re.compile(r"\d")
_OF_A_STATEMENT: Final = ANY_NEGATIONS | frozenset(
    word for language in LANGUAGES for word in phrases(language.first_person)
) - {"me"}  # as in "let me know"
_TRACE: Final = re.compile(
    r"^\s*(?:Traceback \(|File \".*\", line \d|at [\w.$<>]+ ?\(.*\)$|#\d+ +0x)", re.MULTILINE
)


@verdict_cache
def is_pleasantry(text: str, /) -> bool:
    """Whether a text is only greetings, thanks and acknowledgements."""
    return len(text) <= MAX_PLEASANTRY_CHARS and _PLEASANTRY.fullmatch(plain(text)) is not None


@verdict_cache
def says_little(text: str, /) -> bool:
    """Whether a remark means something only at its time, as "That sounds delicious!" does.

    It is short, and has no number and no word that the bundled model finds telling. That model
    knows mainly English, and finds most words of other languages telling. Facts and promises come
    in plain words too, so what speakers say about themselves, or deny, always counts.
    """
    if not is_short(text) or _DIGIT.search(text):
        return False
    if any(_is_telling(word) for word in text.split()):
        return False
    return _OF_A_STATEMENT.isdisjoint(words_of(text))


def _is_telling(word: str) -> bool:
    return bool(bundled_token_weights()[[*word_tokens(tokenizer(), word)]].max() >= TELLING_WEIGHT)


def is_trace(text: str) -> bool:
    """Whether a text begins with a stack trace, or soon comes to one."""
    return _TRACE.search(text, 0, TRACE_WITHIN_CHARS) is not None
