"""Recognises messages that say nothing worth keeping in a context, such as "ok, thanks!"."""

from __future__ import annotations

import re
from typing import Final

from storage.text.languages import plain

MAX_PLEASANTRY_CHARS: Final = 80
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
_TRACE: Final = re.compile(
    r"^\s*(?:Traceback \(|File \".*\", line \d|at [\w.$<>]+ ?\(.*\)$|#\d+ +0x)", re.MULTILINE
)


def is_pleasantry(text: str) -> bool:
    """Whether a text is only greetings, thanks and acknowledgements."""
    return len(text) <= MAX_PLEASANTRY_CHARS and _PLEASANTRY.fullmatch(plain(text)) is not None


def is_trace(text: str) -> bool:
    """Whether a text begins with a stack trace, or soon comes to one."""
    return _TRACE.search(text, 0, TRACE_WITHIN_CHARS) is not None
