"""Subjects on which a new statement often shares no word with the old one.

The ranking and the context of a session both use them to find what someone said later.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from storage.text.languages import plain
from storage.text.terms import text_cache


class Subject(NamedTuple):
    """The patterns of one subject. The ranking uses those that have `asks`."""

    mentions: str
    """A statement that may be on it, in the form of `plain`. The pattern is generous."""
    asks: str = ""
    """A question for its present value, in the same form."""
    replaces: str = ""
    """A sentence, as it is written, that gives it a new value beyond much doubt."""


NAME: Final = (
    r"(?:the |an? )?(?!(?:mon|tues|wednes|thurs|fri|satur|sun)day)(?-i:[A-ZÀ-Þ\d]|[a-z][A-Z])"
)
"""The start of a name or number, in a pattern that ignores case."""

SUBJECTS: Final = {
    "home": Subject(
        r"\b(?:live|living|lives|based) (?:in|at|on|near)\b|\b(?:moved|moving|relocated)\b|"
        r"(?<!mail )\b(?:address|adresse|adres|direccion|indirizzo|endereco)\b|"
        r"\b(?:ship|deliver|send) (?:\w+ ){0,3}to\b|wohne|gezogen|anschrift|lieferadresse|habite|"
        r"demenag|\bviv(?:o|imos) (?:en|a|in|em)\b|\bmud(?:e|ei|amos|ado)\b|\babito|trasferit|"
        r"\bmoro\b|morada|\bwoon|verhuis",
        r"\b(?:lives?|based|located|wohn\w+|habit\w+|vivo|abito|woon\w*)\b|"
        r"\b(?:my|our|s|home|postal|shipping|delivery|current) (?:address|adresse)\b|"
        r"\bwhere is (?:\w+ )?(?:home|office|flat|apartment|house)",
        rf"\b(?:moved|relocated) (?:house |back |over |out )?(?:in)?to {NAME}|\bmoved in\b|"
        r"\bnew (?:flat|apartment|house|address|home|place) (?:is|at|in|on)\b|"
        rf"\bsettled in {NAME}|\bnow (?:lives?|living|based)\b|gezogen\b|déménagé|\bmud(?:é|ado)|"
        r"trasferit|verhuisd",
    ),
    "work": Subject(
        r"\bwork(?:s|ing)? (?:as|at|for)\b|\b(?:job|employer|retired|promoted|joined)\b|"
        r"started (?:at|working)|arbeite|\bstelle\b|\bberuf|travaille|emploi|\btrabaj|\blavor|"
        r"\btrabalh|\bwerk\b|\bbaan\b",
        r"\b(?:job|employer|profession|occupation|arbeitet?|travaille|trabajo)\b|"
        r"\bwork(?:s|ing)?(?: for| as)?",
        r"\b(?:new|changed|switched) (?:jobs?|employers?|careers?|role|position)\b|"
        rf"\b(?:joined|first day at|start(?:ed)? at|hired (?:by|at)) {NAME}(?!\w+ to )|"
        rf"\bbeen (?:at|with) {NAME}\w+ since\b|"
        r"\b(?:started working|now works?|now working) (?:at|as|for)\b|\bpromoted to\b|"
        r"\bI (?:have |just )?(?:quit|resigned|retired)(?:$|[,.]| and| my job)|neue Stelle",
    ),
    "diet": Subject(
        r"\bveg(?:an|etari)|pescatarian|\b(?:meat|fish|keto|diet|fleisch|fisch|viande|poisson|"
        r"carne|pescado|pesce|peixe|vlees|vis)\b",
        r"\bveg(?:an|etari\w+)|\bdiet\b|\beat (?:meat|fish)",
        r"\b(?:started|stopped|quit|gave up|given up|now) (?:eat(?:ing)? )?(?:meat|fish)\b|"
        r"\b(?:went|gone|became|turned|now|no longer) (?:a )?(?:vegan|vegetarian|pescatarian)",
    ),
    "name": Subject(
        r"\bmy name\b|\bcall me\b|\bgo by\b|hei(?:ss|ß)e|mein name|nenn\w* (?:sie )?mich|appelle|"
        r"\bllam(?:o|ame)\b|\bchiam(?:o|ami)\b|\bcham[eo]\b|ik heet|noem m"
    ),
    "size": Subject(
        r"\bsize\b|gro(?:ss|ß)e\b|pointure|taille|chausse|\btalla|\btaglia|tamanho|maat\b"
    ),
    "phone": Subject(
        r"\b(?:phone|mobile|cell|my(?: new)?) number|nummer\b|\bnumero\b|telefon",
        r"\b(?:phone|mobile|cell|my) number|(?:telefon|handy)nummer",
        r"\b(?:new (?:\w+ )?number|(?:call|reach|text) me)\b.*\d{3}",
    ),
    "email": Subject(r"\w@\w|\bmy (?:new )?e-?mail", r"\be-?mail(?: address)?"),
    "bank": Subject(
        r"bank\b|\bbanking\b|\bmy account to\b|\bkonto|banque|\bbanc[oa]\b",
        r"\b(?:bank|banque|banc[oa])\b",
        r"\b(?:moved|transferred|switched) (?:all )?(?:my|our) (?:\w+ )?(?:accounts?|savings|money)"
        rf" (?:over )?to\b|\bopened an? (?:\w+ )?account (?:with|at) {NAME}|\bnow bank\b|"
        r"\b(?:switched|moved|changed) (?:over )?to (?:\w+ ?)?bank\b",
    ),
    "car": Subject(
        r"\bdrive an?\b|\b(?:my|a|new) car\b|\b(?:auto|voiture|coche|macchina|carro)\b",
        r"\b(?:car|vehicle|drives?|auto|voiture|coche)\b",
        r"\btraded (?:\w+ ){1,3}in for\b|\bnow driv(?:es?|ing) an?\b",
    ),
    "doctor": Subject(
        r"\b(?:doctor|gp|physician|hausarzt\w*)\b", r"\b(?:doctor|gp|physician|hausarzt\w*)\b"
    ),
    "dentist": Subject(r"\b(?:dentist|teeth|dental|zahnarzt\w*)\b", r"\bdentist|zahnarzt\w*"),
    "lead": Subject(
        r"\b(?:boss|manager|supervisor|team lead(?:er)?|reports? to)\b",
        r"\bwho\b.*\b(?:boss|manager|supervisor|lead(?:er)?|report to)|"
        r"\bwho (?:leads|manages|runs|is in charge of) (?:me|.*\bteam)",
        rf"\b(?:now|since\b.*) report(?:s|ing)? to {NAME}|\breport(?:s|ing)? to \w+ now\b|"
        r"\bnow (?:in charge of|leads|leading|manages|runs|heads) (?:the|our|my) team\b|"
        r"\b(?:took|taken) over (?:the |our |as )(?:team|lead|manager)",
    ),
    "meeting": Subject(r"\b(?:meeting|sync)\b", r"\b(?:when|day|time)\b.*\b(?:meeting|sync)\b"),
    "money": Subject(r"\b(?:euros?|dollars?|pounds|francs|franken|currency|usd|eur|gbp|chf)\b"),
    "budget": Subject(r"budget|presupuesto|orcamento"),
    "language": Subject(
        r"\b(?:in|auf|en|em|het) (?:engl|german|french|spanish|italian|dutch|portug|deutsch|"
        r"franc|angl|espan|ingl|neder|engels)"
    ),
    "length": Subject(
        r"\b(?:brief|briefly|concise|short|shorter|detailed|longer|kurz|ausfuhrlich)\b.*"
        r"\b(?:answer|repl|respon|expl|antwort)|\b(?:answer|repl|respon|expl|antwort|be\b).*"
        r"\b(?:brief|concise|short|detail|longer|kurz|ausfuhrlich)"
    ),
    "units": Subject(r"\b(?:metric|imperial|celsius|fahrenheit)\b"),
    "contact": Subject(
        r"\b(?:contact|reach|call|text|e-?mail) me\b|\bby (?:phone|e-?mail|sms|text)\b"
    ),
    "partner": Subject(
        r"\b(?:married|divorced|engaged|broke up|(?:i'?m|am) single|verheiratet|geschieden)\b"
    ),
    "age": Subject(
        r"\bi(?:'?m| am| turned| just turned) \d\d?\b|years old|jahre alt|\d (?:ans|anos|anni)\b"
    ),
    "school": Subject(r"\b(?:\w+th|in) grade\b|\bin year \d|\bklasse\b"),
}
MENTIONS: Final = {name: re.compile(each.mentions) for name, each in SUBJECTS.items()}
REPLACES: Final = {
    name: re.compile(each.replaces, re.IGNORECASE)
    for name, each in SUBJECTS.items()
    if each.replaces
}
_END: Final = (
    r"(?: (?:do|does|am|is|are) .{1,30} (?:use|have|own|see|drive|with|at|for|on|go to))?"
    r"(?: (?:now|currently|these days|again|in|at|with|on|held|ich|\w+ ich))?\W*$"
)
"""What may follow the subject. "Where is my car parked?" does not ask which car it is."""
_ASKS: Final = {
    name: re.compile(f"(?:{each.asks}){_END}") for name, each in SUBJECTS.items() if each.asks
}


@text_cache
def asked_subjects(question: str) -> tuple[str, ...]:
    """The subjects whose value a short question asks for."""
    text = plain(question)
    if text.startswith(("why ", "how ")):
        return ()
    return tuple(name for name, pattern in _ASKS.items() if pattern.search(text))
