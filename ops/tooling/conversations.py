"""Conversations between two people over months, and questions with the turn that answers them.

Everything is generated from a seed. As in real conversations, the turn with the answer often lacks
the words of the question, which occur in the adjacent turns.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Final

START: Final = datetime(2025, 1, 6, 18, tzinfo=UTC)
SESSIONS: Final = 12
"""Sessions of one pair of speakers, about a week apart."""
TOPICS: Final = 2
"""Topics of one session."""

_NAMES: Final = (
    "Ada Anton Berta Bruno Carla Cyril Dana Dario Edith Elias Fanny Felix Gerda Greta Hanna Hugo "
    "Irma Ivan Jonas Judit Karin Kurt Leo Lotte Mira Moritz Nadia Nils Olga Oscar Paula Pavel Rita "
    "Ruben Selma Simon Tessa Tomas Vera Viktor"
)
_SLOTS: Final[Mapping[str, Sequence[str]]] = {
    "pet": ("dog", "cat", "parrot", "rabbit", "tortoise"),
    "petname": ("Rufus", "Biscuit", "Pepper", "Mango", "Olive", "Captain", "Waffle", "Juno"),
    "city": ("Lisbon", "Oslo", "Kyoto", "Naples", "Quito", "Tallinn", "Porto", "Ghent", "Split"),
    "sight": ("the old harbour", "a glass museum", "the night market", "a lighthouse", "the baths"),
    "job": ("nurse", "architect", "translator", "baker", "surveyor", "librarian", "pilot"),
    "firm": ("a small studio", "the county hospital", "a start-up", "the port", "a family firm"),
    "dish": ("lentil soup", "plum cake", "dumplings", "risotto", "flatbread", "fish stew"),
    "spice": ("cumin", "saffron", "dill", "smoked paprika", "cardamom", "ginger"),
    "sport": ("climbing", "rowing", "fencing", "running", "archery", "swimming"),
    "injury": ("wrist", "knee", "ankle", "shoulder", "elbow"),
    "instrument": ("cello", "accordion", "clarinet", "harp", "banjo", "drum kit"),
    "composer": ("Satie", "Bartok", "Piazzolla", "Grieg", "Dvorak"),
    "relative": ("sister", "cousin", "uncle", "niece", "grandmother", "brother"),
    "event": ("wedding", "graduation", "seventieth birthday", "housewarming"),
    "gift": ("a brass lamp", "a wool blanket", "two theatre tickets", "a fountain pen", "a teapot"),
    "vehicle": ("van", "motorbike", "bicycle", "old Saab", "scooter"),
    "fault": ("the clutch", "a leaking hose", "the rear brake", "the battery", "a cracked belt"),
    "plant": ("tomatoes", "roses", "a fig tree", "lavender", "pumpkins"),
    "pest": ("slugs", "aphids", "a mole", "mildew", "pigeons"),
    "book": ("a novel about whalers", "a history of salt", "essays on walking", "a spy story"),
    "day": ("Monday", "Tuesday", "Thursday", "Saturday", "Sunday"),
    "number": ("three", "four", "six", "nine", "eleven", "fifteen"),
}
_CHAT: Final = (
    "That sounds lovely, tell me more.",
    "I had no idea! How did that happen?",
    "Good for you. I could never do that.",
    "Ha, that is so like you.",
    "Sorry, the line was bad for a moment. Go on.",
    "It has been a long week here, too.",
    "Let us talk about something else for a while.",
    "I am making tea while we speak.",
)
_TALKS: Final[Sequence[tuple[Sequence[str], Sequence[tuple[str, int]]]]] = (
    (
        (
            "We finally went to the shelter, and now there is a {pet} in our kitchen!",
            "Oh, wonderful! What name did the {pet} get?",
            "The children voted, and {petname} won by a mile.",
            "And does it sleep through the night?",
            "Not at all. The {pet} wants breakfast at {number} in the morning.",
        ),
        (
            ("What is the name of {a}'s {pet}?", 2),
            ("When does {a}'s {pet} want to eat?", 4),
        ),
    ),
    (
        (
            "I booked the trip to {city} at last, we leave in spring.",
            "How long are you staying?",
            "Only {number} days, more was too expensive.",
            "What do you want to see first?",
            "Definitely {sight}, nobody should leave {city} without it.",
        ),
        (
            ("How long does {a} stay in {city}?", 2),
            ("What will {a} visit in {city} first?", 4),
        ),
    ),
    (
        (
            "Guess what, I quit. From next month on I work as a {job}.",
            "Brave! And who employs you as a {job}?",
            "It is {firm}, they called back on the same day.",
            "Is the pay any better?",
            "A little less, but a {job} there is free on {day}.",
        ),
        (
            ("Who employs {a} as a {job}?", 2),
            ("Which day is {a} free in the {job} job?", 4),
        ),
    ),
    (
        (
            "I cooked {dish} for everybody yesterday.",
            "Your famous recipe? What is the secret?",
            "Plenty of {spice}, and patience.",
            "How many of you were there?",
            "We were {number}, and none of the {dish} was left.",
        ),
        (
            ("What does {a} put into the {dish}?", 2),
            ("How many people ate {a}'s {dish}?", 4),
        ),
    ),
    (
        (
            "No {sport} for me this month, I fell last week.",
            "Ouch! What did you injure while {sport}?",
            "My {injury}. The doctor was not amused.",
            "When may you start again?",
            "In {number} weeks the doctor lets me go {sport} again.",
        ),
        (
            ("What did {a} injure while {sport}?", 2),
            ("When can {a} go {sport} again?", 4),
        ),
    ),
    (
        (
            "I am taking lessons again. I bought a second-hand {instrument}.",
            "Really? Whose music are you practising?",
            "Something slow by {composer}, the neighbours are patient.",
            "Where do you find the time?",
            "The {instrument} lessons are on {day}, straight after work.",
        ),
        (
            ("Whose music does {a} play on the {instrument}?", 2),
            ("On which evening are {a}'s {instrument} lessons?", 4),
        ),
    ),
    (
        (
            "My {relative} invited us to a {event}.",
            "How nice! What do you bring to the {event}?",
            "Yes, {gift}. It took me all afternoon.",
            "Is it far away?",
            "The {event} is in {city}, so we take the train.",
        ),
        (
            ("What did {a} buy for the {event} of the {relative}?", 2),
            ("Where does the {event} of {a}'s {relative} take place?", 4),
        ),
    ),
    (
        (
            "The {vehicle} broke down again, in the middle of the bridge.",
            "Not again! What was broken this time?",
            "They say it is {fault}.",
            "Will that be expensive?",
            "About {number} hundred for the {vehicle}, and it is ready on {day}.",
        ),
        (
            ("What was broken in {a}'s {vehicle}?", 2),
            ("What does the repair of {a}'s {vehicle} cost?", 4),
        ),
    ),
    (
        (
            "This year I planted {plant} behind the house.",
            "And do the {plant} grow?",
            "They did, until {pest} came.",
            "What are you doing about it?",
            "I sit between the {plant} with {book} and let nature decide.",
        ),
        (
            ("What harmed {a}'s {plant}?", 2),
            ("What does {a} read beside the {plant}?", 4),
        ),
    ),
)
"""For each topic, its lines and its questions, each with the index of the line that answers it."""


@dataclass(frozen=True, slots=True)
class Turn:
    """One utterance; `position` counts the turns of a pair of speakers."""

    talk: str
    position: int
    speaker: str
    at: datetime
    text: str


@dataclass(frozen=True, slots=True)
class Question:
    """A question, and the index of the turn with its answer in the list of turns."""

    text: str
    evidence: int


def make_conversations(pairs: int, seed: int = 0) -> tuple[list[Turn], list[Question]]:
    """The turns of `pairs` pairs of speakers, at most 20, and questions about them."""
    rng = random.Random(f"{seed}/conversations")
    names = _NAMES.split()
    rng.shuffle(names)
    turns: list[Turn] = []
    questions: list[Question] = []
    for number in range(pairs):
        speakers = names[2 * number : 2 * number + 2]
        at, first = START + timedelta(days=rng.randrange(60)), len(turns)
        talked_about = rng.sample(
            [(topic, subject) for topic in _TALKS for subject in _SLOTS[_subject(topic)]],
            SESSIONS * TOPICS,
        )
        for session in range(SESSIONS):
            at += timedelta(days=rng.randrange(4, 11))
            for topic, subject in talked_about[session * TOPICS : (session + 1) * TOPICS]:
                lines, about = topic
                speakers = speakers[::-1] if rng.random() < 0.5 else speakers
                slots = {name: rng.choice(values) for name, values in _SLOTS.items()}
                slots |= {"a": speakers[0], _subject(topic): subject}
                begin = len(turns)
                for speaker, line in _said(speakers, lines, rng):
                    at += timedelta(seconds=rng.randrange(20, 90))
                    text = line.format(**slots)
                    turns.append(Turn(f"talk {number}", len(turns) - first, speaker, at, text))
                places = {turn.text: begin + n for n, turn in enumerate(turns[begin:])}
                for question, line_number in about:
                    evidence = places[lines[line_number].format(**slots)]
                    questions.append(Question(question.format(**slots), evidence))
    return turns, questions


def _subject(topic: tuple[Sequence[str], Sequence[tuple[str, int]]]) -> str:
    """The placeholder that distinguishes conversations on one topic: the first of its lines."""
    return topic[0][0].partition("{")[2].partition("}")[0]


def _said(
    speakers: Sequence[str], lines: Sequence[str], rng: random.Random
) -> Iterator[tuple[str, str]]:
    """The lines of a topic, with small talk before and after it."""
    yield speakers[1], rng.choice(_CHAT)
    for number, line in enumerate(lines):
        yield speakers[number % 2], line
    yield speakers[1], rng.choice(_CHAT)
