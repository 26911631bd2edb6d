"""Recognises messages that say nothing worth keeping in a context, such as "ok, thanks!"."""

from __future__ import annotations

import re
from typing import Final

from node.contexts.tokens import tokenizer
from node.embed.embedder import bundled_token_weights, word_tokens
from storage.text.languages import plain, words_of
from storage.text.passage_pool import PASSAGE_BYTES
from storage.text.quotes import is_short
from storage.text.terms import verdict_cache

TELLING_WEIGHT: Final = 13.5
"""Between those of "script" and "continue" below it, and "job" and "broke" above it."""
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
_STATES_FACT: Final = re.compile(
    r"\b(?:i|my|we|our|not?|never|\w+n't|got|\w{3,}ed)\b"
    r"|(?<!\bthat)(?<!\byou)(?:'s|'re| is| are| was| were| has| had| will)\b"
)
"""Facts come in plain words too: "Dad is gone", "got the job". "That's nice" is none."""
_TRACE: Final = re.compile(
    r"^\s*(?:Traceback \(|File \".*\", line \d|at [\w.$<>]+ ?\(.*\)$|#\d+ +0x)", re.MULTILINE
)


@verdict_cache
def is_pleasantry(text: str, /) -> bool:
    """Whether a text is only greetings, thanks and acknowledgements."""
    return is_short(text) and _PLEASANTRY.fullmatch(plain(text)) is not None


@verdict_cache
def says_little(text: str, /) -> bool:
    """Whether a remark means something only at its time, as "That sounds delicious!" does.

    It is short, states nothing, and has no number and no word that the bundled model finds telling.
    That model knows mainly English, so remarks in other languages mostly stay.
    """
    if not is_short(text) or any(map(str.isdigit, text)):
        return False
    return not (_STATES_FACT.search(plain(text)) or any(map(_is_telling, text.split())))


def _is_telling(word: str) -> bool:
    if not all(map(str.isascii, words_of(word))):  # the weights of other scripts mean little
        return True
    return bool(bundled_token_weights()[[*word_tokens(tokenizer(), word)]].max() >= TELLING_WEIGHT)


def is_trace(text: str) -> bool:
    """Whether a text begins with a stack trace, or soon comes to one."""
    return _TRACE.search(text, 0, PASSAGE_BYTES) is not None
