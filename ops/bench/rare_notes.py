"""Stores in which a few notes lie among many similar texts, as agents write them.

An HNSW graph alone misses such notes. All texts are model-written. No question shares a word with
its note, so only the search by vector can answer it.
"""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Final

NOTES_BY_QUESTION: Final = {
    "tooth pain": "The dentist fills the cavity on Monday",
    "horse riding": "The pony needs a new saddle",
    "thunder and lightning": "A storm brought heavy rain overnight",
    "honey insects": "The bees have left their hive",
    "king and queen": "The royal palace opens to visitors",
    "art museum": "The gallery shows paintings and sculptures",
    "stars and planets": "The astronomer points her telescope at Jupiter",
    "dessert baking": "The chocolate cake is in the oven",
    "bank debt": "The mortgage loan is repaid monthly",
    "court trial": "The judge and the jury heard the witness",
    "sea coast": "Ocean waves flood the sandy beach",
    "poetry author": "The poet wrote a sonnet about her sister",
    "footwear": "Boots and shoes stay by the door",
    "fruit harvest": "Apples and cherries ripen in the orchard",
    "singing music": "The choir rehearses a new song",
    "medication": "The pharmacy has the prescribed drugs",
    "birds flying": "Eagles and owls nest on the cliff",
    "jewellery": "The necklace is made of gold and diamonds",
    "college lecture": "The professor teaches at the university",
    "alcoholic drinks": "The pub serves beer and whisky",
    "flames and smoke": "A fire burned the old mill",
    "vacation trip": "Tourists spend their holiday at the hotel",
    "stage drama": "Actors perform a comedy at the theatre",
    "taking pictures": "The photographer lost her camera",
    "Japan": "Sushi is cheaper in Tokyo",
    "jail": "The prisoner was released on parole",
    "press media": "A journalist writes for the newspaper",
    "mom and dad": "His mother and father live nearby",
    "chemistry": "The acid reacts with oxygen molecules",
    "December gifts": "Santa brings presents at Christmas",
}
ROUTINE_TEXTS: Final = 2_500
EQUAL_TEXTS: Final = 800


def sync_reports(count: int) -> list[str]:
    """What an agent that copies data reports."""
    return [f"Sync {n} on shard {n % 23} copied {n * 31 % 977} rows, ok" for n in range(count)]


def probe_reports(count: int) -> list[str]:
    """What an agent that watches services reports."""
    return [f"Probe {n}: gateway {n % 11} answered in {n * 13 % 240} ms" for n in range(count)]


def among(others: Sequence[str]) -> list[str]:
    """The notes and other texts, shuffled."""
    texts = [*NOTES_BY_QUESTION.values(), *others]
    random.Random(0).shuffle(texts)
    return texts


def stores() -> dict[str, list[str]]:
    """The texts of each store, in the order in which they are written."""
    equal = EQUAL_TEXTS * ["Nothing to report"]
    early = ROUTINE_TEXTS // 3
    return {
        "routine": among(sync_reports(ROUTINE_TEXTS)),
        "equal": among(equal + sync_reports(ROUTINE_TEXTS - EQUAL_TEXTS)),
        "changed": among(sync_reports(early)) + probe_reports(ROUTINE_TEXTS - early),
    }
