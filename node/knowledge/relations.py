"""Finds plain relations in English sentences: who works where, lives where, owns or uses what.

The rules prefer silence to a wrong fact. A verb counts only if its subject comes right before it,
so negations, plans and modal verbs match nothing. Questions and conditions are skipped, and so is
a pronoun that could mean two people. Pure functions.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from node.knowledge.proper_names import NAME, Sentence
from storage.text.entity_names import UNKNOWN

PERSON, ORGANIZATION, PLACE = "person", "organization", "place"


class Kind(NamedTuple):
    """A kind of relation."""

    link_type: str | None
    subject_type: str = UNKNOWN
    object_type: str = UNKNOWN
    claim: tuple[str, str, str] | None = None
    """Aspect, key and verb of the claim that states it too."""
    is_reversed: bool = False
    """Whether the link points from the object to the subject."""


class Relation(NamedTuple):
    """A statement about a name; `object` is a name too, unless the kind has no link type."""

    subject: str
    kind: Kind
    object: str
    sentence: str


WORKS_AT: Final = Kind("works_at", PERSON, ORGANIZATION, ("work", "employer", "works at"))
REPORTS_TO: Final = Kind("reports_to", PERSON, PERSON, ("work", "manager", "reports to"))
LIVES_IN: Final = Kind("lives_in", PERSON, PLACE, ("life", "home", "lives in"))
LOCATED_IN: Final = Kind("located_in", UNKNOWN, PLACE, ("place", "location", "is based in"))
MARRIED_TO: Final = Kind("married_to", PERSON, PERSON, ("family", "spouse", "is married to"))
MANAGES: Final = Kind("manages", PERSON)
KNOWS: Final = Kind("knows", PERSON)
RELATED: Final = Kind("related_to", PERSON)
ROLE: Final = Kind(None, PERSON, claim=("work", "role", "is"))
PREFERENCE: Final = Kind(None, PERSON, claim=("preferences", "", ""))

_ADVERBS: Final = (
    "(?: (?:also|now|still|currently|recently|just|already|then|both|actually|really|mostly"
    "|mainly|directly|finally|usually|originally|remotely|first|later))*"
)
_IS: Final = f"(?:is|are|am|(?:has|have) been){_ADVERBS}"
_WAS: Final = f"(?:is|are|am|was|were|(?:has|have) been){_ADVERBS}"
_JOB: Final = r"(?:an?|the) [\w-]+(?: [\w-]+){0,3}?"
_VERBS: Final = {
    rf"(?:works?|{_IS} working|(?:has|have) worked(?=.* since )){_ADVERBS}"
    rf"(?: as {_JOB})? (?:at|for)|{_IS} employed (?:at|by)"
    rf"|(?:started|began) (?:working |work |a (?:new )?job )?at"
    rf"|joined|got a (?:new )?job at|(?:was|were) hired by|teach(?:es)?(?: \w+)? at": WORKS_AT,
    rf"reports?{_ADVERBS} to|{_IS} reporting to|works? under": REPORTS_TO,
    rf"(?:lives?|resides?|{_IS} living|(?:has|have) lived(?=.* since )|settled) in"
    rf"|(?:moved|relocated)(?: back)?(?: from {NAME})? to": LIVES_IN,
    rf"{_IS} (?:based|located|headquartered|situated) in|{_IS} (?:an?|the) (?:[\w-]+ )?"
    r"(?:city|town|village|company|firm|startup|bank|school|university|hospital) in"
    r"|(?:has|have) (?:its headquarters|an office|offices) in": LOCATED_IN,
    rf"{_IS} the capital of": LOCATED_IN,
    r"works? in": Kind("related_to", PERSON, PLACE, ("work", "location", "works in")),
    rf"{_IS} married to|married": MARRIED_TO,
    r"(?:was|were) born in": Kind("related_to", PERSON, PLACE, ("life", "born", "was born in")),
    rf"{_IS} from|comes? from|grew up in": Kind(
        "related_to", PERSON, PLACE, ("life", "origin", "is from")
    ),
    rf"(?:study|studies|studied|{_IS} studying)(?: \w+){{0,2}}? at|graduated from": Kind(
        "studied_at", PERSON, ORGANIZATION
    ),
    r"(?:co-?)?founded": Kind("founded", PERSON, ORGANIZATION),
    rf"{_WAS} (?:co-?)?founded(?: in \d+)? by": Kind("founded", ORGANIZATION, PERSON, None, True),
    rf"manages?|leads?|heads?|supervises?|{_IS} (?:in charge of|responsible for|leading)": MANAGES,
    rf"{_IS} (?:managed|led|headed|run) by": Kind("manages", UNKNOWN, PERSON, is_reversed=True),
    rf"works? on|{_IS} working on|contributes? to": Kind("works_on", PERSON),
    rf"knows?|met(?: with)?|works? with|{_IS} friends with": KNOWS,
    rf"{_IS} (?:an? )?members? of": Kind("member_of"),
    rf"{_IS} (?:an? )?(?:part|subsidiary|division|component) of|belongs? to": Kind("part_of"),
    r"owns?|acquired|bought": Kind("owns"),
    rf"{_IS} owned by|{_WAS} (?:acquired|bought) by": Kind("owned_by"),
    r"built|created|developed|designed|wrote": Kind("built"),
    rf"{_WAS} (?:built|created|developed|designed|made) by": Kind("built", is_reversed=True),
    rf"{_WAS} (?:written|authored) by": Kind("authored_by"),
    rf"{_IS} maintained by": Kind("maintains", is_reversed=True),
    rf"uses?|{_IS} using|runs? on|{_WAS} (?:written in|built (?:with|on)|hosted on|deployed on)"
    rf"|(?:switched|migrated)(?: from {NAME})? to": Kind("uses"),
    r"depends? on|rel(?:y|ies) on": Kind("depends_on"),
    rf"{_IS} blocked by": Kind("blocks", is_reversed=True),
    r"requires?|needs?": Kind("requires"),
    r"replaces|replaced|supersedes": Kind("supersedes"),
    r"supports": Kind("supports_claim"),
    r"contains?|includes?": Kind("contains"),
    **{
        f"{verb}s?": Kind(f"{verb}s")
        for verb in ("block", "implement", "maintain", "inform", "trigger", "produce", "consume")
    },
}
_AFTER_NAME: Final = (
    r"(?:and|but|for|in|at|as|since|to|on|with|from|last|now|team|project|service|app|library"
    r"|database|framework|group)\b"
)
"""What may follow "the Name" if the name is the object, unlike in "the Tokyo office"."""
_OBJECTS: Final = (
    rf"(?:the (?={NAME}(?! (?!{_AFTER_NAME})[a-z])))?"
    rf"(?P<objects>{NAME}(?:(?:, {NAME})*,? and {NAME}"
    r"(?=$|[.,;!]| (?:and|for|in|at|as|since|to|on)\b))?)(?!'s)"
)
_PATTERNS: Final = [
    (re.compile(rf"(?<= )(?:(?:has|have){_ADVERBS} )?(?:{verbs}) {_OBJECTS}"), kind)
    for verbs, kind in _VERBS.items()
]
_BOSS: Final = "manager|boss|supervisor"
_SPOUSE: Final = "wife|husband|spouse"
_KIN: Final = (
    f"{_BOSS}|{_SPOUSE}|partner|sister|brother|mother|father|mom|mum|dad|son|daughter|cousin|aunt"
    "|uncle|grandmother|grandfather|friend|colleague|coworker|neighbou?r|mentor|assistant|doctor"
    "|dog|cat"
)
_OWNER: Final = rf"(?:(?P<owner>{NAME})'s|\b(?P<whose>(?i:my|his|her)))(?: best| new)?"
_KINSHIPS: Final = (
    re.compile(
        rf"{_OWNER} (?P<kin>{_KIN})(?:'s name is| is(?: called| named)?|,)? (?P<other>{NAME})(?!'s)"
    ),
    re.compile(rf"(?P<other>{NAME})(?: {_IS}|,) {_OWNER} (?P<kin>{_KIN})\b(?!')"),
    re.compile(
        rf"(?P<other>{NAME})(?: {_IS}|,) (?:an?|the) (?P<kin>{_KIN}) of (?P<owner>{NAME})(?!'s)"
    ),
)
_TRADES: Final = (
    r"(?:[\w-]*(?:[eo]r|ist|ian|ant|ent|yst|ect)|C[A-Z]O|VP|(?:head|VP|director) of (?:\w+|"
    rf"{NAME})|(?:Head|Director) of {NAME}"
    r"|head|lead|chef|nurse|intern|employee|coach|pilot|chair)"
)
_POSITION: Final = re.compile(
    rf"(?:(?<= )(?:{_IS}|works?{_ADVERBS} as) |(?<={NAME}), )"
    r"(?P<role>(?:(?:an?|the) )?(?:(?!former|ex-|not\b|no\b|never)[\w-]+ ){0,2}?"
    rf"{_TRADES}(?= at)|(?:the )?(?:C[A-Z]O|(?:co-?)?founder|president|director|chair)(?= of))"
    rf" (?:at|of) (?:the )?(?P<employer>{NAME})(?!'s)"
)
_TRADE: Final = re.compile(
    rf"(?<= )(?:{_IS}|works?{_ADVERBS} as) (?P<role>an? (?:(?!former|ex-)[\w-]+ ){{0,2}}"
    r"(?:engineer|developer|programmer|designer|architect|scientist|analyst|researcher|teacher"
    r"|professor|student|doctor|nurse|dentist|lawyer|accountant|consultant|writer|journalist|artist"
    r"|musician|photographer|chef|pilot|electrician|carpenter|farmer|(?:product|project) manager))"
    r"(?=$|[.,;!]| (?:and|but|in|from|who)\b)"
)
_LEADING: Final = re.compile(
    rf"(?:(?P<pronoun>I|He|She)|(?P<names>{NAME})) "
    r"(?!.*(?:n't|\b(?:not|never|to|who|that|will|would|can|could|may|might|should|must|said)\b))"
)
"""The subject of a clause with an unknown verb, which a later "and" continues."""
_NO_JOB: Final = re.compile(r"(?:student|customer|client|patient|visitor|user|member|ever)$")
_LIKING: Final = re.compile(
    rf"(?<= )(?P<verb>(?:like|love|prefer|enjoy|hate|dislike)s?|{_IS} allergic to) "
    r"(?!(?:it|that|this|you|them|him|her|how|what|the idea)\b)(?P<what>[^.,;!]{2,80})(?=$|[.,;!])"
)
_IN_PLACE: Final = re.compile(rf" in (?P<place>{NAME})(?!'s)")
_SUBJECT: Final = re.compile(
    rf"(?:(?<!\w)(?P<pronoun>I|(?i:he|she|it))"
    rf"|(?P<preposition>\b(?:of|from|at|in|with|for|to|by|like) (?:the )?)?"
    rf"(?P<names>{NAME}(?: and {NAME})?)"
    rf"(?: (?:from|at|of) {NAME}|, (?!who |which )[^,]+,|, (?:who|which) [^,]+,| \([^)]*\)|,"
    rf"|(?P<relative>,? (?:who|which)))?|(?P<same>,? (?:and|but)|,)){_ADVERBS} $"
)
_UNSURE: Final = re.compile(
    r"\?|\b(?:if|unless|whether|maybe|perhaps|probably|suppose|imagine|wish|hope|doubt|rumou?r"
    r"|untrue|false|not true|(?:n't|not) (?:think|believe|sure)|neither|nor|until|denie[sd])\b"
    r"|n't (?:think|believe)",
    re.IGNORECASE,
)
_SHORT_FORMS: Final = {"I'm": "I am", "I've": "I have", "he's": "he is", "He's": "He is"}
_SHORT_FORM: Final = re.compile("|".join(_SHORT_FORMS))


class RelationParser:
    """Reads the sentences of one text in order, and remembers whom its pronouns can mean."""

    def __init__(self, speaker: str | None = None) -> None:
        self.types: dict[str, str] = {} if speaker is None else {speaker: PERSON}
        """The entity types that the relations imply."""
        self._speaker = speaker
        self._full_names: dict[str, set[str]] = {}
        self._pronouns: dict[str, str] = {}
        self._recent: Sequence[str] = ()
        self._last_subjects: Sequence[str] = ()

    def full_name(self, name: str) -> str:
        """The one person of the text with this first or last name, else the name itself."""
        known = [x for x in self._full_names.get(name, ()) if self.types.get(x) == PERSON]
        return known[0] if len(known) == 1 else name

    def read(self, sentence: Sentence) -> list[Relation]:
        """The relations that the next sentence states."""
        masked = _SHORT_FORM.sub(lambda short: _SHORT_FORMS[short[0]], sentence.masked)
        sentence = sentence._replace(masked=masked, names=[*map(self.full_name, sentence.names)])
        found: list[Relation] = []
        if not _UNSURE.search(masked):
            for subject, kind, other in (*self._kinships(sentence), *self._statements(sentence)):
                if subject != other:
                    found.append(Relation(subject, kind, other, sentence.text))
                    self._note_type(subject, kind.subject_type)
                    self._note_type(other, kind.object_type)
        for name in sentence.names:
            for part in {name.split()[0], name.split()[-1]} - {name}:
                self._full_names.setdefault(part, set()).add(name)
        subjects = [each.subject for each in found if each.subject != self._speaker]
        if named := [*dict.fromkeys((*subjects, *sentence.names))]:
            self._recent, self._last_subjects = named, subjects[:1]
        return found

    def _note_type(self, name: str, entity_type: str) -> None:
        if entity_type != UNKNOWN:
            self.types.setdefault(name, entity_type)

    def _statements(self, sentence: Sentence) -> Iterator[tuple[str, Kind, str]]:
        text = sentence.masked
        matches = [(each, kind) for pattern, kind in _PATTERNS for each in pattern.finditer(text)]
        matches += [
            (each, ROLE) for pattern in (_POSITION, _TRADE) for each in pattern.finditer(text)
        ]
        matches += [(each, PREFERENCE) for each in _LIKING.finditer(text)]
        main: Sequence[str] = ()
        for match, kind in sorted(matches, key=lambda pair: pair[0].start()):
            before = _SUBJECT.search(text[: match.start()].rstrip() + " ")
            if before is None:
                continue
            if not main and (before["same"] or "").endswith(("and", "but")):
                main = self._leading_subject(sentence, match.start())
            subjects = main if before["same"] else self._subjects(sentence, before, kind)
            if not (before["relative"] and main):
                main = subjects
            for subject in subjects:
                yield from self._predicate(sentence, subject, match, kind)

    def _leading_subject(self, sentence: Sentence, end: int) -> Sequence[str]:
        found = _LEADING.match(sentence.masked[:end])
        if found is None:
            return ()
        pronoun = found["pronoun"]
        return self._meant(pronoun.lower()) if pronoun else [sentence.name(found["names"])]

    def _predicate(
        self, sentence: Sentence, subject: str, match: re.Match[str], kind: Kind
    ) -> Iterator[tuple[str, Kind, str]]:
        if kind is PREFERENCE:
            verb = re.sub(r"^(?:am|are)\b", "is", match["verb"])
            verb = verb if " " in verb else f"{verb.removesuffix('s')}s"
            yield subject, kind, f"{verb} {sentence.unmasked(match['what'])}"
            return
        if match.re is _TRADE:
            yield subject, ROLE, match["role"]
            return
        if kind is ROLE:
            if _NO_JOB.search(match["role"]):
                return
            marks = match["employer"]
            kind = WORKS_AT
            yield subject, ROLE, sentence.unmasked(match.string[match.start("role") : match.end()])
        else:
            marks = match["objects"]
        others = [*map(sentence.name, re.findall(NAME, marks))]
        if kind is WORKS_AT and self.types.get(others[0]) == PERSON:
            kind = KNOWS  # "joined Jon", "works for Jon"
        yield from ((subject, kind, other) for other in others)
        place = _IN_PLACE.match(sentence.masked, match.end())
        if place and kind.object_type == ORGANIZATION:
            yield others[-1], Kind("located_in", UNKNOWN, PLACE), sentence.name(place["place"])

    def _subjects(self, sentence: Sentence, before: re.Match[str], kind: Kind) -> Sequence[str]:
        if before["pronoun"]:
            return self._meant(before["pronoun"].lower())
        names = [*map(sentence.name, re.findall(NAME, before["names"]))]
        lead = sentence.masked[: before.start()]
        if before["relative"]:
            return names[-1:]
        if len(names) > 1 and (re.search(NAME, lead) or before["preposition"]):
            return names[-1:]  # "works at Acme and Jon lives in Oslo"
        if before["preposition"]:
            return ()  # "the brother of Mira works at Acme"
        is_list = before[0].rstrip().endswith(",") and re.search(NAME, lead)
        return () if is_list and kind is not ROLE else names

    def _meant(self, pronoun: str) -> Sequence[str]:
        """The name that a pronoun stands for, if only one is possible."""
        if pronoun == "i":
            return () if self._speaker is None else (self._speaker,)
        if pronoun == "it":
            return [x for x in self._last_subjects if self.types.get(x) != PERSON]
        people = [
            name
            for name in self._recent
            if self.types.get(name, UNKNOWN) in (PERSON, UNKNOWN)
            and self._pronouns.get(name, pronoun) == pronoun
        ]
        people = (
            [name for name in people if name in self._pronouns]
            or [name for name in people if name in self.types]
            or people
        )
        if len(people) != 1:
            return ()
        self._pronouns[people[0]] = pronoun
        return people

    def _kinships(self, sentence: Sentence) -> Iterator[tuple[str, Kind, str]]:
        for pattern in _KINSHIPS:
            for match in pattern.finditer(sentence.masked):
                other = sentence.name(match["other"])
                kin = match["kin"]
                if match["owner"]:
                    owners: Sequence[str] = (sentence.name(match["owner"]),)
                elif match["whose"].lower() != "my" and sentence.names.index(other) > 0:
                    continue  # "his" may mean somebody of this sentence
                else:
                    whose = {"my": "i", "his": "he", "her": "she"}[match["whose"].lower()]
                    owners = self._meant(whose)
                yield from ((owner, _kinship(kin), other) for owner in owners)


def _kinship(word: str) -> Kind:
    if word in _BOSS.split("|"):
        return REPORTS_TO
    if word in _SPOUSE.split("|"):
        return MARRIED_TO
    other = UNKNOWN if word in ("dog", "cat") else PERSON
    return RELATED._replace(object_type=other, claim=("relationships", word, f"has the {word}"))
