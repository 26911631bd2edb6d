"""The classes of words that the rules on statements know, in lower case.

They are English unless they say otherwise. `languages` has the words of dates and questions for
each supported language.
"""

from __future__ import annotations

from typing import Final

from storage.text.languages import word_set

# Words without a meaning of their own

FILLERS: Final = word_set(
    "a an the is are am be being been do does have has s d it its that which there of "
    "at on in for to as by with and i my me mine we our us user users really very just always "
    "every each please note remember reminder fyi actually happen happens occur occurs held "
    "take takes place go goes out when where what use uses used using der die das den dem des "
    "ein eine einen ist sind ich mein meine wir am im le la les un une est je mon el los las "
    "es mi il lo het een ik mijn"
)
"""Words of any language that do not change what a text says."""
NEUTRAL: Final = word_set(
    "now nowadays these days today yesterday last this next week month year recently actually so "
    "well update by the way btw oh and but since then as of from on in jetzt inzwischen also just "
    "finally please it its them that everything a an my our me us is are was were be been has have "
    "had ve s m re to at for with over up down back out off all old one every each no longer "
    "got get went gone go use using see meet together take place signed registered picked write "
    "send call reach rid pushed rose fee price"
)
"""Words that give the report of a change no topic."""
LIKING: Final = word_set(
    "like likes liked love loves prefer prefers preferred preference enjoy enjoys favourite "
    "favorite favours favors fond fan"
)
"""Words that count as one."""

# Opposites

NEGATIONS: Final = word_set("not no never cannot cant doesnt dont isnt wasnt wont without")
"""Contractions are without their apostrophe."""
ANY_NEGATIONS: Final = NEGATIONS | word_set(
    "none nothing nobody neither nor t nicht kein keine keinen nie ohne ne pas jamais sans non mai "
    "senza nunca sin nao sem niet geen nooit zonder не нет никогда без δεν όχι 不 没 無 无"
)
"""Words that may negate in some language; "t" is what is left of "n't"."""
CORRECTING: Final = word_set(
    "actually correction typo wrong mistake meant revert undo korrektur falsch eigentlich erreur "
    "correccion correzione correcao correctie eigenlijk"
)
"""Words with which people take something back, in any language."""
NEGATING_NOTHING: Final = "do_not_forget dont_forget not_only no_doubt no_problem never_mind"
"""Idioms, with `_` between their words."""
ANTONYMS: Final = (
    ("enabled", "disabled"),
    ("allow", "deny"),
    ("accept", "reject"),
    ("always", "never"),
    ("on", "off"),
    ("true", "false"),
)

# Numbers

NUMBERS: Final = word_set("zero one two three four five six seven eight nine ten eleven twelve")
NUMERALS: Final = NUMBERS | word_set(
    "twenty thirty forty fifty hundred thousand million once twice half first second third"
)
AMOUNTS: Final = NUMBERS - {"zero", "one"} | word_set("twice third fourth fifth sixth")
"""Those that are rarely anything but a value; "one" and "first" often are."""

# Changes, beside the plain words for one in `Language.changes`

EVENTS: Final = word_set("new started bought joined updated left currently sold")
"""Words of `Language.changes` that just as often report something additional."""
ENDINGS: Final = (
    "stopped stop quit left ended finished sold cancelled canceled called_off call_off gave_up "
    "given_up came_off no_longer anymore died passed_away divorced broke_up split_up last_day "
    "former formerly abgesetzt aufgehört gekündigt verkauft abgesagt verlassen gestorben getrennt "
    "nicht_mehr arrêté quitté vendu annulé décédé dejé dejado dejó cancelado vendí murió ya_no "
    "smesso lasciato venduto annullato parei parou deixei já_não gestopt verkocht niet_meer"
)
"""Phrases that report the end of something, in any language."""
FAINT_CHANGES: Final = (
    "got_rid_of pushed taken_over replaces hired settled opened first_day resigned retired went "
    "gone turned since"
)
"""These report a change only if more than their meaning ties them to an earlier statement."""
AMOUNT_CHANGES: Final = word_set(
    "increased decreased raised lowered reduced extended adjusted changed moved moving switched "
    "updated rescheduled postponed pushed improved dropped grown reached brings"
)
"""Verbs that give an amount or a date a new value."""
STATE_CHANGES: Final = (
    "currently now recently lately updated changed switched replaced instead previously formerly "
    "no_longer not_anymore"
)
"""Phrases that set the present against an earlier state."""
OTHER_TIMES: Final = word_set(
    "was were had did will would formerly previously longer anymore stopped quit"
)
"""Words that place a statement in the past or the future."""
DOUBTS: Final = NEGATIONS | word_set(
    "formerly former previously once used until instead anymore was were left from now maybe "
    "perhaps might"
)
"""Words that, added to a sentence, may end or deny what it said."""

# People

SPEAKERS: Final = word_set("i we ich wir je j nous yo io eu ik wij")
"""The first person as a subject, in any language."""
THIRD_PERSONS: Final = word_set("he she they his her their")
GROUPS: Final = word_set("company team office project")
RELATIVES: Final = word_set(
    "wife husband partner girlfriend boyfriend sister brother mother mum mom father dad parents "
    "son daughter kids aunt uncle cousin grandma grandpa friend friends colleague neighbour "
    "neighbor roommate cat dog"
)
"""Those whom a speaker tells of, besides themselves."""

# Abbreviations

ABBREVIATIONS: Final = word_set("dr mr mrs ms mx prof st nr vs")
"""Their full stop ends no sentence."""
CLOSING_ABBREVIATIONS: Final = word_set("inc corp ltd co jr sr etc approx")
"""Their full stop ends a sentence unless a word in lower case follows."""
