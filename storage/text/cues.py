"""The phrases that mark a standing statement, in each supported language.

A cue is a first word and a regular expression for what follows it. Both are written in lower case
and without accents. Cues are looked up by their first word, so most texts match none at no cost.
After changing them, raise `storage.text.standing.VERSION`.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Final


class Weight(IntEnum):
    """How much a statement matters when the prompt does not mention its subject."""

    POSSIBLE = 1  # it has the form of a statement, with any verb or noun
    CLEAR = 2  # a preference, a fact about the person, or a decision
    RULE = 3  # an instruction
    VITAL = 5  # a diet, or the person's name; 4 is recorded for `HALF_EXCHANGE`
    HEALTH = 6  # an allergy, an illness or a medication


@dataclass(frozen=True, slots=True)
class Cue:
    """`first` lists alternatives, separated by spaces."""

    first: str
    rest: str
    weight: Weight = Weight.CLEAR
    opens_clause: bool = False
    """Whether it counts only at the beginning of a clause, as an imperative does."""
    is_personal: bool = True
    """Whether it describes the person, and not the work at hand."""
    in_notes: bool = False
    """Whether it counts only in a note about a user, which is written in the third person."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Grammar:
    """One language; the fields after `cues` are alternatives of a regular expression."""

    common: str
    """Frequent words, separated by spaces, which tell this language from the others."""
    cues: tuple[Cue, ...]
    vital: str
    """Words that make any statement VITAL."""
    fillers: str
    """What may precede the first word of a clause."""
    joins: str
    """Conjunctions that begin a clause."""
    asks: str
    """The first words of a question."""
    requests: str
    """Phrases that begin a request even without punctuation before them."""
    unreal: str
    """What makes the rest of a clause a supposition, or someone else's words."""
    pastes: str
    """Words that, before a colon, announce a text by or for someone else."""
    style: str
    """Words of an instruction about answers, which holds for any subject."""


HEALTH: Final = (
    r"al+erg|intol+eran|unvertraglich|ana(?:ph|f)[iy]la|epi.?pen|\b[cz]\w?e?lia[ckq]|diabet|"
    r"\bas(?:th?)?m[ae]|epile[pst]|pregnan|schwanger|enceinte|embarazada|incinta|gravida|zwanger|"
    r"\bchemo|\bquimio|\bchimio|\bdial[iy]s|warfarin|\binsulin|blood (?:thinner|pressure)|"
    r"pacemaker|(?:heart|kidney|liver|lung) (?:condition|disease|failure)|\bcan(?:'?t|not) eat"
)
"""Words of all languages that give any statement the weight HEALTH."""


def _health(first: str, verbs: str = "") -> Cue:
    """A person has or takes something of HEALTH."""
    return Cue(first, rf"{verbs}\W(?:\w+\W){{0,2}}\w*(?:{HEALTH})", Weight.HEALTH)


def _rule(first: str, rest: str = "") -> Cue:
    """An imperative that holds from now on."""
    return Cue(first, rest, Weight.RULE, opens_clause=True, is_personal=False)


def _lasting(first: str, rest: str = "") -> Cue:
    """A phrase such as "from now on", anywhere in a clause."""
    return Cue(first, rest, Weight.RULE, is_personal=False)


def _opening(first: str, rest: str = "") -> Cue:
    """A statement without a subject."""
    return Cue(first, rest, opens_clause=True)


def _decision(first: str, rest: str = "") -> Cue:
    return Cue(first, rest, is_personal=False)


_ADVERBS: Final = (
    r"(?>(?: (?:really|strongly|also|still|just|actually|absolutely|generally|definitely|"
    r"much|kinda|"
    r"currently|now|recently|personally|totally|simply|actively|honestly|completely|"
    r"do(?! not)|very|"
    r"quite|pretty|super|highly|severely|extremely|mildly|slightly|so|both|all|finally|"
    r"already)\b)*)"
)
_NO_OBJECT: Final = (
    r"(?= \w)(?! (?:it|that|this|these|those|them|you|your|how|what)\b)(?!(?<=like|love) the\b)"
)
_AM: Final = rf"(?:'?m| am|'re| are){_ADVERBS}"
_HAVE: Final = rf"(?:'ve got| have got| ?'?ve|{_ADVERBS} have){_ADVERBS}"
_NOT: Final = r"(?:don'?t|do not|can'?t|cannot|can not|won'?t|no longer)"
_LIKES: Final = (
    "prefer|like|love|hate|dislike|enjoy|avoid|detest|despise|adore|refuse|prioriti[sz]e|value|"
    "favou?r|stand|tolerate|care (?:about|for)|stick (?:to|with)|steer clear|stay away"
)
_HABITS: Final = (
    "live|work|study|speak|own|drive|wear|eat|drink|follow|teach|play|practi[cs]e|commute|bank|"
    "shop|smoke|suffer|struggle with|learn (?:best|better)|come from|go by|tend to|travel|cook|swim"
)
_TASK_VERBS: Final = (
    r"\w+[^e]ed|\w+ly|need|wants?|wanna|think|guess|know|see|mean|hope|wish|wonder|believe|feel|"
    "suppose|assume|understand|agree|appreciate|apologi[sz]e|get|keep|try|ask|expect|plan|remember|"
    "forget|bet|promise|notice|realize|suspect|doubt|find|seem|say|tell|click|open|run|call|add|"
    "check|start|make|give|look|log|sign|access|figure|wait|decide|have|has|had|am|m|ve|d|ll|was|"
    "were|will|would|could|should|shall|can|cant|cannot|may|might|must|did|didn|didnt|don|dont|"
    "haven|havent|wasn|won|wont|wouldn|couldn|got|gotta|went|saw|made|took|gave|came|said|told|"
    "thought|found|bought|sent|paid|left|lost|met|ran|read|wrote|heard|felt|put|set|forgot|spent|"
    "kept|meant|knew|began|built|broke|chose|ate|drove|spoke|tried|not|and|or|in|is|to|the|a|of|"
    "for|as|at|on|if|then|like|love|hate|enjoy|prefer|change|fix|install|import|pass|return|receive"
)
_PASSING: Final = (
    r"\w+ing|sorry|sure|unsure|glad|happy|confused|stuck|lost|here|back|done|ready|good|fine|ok|"
    "okay|worried|curious|concerned|excited|overwhelmed|intrigued|optimistic|stressed|nervous|"
    "anxious|torn|frustrated|tired|hungry|"
    "bored|afraid (?!of)|able|unable|about|gonna|supposed|going|thrilled|grateful|thankful|aware|"
    "unclear|open|set|off|out|at|in|on|a|an|the|not|still|there|late|busy|free|home|close|almost|"
    r"(?:kind|sort) of|interested|inclined|\w+ly|too|more|right|wrong|all|sad|proud|impressed"
)
_CHORES: Final = (
    r"questions?|problems?|issues?|errors?|bugs?|ideas?|doubts?|feeling|look|meeting|call|deadline|"
    "appointment|interview|code|function|script|file|list|table|test|tests|order|package|parcel|"
    "request|query|app|api|build|following|answer|guess|point|bad|mistake|trouble|clue|goal|plan|"
    "task|homework|essay|draft|payment|refund|delivery|output|result|model|class|array|variable|"
    "concern|understanding|attempt|solution|approach|implementation|ticket|invoice|choice|chance"
)
_OWN: Final = (
    r"name|nickname|pronouns|address|e-?mail|phone|number|birthday|age|size|height|weight|budget|"
    r"job|employer|profession|role|major|level|language|time ?zone|diet|favou?rite(?: \w+){1,2}|"
    r"preferred(?: \w+){1,2}|preference|wife|husband|partner|son|daughter|kids?|children|baby|"
    "mother|mom|mum|father|dad|dog|cat|car|bank|doctor|skin|hair|feet|style|editor|shell"
)
_ANSWERING: Final = (
    "suggest|recommend|offer|show|send|call|use|mention|include|give|add|e-?mail|contact|text|"
    "phone|ask|apologi[sz]e|explain|tell|push|commit|put|address"
)

ENGLISH: Final = Grammar(
    common="i im my me we our you your the a an and but to of in on is are am it that this with "
    "for not no don't dont have please always never what can so at from i'm i've as be do",
    cues=(
        _health("i im ive", r"(?:'m|(?<=im)|(?<=ive)| am| have|'ve| take| carry| suffer)"),
        Cue("i we", rf"{_ADVERBS}(?: {_NOT}{_ADVERBS})? (?:{_LIKES})\b{_NO_OBJECT}"),
        Cue("i", rf"{_ADVERBS}(?: {_NOT}{_ADVERBS})? (?:{_HABITS})\b(?! (?:it|this|that|you)\b)"),
        Cue("we", rf"{_ADVERBS} (?:live|own|eat|speak|keep kosher|{_NOT} (?:eat|drink|have a))\b"),
        Cue("i", r"(?:'d| would)(?: much| really)? (?:rather|prefer)\b" + _NO_OBJECT),
        Cue(
            "i",
            rf"{_ADVERBS} (?:always|never|only|usually|mostly|rarely|often|normally) "
            r"(?!\w+[^e]ed\b|(?:got|had|said|saw|knew|thought|meant|have|see|get)\b)\w",
        ),
        Cue(
            "i",
            rf"(?:'d| would)?{_ADVERBS}(?: {_NOT})? (?:want|need|like) "
            r"(?:you to (?:always|never|stop)|(?:\w+ ){0,3}(?:answers|replies|responses|"
            r"explanations)\b)",
            Weight.RULE,
            is_personal=False,
        ),
        Cue("i", rf"{_ADVERBS} (?:try|want|need|have) to (?:avoid|stay away|cut (?:out|down))\b"),
        Cue(
            "i im we",
            rf"(?:{_AM}|(?<=im){_ADVERBS})(?: not| no longer)?{_ADVERBS} (?:"
            r"an? (?!bit|little|lot|tad)\w|\d\d?\b(?! ?(?:%|min|hour|day))|from |based in|into |"
            r"on an? [\w -]{0,20}(?:diet|budget|plan)|in (?:\w+ )?(?:grade|year)\b|new to|"
            r"(?:afraid|scared|terrified) of|(?:sensitive|opposed|averse|committed) to|"
            r"(?:bad|good|terrible) (?:at|with)|living|studying|learning|training for|moving to|"
            r"working (?:as|at|for)|trying to (?:avoid|lose|cut|quit)|married|single|retired|"
            r"(?:left|right).handed|passionate)",
        ),
        Cue(
            "i im",
            rf"(?:{_AM}|(?<=im){_ADVERBS})(?>(?: not| no longer)?){_ADVERBS} "
            rf"(?!(?:{_PASSING})\b)[a-z]",
            Weight.POSSIBLE,
        ),
        Cue(
            "i im ive we",
            rf"(?:'?m| am|{_HAVE})?{_ADVERBS}(?: been| got)? (?:taking|on|"
            r"diagnosed) [\w -]{0,30}(?:medication|meds|thinners|insulin|pills|tablets)",
            Weight.HEALTH,
        ),
        Cue(
            "i ive we",
            rf"(?:{_HAVE}| {_NOT} have|(?<=ive) got) (?:\w+ ){{0,3}}(?:aversion|dislike|"
            r"preference|fear|phobia|kids?|children|sons?|daughters?|toddler|twins|dogs?|cats?|"
            r"skin|hair|feet|knees?|car|garden|degree)\b",
        ),
        Cue(
            "i ive we",
            rf"(?:{_HAVE}| {_NOT} have|(?<=ive) got) (?!(?:\w+ ){{0,3}}(?:{_CHORES})\b|"
            r"\w+e[dn]\b|(?:to|not|never|got|had|done|made|this|that|the|it|some|heard|"
            r"read|set|put|far|"
            r"sent|found|built|paid|run|lost|bought|thought|come|spent|left|told|kept)\b)\w",
            Weight.POSSIBLE,
        ),
        Cue(
            "i ive we",
            rf"(?:{_HAVE})?{_ADVERBS} (?:moved|relocated|switched|quit|stopped \w+ing|"
            r"gave up|given up|became|become|(?:gone|went|turned) (?:veg|\d)|changed my|sold my|"
            r"started (?:eating|working|at|a new)|got (?:married|divorced|a new)|adopted|retired|"
            r"been diagnosed|was diagnosed|was born|grew up|no longer|left my|joined)",
        ),
        Cue(
            "i",
            rf"{_ADVERBS}(?>(?: {_NOT}{_ADVERBS})?) (?!(?:{_TASK_VERBS})\b)[a-z]+\b{_NO_OBJECT} \w",
            Weight.POSSIBLE,
        ),
        Cue("i", r" get (?:\w+ )?(?:\w*sick|migraines|headaches|hives|a rash|rashes|cold|dizzy)"),
        Cue(
            "my our",
            rf" (?:[\w'-]+ ){{0,2}}(?:{_OWN})(?:'s\b|:|(?: \w+)? (?:is|are|has|have|changed|"
            rf"{_NOT}|doesn'?t|(?:{_LIKES}|{_HABITS})s)\b)(?! (?:not |still )?\w+ing\b)",
        ),
        Cue(
            "my",
            rf" (?!(?:\w+ ){{0,2}}(?:{_CHORES})\b)(?:[\w'-]+ ){{1,3}}(?:is|are) "
            r"(?!(?:still )?(?:not|\w+ing|broken|late|wrong|down|slow|stuck|that|to)\b)\w",
            Weight.POSSIBLE,
            opens_clause=True,
        ),
        Cue("my our", r" new (?:address|number|phone|e-?mail|job)\b"),
        Cue(
            "gives give makes make",
            r" me (?:an? |feel )?(?:jittery|bloated|dizzy|rash|hives|migraine|headache|itch|"
            r"sick|ill|nause|sneeze|break out|anaphyla)",
            Weight.HEALTH,
        ),
        Cue("works work", r" (?:best|better) for me\b"),
        Cue("vegan vegetarian pescatarian celiac coeliac diabetic beginner", r" here\b"),
        Cue(
            "i im ive we",
            r"(?:'?m| am|'?ve| have|'re| are)?(?: been| gone)?(?: \w+ly)? (?:veg(?:an|etarian)|"
            r"allergic|diabetic|sober|(?:gluten|dairy).free)\b",
        ),
        Cue(
            "i im",
            r"(?:'m| am|(?<=im)) (?:(?:usually|normally|mostly) an? |on the \w+ (?:plan|tier)|"
            r"preparing for|revising for)",
        ),
        Cue("i", r" only have an? (?!few|couple|minute|question)"),
        Cue(
            "i",
            r"(?:'d like| would like| want| need) (?:to be (?:addressed|called|contacted)|(?:all|"
            r"everything)\b[\w ]{0,20} in )",
            Weight.RULE,
        ),
        Cue("is", r" my (?:first|second|native|favou?rite|new) \w"),
        Cue("is are", r" (?:better|best|easier) for me\b"),
        Cue("wheelchair", r" user\b"),
        _opening(
            "got have", r" (?:an?|two|three|\d) (?:\w+ )?(?:cats?|dogs?|kids?|toddler|allergy)\b"
        ),
        _opening("change", r" of address\b"),
        _opening("prices answers replies", r" in \w+,? (?:please|pls|only)"),
        _rule("text email contact reach", r" me (?:instead|only|rather|by|via)\b"),
        _opening("allergic intolerant", " to "),
        _opening(
            "vegan vegetarian pescatarian celiac coeliac diabetic", r"(?: (?:now|since|btw)|$|,)"
        ),
        _opening("lactose gluten", r".intolerant"),
        _opening("nut peanut shellfish severe", r"(?: \w+)? allergy"),
        _opening("prefer hate dislike", rf"{_NO_OBJECT} \w"),
        _opening("not big huge", r"(?: a| really a)?(?: big| huge)? (?:fan of|into|keen on) "),
        _opening(
            "can cant cannot don dont",
            r"(?:(?<=t)|'t) (?:eat|stand|drink|wear|tolerate|like|have(?= (?:gluten|dairy|nuts|"
            r"eggs|sugar|soy))) ",
        ),
        _opening("moved relocated switched", r" (?:house|to|from) "),
        _opening("new", r" (?:address|number|e-?mail)(?: is|:)"),
        _opening(
            "as being",
            r" an? (?!result|reminder|follow|first|next|side|test|start)[\w -]{3,30}, i\b",
        ),
        _opening("no", r" [\w ,-]{2,40}(?:for me|please|pls|ever)\b"),
        _rule("always", r" (?!the\b|\w+ing\b|\w+[^s]s\b|good|nice|great|happy|glad|been|a\b)\w"),
        _rule("never", r" (?!mind|\w+[^e]ed\b|heard|seen|been|had|got|thought|knew)\w"),
        _rule("don dont do", rf"(?:'t| not|(?<=t)) (?:ever \w|(?:{_ANSWERING})\b{_NO_OBJECT})"),
        _rule("stop avoid", r" (?:\w+ing|jargon|emojis?)\b(?! (?:it|that|this|the)\b)"),
        _rule("only", rf" (?:ever \w|(?:{_ANSWERING})\b)"),
        _rule(
            "keep make",
            r" (?:your |the |all |my )?(?:answers|replies|responses|explanations|"
            r"it (?:short|brief|simple))",
        ),
        _rule(
            "answer reply respond speak talk",
            r"(?: to| with)?(?: me)?(?: only)? "
            r"(?:in (?!this|the)\w|briefly|concisely)",
        ),
        _rule("be", r" (?:brief|concise|direct|blunt)\b"),
        _rule(
            "use",
            r" (?:metric|imperial|celsius|british|american|simple|plain|[\w -]{1,25}"
            r"(?:, not|instead of|rather than) )",
        ),
        _rule("remember", r"(?: that|:) "),
        _rule("whenever", r" (?:i|you) \w+[^,]*, (?!i\b|it\b|the\b)\w"),
        _rule("when", r" (?:you|i ask) [^,]*, (?:please|always|never|use|give|show|keep|include)"),
        Cue(
            "call address",
            r" me (?!back|at|on|when|if|later|tomorrow|now|a\b)\w",
            Weight.VITAL,
            opens_clause=True,
        ),
        Cue("you", r" can call me (?!back|at|on)", Weight.VITAL),
        _lasting("from", r" (?:now|here) on\b"),
        _lasting("going", r" forward\b(?! with)"),
        _lasting("in for", r" (?:the )?future(?:,| please| reference)"),
        _lasting("you", r" (?:should|must) (?:always|never) "),
        _decision(
            "we",
            rf"(?:'ve| have)?{_ADVERBS} (?:decided|agreed|chose|settled on|use|always|"
            r"never|only|(?:don'?t|do not) use)\b",
        ),
        _decision(
            "we let lets",
            r"(?:'s|'ll| will|'re| are)? (?:go|going|stick|sticking) with "
            r"(?!that|it|this|the (?:first|second))",
        ),
        _decision("decision decided convention rule", ":"),
        _decision(
            "we",
            r" (?:don'?t |do not )?(?:push|deploy|release|merge|squash|rebase|commit|ship|write|"
            r"test|run|keep|follow|name|store|pin|review|support|target|format|require)\b",
        ),
        _decision(
            "in for",
            r" this (?:repo|repository|project|codebase|team),? (?:we|always|never|use|"
            r"all|every)\b",
        ),
        Cue(
            "must should",
            r"(?<!\bi must)(?:(?<=must)| always| never) \w",
            Weight.POSSIBLE,
            is_personal=False,
        ),
        Cue(
            "run build deploy",
            r" (?:the )?(?:\w+ )?(?:with|using|via) ",
            Weight.POSSIBLE,
            opens_clause=True,
            is_personal=False,
        ),
        Cue(
            "prefers likes loves hates dislikes avoids enjoys lives works speaks owns wears drives "
            "eats studies uses wants moved",
            r" \w",
            in_notes=True,
        ),
        Cue(
            "is has does doesn",
            r"(?:'t| not)? (?:an? |\d|from |allerg|veg|eat|like|drink|want|"
            r"lactose|diabet|pregnant|married|two|three)",
            in_notes=True,
        ),
        Cue(
            "name address size birthday plan language diet allergy allergies phone email",
            r"(?::| is) \w",
            in_notes=True,
        ),
    ),
    vital=r"allerg|intoleran|vegan|vegetarian|pescatarian|co?eliac|gluten|lactose|halal|kosher|"
    r"diabet|asthma|epilep|pregnan|wheelchair|colou?r.?blind|dyslex|adhd|deaf|blind\b|my name\b|"
    "pronouns|pacemaker|blood pressure",
    fillers="please|pls|plz|just|also|oh|ok|okay|btw|fyi|hi|hey|hello|well|actually|yes|"
    "yeah|thanks|"
    "now|ps|note|really|kindly|by the way|one more thing|(?:can|could|would) (?:you|u)",
    joins="and|but|so|because|since|cause|cuz|though|although|btw|as(?= i)",
    asks="what|whats|which|who|where|when(?! i| you)|why|how|is|are|am|do(?! not)|does|"
    "did|can(?!'t)|"
    "could|would|should|will|any|was|have",
    requests=r"(?:can|could|would|will) (?:you|u)\b|(?:what|which|how|where)(?:'s| \w+)?? "
    r"(?:should|can|"
    r"could|do|would) (?:i|we|you|u)\b|any (?:ideas|tips|suggestions|recs|recommendations)|"
    r"do (?:you|u) (?:have|know|sell)",
    unreal="if|whether|suppose|imagine|pretend|assuming|unless|said|says|wrote|told me|translate|"
    "when|whenever|until|once|before|after|(?:do|did|can|could|should|would|will|shall|"
    "am|may)(?= $)",
    pastes="translat|proofread|rewrite|rephrase|summari[sz]e|correct|wrote|writes|says|"
    "said|e-?mail|"
    "letter|essay|text|message|review|draft|story|poem|lyrics|paragraph|sentence|article|"
    "transcript|"
    "log|output|error|following|post",
    style="answer|repl(?:y|ies)|respon|explain|explanation|emoji|brief|concise|short|jargon|"
    "call me|speak|talk|apologi|metric|british|american",
)

_DE_ADVERBS: Final = (
    r"(?: (?:ich|ubrigens|jetzt|nun|auch|leider|ja|sehr|inzwischen|mittlerweile|eigentlich|stark|"
    r"total|aber|doch|noch|seit \w+(?: \w+en)?))*"
)
_DE_VERBS: Final = (
    "mag liebe hasse bevorzuge meide vermeide vertrage wohne lebe arbeite studiere spreche esse "
    "trinke trage fahre heisse heiße besitze rauche leide verzichte ernahre spiele lerne "
    "nutze benutze"
)
GERMAN: Final = Grammar(
    common="ich mein meine meinen mir mich wir du sie der die das den ein eine einen und aber ist "
    "sind bin habe hab nicht kein keine mit fur zu im in auf bitte immer nie was wie es "
    "von gegen ab",
    cues=(
        _health("ich", r" (?:habe|bin|nehme|leide)"),
        Cue(_DE_VERBS, r"(?:(?<=e)|(?<=mag))(?= ich\b)(?! ich (?:das|es|dich)\b)"),
        Cue("ich", rf" (?:{_DE_VERBS.replace(' ', '|')})\b(?! (?:das|es|dich)\b)"),
        Cue(
            "ich", r" (?:\w+ ){1,5}(?:bin|habe|mag|vertrage|wohne|esse)(?=$|[,.!])", Weight.POSSIBLE
        ),
        _opening("mag hasse bevorzuge vertrage wohne esse trinke trage arbeite", r" (?!das|es)\w"),
        Cue(
            "bin sind",
            rf"{_DE_ADVERBS} (?:(?:kein\w* |ein\w* )?(?:veg|allerg|diabet|schwanger|"
            r"laktose|\w+(?:erin|istin|entin)\b|student|lehrer|rentner|anfanger|arzt|fan\b)|"
            r"\d\d\b|gegen \w+ allerg|[\w ]{0,40}(?:gezogen|gewechselt)\b)",
        ),
        Cue(
            "ich",
            rf" bin(?>{_DE_ADVERBS}) (?!mir|nicht|gerade|auf der|da\b|hier|froh|fertig|gespannt|"
            r"dabei|unsicher|zuruck|ein bisschen|etwas)\w",
            Weight.POSSIBLE,
        ),
        Cue(
            "habe hab haben",
            rf"{_DE_ADVERBS} (?:\w+ ){{0,3}}(?:\w*allergi|\w*intoleranz|zoliakie|"
            r"\w*unvertraglich|diabetes|asthma|kind|tochter|sohn|hund|katze|\w*angst|"
            r"\w*gro(?:ss|ß)e\b|"
            r"gewechselt|aufgehort)",
        ),
        Cue(
            "kann darf",
            r"(?: ich)? (?:kein\w* \w+ (?:essen|trinken|tragen)|\w+ nicht (?:leiden|ausstehen))",
        ),
        Cue(
            "mein meine unser unsere",
            r" (?:\w+ )?(?:\w*name|\w*adresse|anschrift|\w*nummer|e-?mail|"
            r"\w*gro(?:ss|ß)e|budget|geburtstag|beruf|lieblings\w+|frau|mann|sohn|tochter|"
            r"kinder|hund|"
            r"katze|\w*sprache|bank|auto)(?: \w+)? (?:ist|sind|lautet|hat|hei(?:ss|ß)t|mag|"
            r"vertragt)\b",
        ),
        _opening("allergisch", " (?:gegen|auf) "),
        _opening("kein keine", r" [\w ]{2,30} fur mich\b"),
        _rule("duzen siezen"),
        _opening("vegetarier vegetarierin veganer veganerin"),
        _rule("immer nie niemals", r" (?!wieder|noch|wenn|mehr)\w"),
        _rule(
            "antworte antworten schreib schreibe zeig zeige zeigen gib nenne verwende benutze "
            "erklare erklar sprich empfiehl schlag schlage schick schicke",
            r" (?:\w+ ){0,4}(?:immer|nie|niemals|nur|stets|keine?|kurz|auf (?:deutsch|englisch))\b",
        ),
        _rule("keine", r" [\w ]{2,30}(?:bitte|mehr|vorschlagen|empfehlen)\b"),
        Cue(
            "bitte", r" (?:\w+ ){0,3}(?:immer|nie|niemals|keine)\b", Weight.RULE, is_personal=False
        ),
        Cue("nenn nenne nennen duz duze duzen sieze siezen", r"(?: sie)? mich\b", Weight.VITAL),
        _lasting("ab", r" (?:jetzt|sofort)\b"),
        _lasting("kunftig zukunftig"),
        _lasting("in von", r" (?:zukunft|nun an|jetzt an)\b"),
        _decision(
            "wir", r" (?:haben (?:\w+ ){0,4}(?:entschieden|beschlossen)|nutzen|verwenden|wohnen)"
        ),
    ),
    vital=r"allerg|intoleran|unvertraglich|vertrage|vegan|vegetari|zoliakie|gluten|laktose|diabet|"
    r"schwanger|rollstuhl|ich hei(?:ss|ß)e|mein name",
    fillers="bitte|ubrigens|hallo|ach|also|ja|danke|noch was|und",
    joins="und|aber|weil|denn|da|also|ubrigens",
    asks=r"was|wie|wo|wer|wann|warum|welche\w?|kann(?:st)?|konnen|konnte\w*|hast|habt|haben|"
    r"gibt|ist|soll",
    requests=r"(?:kannst|konntest|hast) du\b|(?:konnen|konnten|haben) sie\b|(?:habt|konnt) ihr\b|"
    r"was (?:kann|soll|empf)\w*",
    unreal="wenn|falls|ob|angenommen|sagte?|schrieb|ubersetze",
    pastes="ubersetz|korrigier|schreibt|schrieb|nachricht|brief|aufsatz|folgende",
    style="antwort|erklar|kurz|duz|siez|deutsch|englisch",
)

FRENCH: Final = Grammar(
    common="je j mon ma mes moi me nous tu vous le la les un une des du de et mais est suis ai pas "
    "ne n pour avec au aux en toujours jamais que c a plus merci",
    cues=(
        _health("j je", r"(?:'ai| suis| prends| souffre)"),
        Cue(
            "je j",
            r"(?:'| )(?:ne |n')?(?:prefere|aime|adore|deteste|evite|supporte|habite|vis|"
            r"travaille|etudie|parle|mange|bois|porte|chausse|conduis|fume|souffre|joue|apprends|"
            r"utilise|fais du|m'appelle|peux pas (?:manger|boire|porter))\b(?! (?:bien "
            r")?(?:ca|cette)\b)",
        ),
        Cue(
            "suis",
            r"(?: pas| plus| aussi| tres| maintenant| devenue?)* (?:allerg|intoleran|veg|"
            r"diabet|enceinte|etudiant|debutant|retraite|mariee?|fan|nulle? en|une? (?!peu)\w)",
        ),
        Cue(
            "je",
            r" (?:ne )?suis(?>(?: pas| plus)?) (?!desole|sur|content|en train|la\b|perdu|pret|"
            r"d'accord|un peu|a la recherche|bloque|ravi)\w",
            Weight.POSSIBLE,
        ),
        Cue(
            "j on nous",
            r"(?:'ai| ai| a| avons) (?:\w+ ){0,2}(?:\d+ ans|allergi|intoleran|enfants?|"
            r"fille|fils|chien|chat|peur d|horreur d|demenage|arrete|change d|diabete|la peau)",
        ),
        Cue(
            "mon ma mes notre",
            r" (?:\w+ )?(?:nom|prenom|adresse|numero|e-?mail|taille|pointure|"
            r"budget|anniversaire|metier|femme|mari|fils|fille|enfants|chien|chat|banque|"
            r"\w+ preferee?)"
            r"(?: \w+){0,2},? (?:est|sont|a|c'est|s'appelle)\b",
        ),
        _opening("allergique", " aux? |(?<=e) a "),
        _opening("vegetarien vegetarienne"),
        _rule("toujours jamais", r" (?!pas|rien|vu|entendu)\w"),
        _rule(
            "reponds repondez affiche affichez donne donnez utilise utilisez ecris parle parlez "
            "explique montre indique",
            r"(?:.moi)? (?:\w+ ){0,3}(?:toujours|uniquement|brievement|"
            r"en (?:francais|anglais))",
        ),
        _rule("ne", r" (?:me |m')?\w+ (?:jamais|plus)\b"),
        _rule("pas", r" d[e'][\w ]{2,30}(?:pour moi|s'il|svp|stp)"),
        _rule("merci", r" de (?:toujours|ne jamais|ne plus)\b"),
        Cue("appelle appelez tutoie tutoyez vouvoyez", r".moi\b", Weight.VITAL),
        _lasting("desormais dorenavant"),
        _lasting("a", r" (?:partir de maintenant|l'avenir)"),
        _decision("nous on", r" (?:avons decide|a decide|avons choisi|utilisons|utilise|habitons)"),
    ),
    vital=r"allerg|intoleran|vegan|vegetari|vegetali|gluten|lactose|halal|diabet|"
    r"enceinte|m'appelle",
    fillers="bonjour|salut|merci|au fait|svp|stp|s'il (?:te|vous) plait|alors|oui|aussi",
    joins="et|mais|car|donc|parce que|comme|puisque",
    asks=r"que|qu|quel\w*|qui|ou|quand|comment|pourquoi|combien|est-ce|peux|pouvez|avez|as",
    requests=r"(?:peux|pourrais|as).tu\b|(?:pouvez|pourriez|avez).vous\b|tu peux|vous "
    r"avez|qu'est.ce",
    unreal="si|suppose|imagine|dit|ecrit|traduis|est-ce que",
    pastes="tradui|corrige|ecrit|lettre|texte|suivant",
    style="repon|expliqu|brievement|tutoie|francais|anglais",
)

SPANISH: Final = Grammar(
    common="yo mi mis me tu el la los las un una de del y pero es soy estoy tengo no con para por "
    "en que al siempre nunca a se lo ya ahora gracias favor",
    cues=(
        _health("tengo soy estoy tomo padezco"),
        Cue(
            "prefiero odio detesto evito adoro vivo vivimos hablo conduzco calzo padezco sufro",
            r" (?!eso|esto)\w",
        ),
        Cue(
            "trabajo estudio", r"(?<!el trabajo)(?<!mi trabajo)(?<!de trabajo) (?:como|en|de|para) "
        ),
        Cue(
            "no nunca solo siempre",
            r" (?:como|bebo|tomo|uso|llevo|soporto|tolero|fumo|compro|viajo|"
            r"puedo (?:comer|tomar|beber|usar))\b",
        ),
        Cue(
            "me",
            r" (?:gustan?|encantan?|molestan?|llamo|mude|he mudado|dedico|cambie|hice veg\w+)"
            r"\b(?! (?:eso|esto|la idea)\b)",
        ),
        Cue("nos", r" (?:mudamos|hemos mudado)\b"),
        Cue("soy somos", r" (?!yo\b|sauce|milk)\w"),
        Cue("estoy", r" (?:embarazada|a dieta|jubilad|casad|aprendiendo|estudiando)"),
        Cue(
            "tengo tenemos",
            r" (?:\w+ ){0,2}(?:anos|alergi|intoleranci|diabetes|asma|hij[oa]s?|"
            r"perr[oa]|gat[oa]|miedo a|la piel)",
        ),
        Cue("uso llevo", r" (?:la |una )?talla\b"),
        Cue(
            "mi mis nuestra",
            r" (?:\w+ )?(?:nombre|direccion|numero|telefono|correo|talla|"
            r"presupuesto|cumpleanos|espos[oa]|mujer|marido|hij[oa]s?|perr[oa]|gat[oa]|banco|"
            r"\w+ favorit[oa])(?: \w+){0,3} (?:es|son|tiene|se llama)\b",
        ),
        _opening("alergico alergica", " al? "),
        _rule("siempre nunca jamas", r" (?!he\b|habia|que\b|es\b|llego)\w"),
        _rule(
            "responde respondeme responda contesta contestame muestra muestrame dame usa escribe "
            "hablame explica explicame",
            r" (?:\w+ ){0,3}(?:siempre|solo|brevemente|"
            r"en (?:espanol|ingles))",
        ),
        _rule("no", r" (?:me )?(?:recomiendes|sugieras|uses|muestres|envies|llames|ofrezcas)\b"),
        _rule("nada", r" de [\w ]{2,30}(?:por favor|para mi)"),
        Cue("llamame llameme tuteame", "", Weight.VITAL),
        _lasting("a de desde", r" (?:partir de ahora|ahora en adelante)"),
        _decision("decidimos usamos"),
        _decision("hemos", " decidido"),
    ),
    vital=r"alergi|intoleran|vegan|vegetarian|celiac|gluten|lactosa|diabet|embarazada|me "
    r"llamo|mi nombre",
    fillers="hola|por favor|porfa|gracias|por cierto|oye|bueno|ah|tambien",
    joins="y|pero|porque|asi que|ya que",
    asks="que|cual|cuales|quien|donde|cuando|como|cuanto|puedes|puede|podrias|tienes|tienen|hay",
    requests=r"¿|(?:me )?(?:puedes|podrias)\b|que me recomiend",
    unreal="si|supon|imagina|dijo|dice|escribio|traduce",
    pastes="traduc|corrige|escribio|carta|texto|mensaje|siguiente",
    style="respond|respuesta|contesta|explica|breve|espanol|ingles",
)

ITALIAN: Final = Grammar(
    common="io mio mia miei mi il lo la i gli le un una di del e ma sono ho non con per in che al "
    "alle ai sempre mai a si da ora grazie favore piu",
    cues=(
        _health("ho sono prendo soffro"),
        Cue("preferisco odio detesto evito adoro amo vivo abito abitiamo parlo soffro", r" \w"),
        Cue("lavoro studio", r"(?<!il lavoro)(?<!mio lavoro) (?:come|in|da|per|presso) "),
        Cue(
            "non",
            r" (?:mangio|bevo|uso|porto|sopporto|tollero|fumo|guido|posso (?:mangiare|bere))\b",
        ),
        Cue("mangio bevo uso compro porto", r" (?:solo|sempre|il \d|la taglia)"),
        Cue(
            "mi ci",
            r" (?:piace|piacciono|chiamo|(?:sono|siamo) trasferit[oaie])\b(?! (?:quest|l'idea))",
        ),
        Cue(
            "sono",
            r"(?: anche| molto| ora| piu| diventat[oa])* (?:allergic[oa]|intollerante|"
            r"veg\w+[oa]\b|celiac[oa]|diabetic[oa]|incinta|student|insegnante|sposat|in pensione|"
            r"un[ a']+(?!po)\w)",
        ),
        Cue(
            "ho abbiamo",
            r" (?:\w+[ ']){0,2}(?:anni|allergi|intolleranz|diabete|figli|bambin|cane|"
            r"gatt|paura d|smesso|cambiato|traslocato)",
        ),
        Cue(
            "mio mia miei",
            r" (?:\w+ )?(?:nome|indirizzo|numero|e-?mail|taglia|budget|compleanno|"
            r"moglie|marito|figli[oa]?|cane|gatto|banca|\w+ preferit[oa])(?: \w+){0,3} "
            r"(?:e|sono|ha|"
            r"si chiama)\b",
        ),
        _opening("allergico allergica", " a"),
        _rule(
            "rispondi rispondimi mostra mostrami dammi usa scrivi parlami spiega spiegami",
            r" (?:\w+ ){0,3}(?:sempre|solo|brevemente|in (?:italiano|inglese))",
        ),
        _rule("non", r" (?:\w+(?:re|rmi) (?:mai|piu)|consigliarmi|suggerirmi|propormi)\b"),
        _rule("niente", r" [\w ]{2,30}(?:per favore|per me)"),
        Cue("chiamami", "", Weight.VITAL),
        _lasting("d da", r"[' ]ora in (?:poi|avanti)"),
        _decision("abbiamo", " (?:deciso|scelto)"),
        _decision("usiamo"),
    ),
    vital=r"allergi|intolleran|vegan|vegetarian|celiac|glutine|lattosio|diabet|incinta|mi chiamo",
    fillers="ciao|per favore|grazie|a proposito|allora|comunque",
    joins="e|ma|perche|quindi|dato che",
    asks="che|cosa|quale|quali|chi|dove|quando|come|quanto|puoi|potresti|avete|hai",
    requests=r"(?:mi )?(?:puoi|potresti|potete)\b|cosa mi consigli",
    unreal="se|supponi|immagina|detto|dice|scritto|traduci",
    pastes="traduci|correggi|scritto|lettera|testo|messaggio|seguente",
    style="rispo|spiega|breve|italiano|inglese",
)

PORTUGUESE: Final = Grammar(
    common="eu meu minha meus me voce o a os as um uma de do da e mas sou estou tenho nao com para "
    "por em no na que ao sempre nunca agora obrigado obrigada favor mais",
    cues=(
        _health("tenho sou estou tomo sofro"),
        Cue(
            "prefiro odeio detesto evito adoro amo moro moramos vivo falo calco sofro",
            r" (?!isso)\w",
        ),
        Cue("gosto", r"(?: muito| mais)? d[eoa]s? "),
        Cue("trabalho estudo", r"(?<!o trabalho)(?<!meu trabalho) (?:como|em|na|no|para) "),
        Cue(
            "nao nunca so sempre",
            r" (?:como|bebo|tomo|uso|suporto|tolero|fumo|dirijo|compro|"
            r"posso (?:comer|tomar|beber))\b",
        ),
        Cue("me", r" (?:chamo|mudei)\b"),
        Cue("chamo mudei mudamos", r"(?:-me|-nos| para| de)\b"),
        Cue("sou somos", r" (?!eu\b)\w"),
        Cue("estou", r" (?:gravida|de dieta|aprendendo|estudando|a aprender)"),
        Cue(
            "tenho temos",
            r" (?:\w+ ){0,2}(?:anos|alergi|intoleranci|diabetes|asma|filh[oa]s?|"
            r"cachorr|cao|gat[oa]|medo de)",
        ),
        Cue(
            "meu minha meus",
            r" (?:\w+ )?(?:nome|endereco|morada|numero|telefone|e-?mail|tamanho|"
            r"orcamento|aniversario|esposa|marido|filh[oa]s?|cachorro|gat[oa]|banco|\w+ "
            r"favorit[oa])"
            r"(?: \w+){0,3} (?:e|sao|tem|se chama)\b",
        ),
        _opening("alergico alergica", " a"),
        _rule("sempre nunca jamais", r" (?!que\b|vi\b|ouvi|chegou|foi)\w"),
        _rule(
            "responda responde mostre mostra use usa escreva fale explique",
            r"(?:-me)? (?:\w+ ){0,3}(?:sempre|apenas|so|brevemente|em (?:portugues|ingles))\b",
        ),
        _rule("nao", r" (?:me )?(?:recomende|sugira|use|mostre|envie|ofereca)s?\b"),
        Cue("me pode", r" (?:chame|chama|me chamar) de\b", Weight.VITAL),
        _lasting(
            "a de daqui",
            r" (?:partir de agora|agora em diante|(?:para|pra|em) (?:a )?(?:frente|diante))",
        ),
        _decision("decidimos usamos"),
    ),
    vital=r"alergi|intoleran|vegan|vegetarian|celiac|gluten|lactose|diabet|gravida|me "
    r"chamo|meu nome",
    fillers="ola|oi|por favor|obrigad[oa]|alias|bom|ah|tambem",
    joins="e|mas|porque|entao|pois",
    asks="o que|que|qual|quais|quem|onde|quando|como|quanto|pode|podes|poderia|tem|voces?",
    requests=r"(?:voce )?(?:pode|poderia|podes) (?:me )?(?!chamar)\w+r\b|o que (?:voce|me)\b",
    unreal="se|suponha|imagine|disse|diz|escreveu|traduza",
    pastes="traduz|corrija|escreveu|carta|texto|mensagem|seguinte",
    style="respond|resposta|expli|breve|portugues|ingles",
)

_NL_VERBS: Final = (
    "hou houd haat vermijd verdraag woon werk studeer spreek eet drink draag rijd "
    "heet rook lust gebruik"
)
DUTCH: Final = Grammar(
    common="ik mijn me mij we wij je jij u de het een en maar is ben heb niet geen met voor van in "
    "op altijd nooit dat wat graag naar nu alsjeblieft",
    cues=(
        _health("ik", r" (?:heb|ben|neem|slik|gebruik)"),
        Cue(
            "ik",
            rf" (?:{_NL_VERBS.replace(' ', '|')}|(?:wil|heb) liever|geef de voorkeur|kan "
            rf"niet tegen)\b",
        ),
        Cue(_NL_VERBS, r" ik\b"),
        Cue(
            "ben zijn",
            r"(?: (?:ik|trouwens|nu|ook|erg|geen|een|niet meer))* (?:allergisch|veg|"
            r"zwanger|diabe|lactose|student|\d\d\b|dol op|bang voor|fan\b|[\w ]{0,40}(?:verhuisd|"
            r"overgestapt|gestopt))",
        ),
        Cue(
            "ik",
            r" ben (?!niet|op zoek|bezig|benieuwd|blij|klaar|er\b|aan het|het\b)\w",
            Weight.POSSIBLE,
        ),
        Cue(
            "heb hebben",
            r" (?:\w+ ){0,3}(?:\w*allergie|\w*intolerantie|coeliakie|diabetes|astma|kind|"
            r"dochter|zoon|hond|kat\b|\w*maat|hekel aan)",
        ),
        Cue(
            "mijn ons onze",
            r" (?:\w+ )?(?:naam|\w*adres|\w*nummer|\w*maat|budget|verjaardag|vrouw|man|"
            r"zoon|dochter|kinderen|hond|kat|bank|favoriete \w+)(?: \w+)? (?:is|zijn|heeft|heet)\b",
        ),
        _opening("allergisch", " voor "),
        _rule("altijd nooit", r" (?!meer|gehoord|gezien)\w"),
        _rule(
            "antwoord toon geef gebruik schrijf spreek leg stuur raad",
            r" (?:\w+ ){0,4}(?:altijd|nooit|alleen|geen|kort|in het (?:nederlands|engels))\b",
        ),
        _rule("geen", r" [\w ]{2,30}(?:alsjeblieft|graag|aub|voor mij)"),
        Cue("noem", r" (?:me|mij)\b", Weight.VITAL),
        _lasting("voortaan"),
        _lasting("vanaf", r" nu\b"),
        _decision("we wij", r" (?:hebben besloten|hebben gekozen|gebruiken|wonen)"),
    ),
    vital=r"allergi|intoleran|vegan|vegetari|coeliakie|gluten|lactose|diabe|zwanger|ik "
    r"heet|mijn naam",
    fillers="hoi|hallo|graag|alsjeblieft|trouwens|bedankt|oh|ook",
    joins="en|maar|want|omdat|dus",
    asks="wat|welke|wie|waar|wanneer|hoe|waarom|kun|kan|kunt|heb|hebben|heeft|is",
    requests=r"(?:kun|kan|heb) je\b|(?:kunt|heeft) u\b|hebben jullie\b|wat raad",
    unreal="als|stel|zei|zegt|schreef|vertaal",
    pastes="vertaal|verbeter|schreef|tekst|bericht|volgende",
    style="antwoord|uitleg|kort|nederlands|engels",
)

GRAMMARS: Final = (ENGLISH, GERMAN, FRENCH, SPANISH, ITALIAN, PORTUGUESE, DUTCH)
