"""Invented chat messages of real sizes: prompts of about 250 characters, replies of about 1,700.

They have what makes real ones costly: many sentences, lists, names, dates and rare words. A seed
gives the same texts in every version of Python, which promises that only for `Random.random`.
"""

from __future__ import annotations

import random
import re
from collections.abc import Sequence
from typing import Final

PROMPT_CHARS: Final = range(60, 320)
REPLY_CHARS: Final = range(900, 2_300)
"""A text ends with the first sentence or list item that reaches one of these lengths."""

_WORD_LISTS: Final = {
    "person": "Ada Bruno Chiara Dmitri Elif Farid Greta Hugo Imani Jonas Keiko Lars Mirela",
    "place": "Porto Leeds Osaka Quito Tartu Dakar Perth Graz Pune Boise Malmö Cusco Bergen",
    "month": "January February March April May June July August September October November",
    "thing": """greenhouse bicycle contract kitchen violin budget camera recipe passport printer
        roof tent website telescope sailboat thesis pension wedding marathon podcast beehive
        fireplace spreadsheet workshop balcony motorbike lease portfolio terrarium quilt""",
    "aspect": """price weight warranty schedule colour insurance storage safety delivery size
        maintenance paperwork lighting noise material deadline layout deposit cleaning repair""",
    "verb": """compare check measure record plan discuss reduce review estimate test adjust
        document confirm improve simplify inspect""",
    "quality": """cheap sturdy quiet simple modern reliable flexible compact seasonal local
        traditional portable durable elegant""",
}
WORDS: Final = {kind: words.split() for kind, words in _WORD_LISTS.items()}
SYLLABLES: Final = [first + last for first in "bdklmrstv" for last in ("a", "en", "or")]
"""Three of them make one of 19,683 brand names."""

REMARKS: Final = (
    "I bought a {quality} {topic} from {brand} in {place} last week.",
    "I prefer a {quality} {topic}, and I never worry about the {aspect}.",
    "My friend {person} wants to {verb} the {aspect} of our {topic} on {day} {month}.",
    "The {aspect} of the {topic} came to {amount} euros, which is more than for the {thing}.",
    "Yesterday {person} showed me a {topic} that looked very {quality}.",
    "So far there was no time to {verb} the {aspect}.",
)
QUESTIONS: Final = (
    "How should I {verb} the {aspect} of my {topic}?",
    "Can you suggest a {quality} {topic} for under {amount} euros?",
    "What did I tell you about the {topic} and its {aspect}?",
    "Is {place} a good place for the {topic} in {month}?",
)
ADVICE: Final = (
    "It helps to {verb} the {aspect} of a {topic} before you {verb} its {aspect}.",
    "Many people in {place} choose {brand}, because it is {quality} and fairly {quality}.",
    "Expect about {amount} euros for the {aspect}, or less if you already have a {thing}.",
    "If you start by {day} {month}, there is enough time to {verb} the {aspect}.",
    "A {quality} {topic} is not always better than a {quality} one.",
    "You could ask {person} to {verb} the {aspect} while you look after the {aspect}.",
    "Both {brand} and {brand} publish guides on {aspect}, {aspect} and {aspect}.",
)
_BLANK: Final = re.compile(r"\{(\w+)\}")


class ChatTexts:
    """An endless supply of exchanges."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)

    def exchange(self) -> tuple[str, str]:
        """A user's prompt, and the assistant's reply on the same topic."""
        topic = self._pick(WORDS["thing"])
        return self._prompt(topic), self._reply(topic)

    def _prompt(self, topic: str) -> str:
        length = self._pick(PROMPT_CHARS)
        text = self._sentence(QUESTIONS, topic)
        while len(text) < length:
            text = f"{self._sentence(REMARKS, topic)} {text}"
        return text

    def _reply(self, topic: str) -> str:
        length = self._pick(REPLY_CHARS)
        text = f"Here are some ideas for your {topic}.\n"
        number = 1
        while len(text) < length:
            heading = self._pick(WORDS["aspect"]).title()
            advice = " ".join(self._sentence(ADVICE, topic) for _ in range(2))
            text += f"\n{number}. **{heading}**: {advice}"
            number += 1
        return text

    def _sentence(self, patterns: Sequence[str], topic: str) -> str:
        return _BLANK.sub(lambda blank: self._word(blank[1], topic), self._pick(patterns))

    def _word(self, kind: str, topic: str) -> str:
        match kind:
            case "topic":
                return topic
            case "brand":
                return "".join(self._pick(SYLLABLES) for _ in range(3)).title()
            case "day":
                return str(self._pick(range(1, 29)))
            case "amount":
                return str(self._pick(range(20, 1_000)))
            case _:
                return self._pick(WORDS[kind])

    def _pick[T](self, choices: Sequence[T]) -> T:
        return choices[int(self._random.random() * len(choices))]
