"""Small memories with vectors of their words, digests of them, and questions about them."""

from __future__ import annotations

import random
from collections.abc import Iterable
from functools import cache

import numpy as np
from numpy.typing import NDArray

from gossip.cores.affinity import quantise
from gossip.cores.digest import DigestHead, DigestRow, MemberDigest, build, decode, digest_key
from gossip.cores.digest_index import Question
from gossip.cores.member_choice import KnownDigests, MemberBound, MemberChoice
from gossip.cores.merge_hits import MemberHit
from gossip.cores.moment import Moment
from gossip.cores.profile import Profile, ProfileEntry
from storage.text.terms import query_words

DIM = 64
PROJECT = b"p" * 16
OTHER_PROJECT = b"q" * 16
MODEL = "m"
ALPHA = 0.5
KEY = digest_key(b"k" * 32, PROJECT)


def at(ms: int = 0) -> Moment:
    return Moment(1_700_000_000_000 + ms, ms)


def node(number: int) -> bytes:
    return number.to_bytes(16, "big")


@cache
def direction(word: str) -> NDArray[np.float64]:
    """A random one, always the same for a word."""
    return np.random.default_rng([*word.encode()]).standard_normal(DIM)


def vector(text: str) -> NDArray[np.float32]:
    """The mean of the directions of the words: texts with the same words are near."""
    made = np.asarray(sum(map(direction, text.split())), np.float32)
    return made / np.linalg.norm(made)


def head(member: int, version: int = 1, project: bytes = PROJECT, model: str = MODEL) -> DigestHead:
    return DigestHead(node(member), project, model, version)


def rows(texts: Iterable[str]) -> list[DigestRow]:
    return [DigestRow(vector(text), text) for text in texts]


def digest(
    member: int,
    *texts: str,
    version: int = 1,
    project: bytes = PROJECT,
    model: str = MODEL,
) -> MemberDigest:
    return decode(build(rows(texts), head(member, version, project, model), KEY))


def question(text: str, project: bytes = PROJECT) -> Question:
    return Question(project, KEY, MODEL, vector(text), tuple(query_words(text)))


def known(*digests: MemberDigest) -> KnownDigests:
    made = KnownDigests()
    for each in digests:
        assert made.accept(each)
    return made


def choose(
    made: KnownDigests, text: str, members: Iterable[int], *profiles: Profile
) -> MemberChoice:
    return made.choose(
        question(text),
        [node(member) for member in members],
        ALPHA,
        at(),
        profiles={each.node_id: each for each in profiles},
    )


def profile(member: int, *interests: str) -> Profile:
    """A member that stores copies of memories near these texts."""
    entries = tuple(ProfileEntry(node(0), quantise(vector(text)).raw, 0) for text in interests)
    return Profile(node(member), entries, 450_000, MODEL, 1, PROJECT)


def choice(*bounds: float, wanted: int = 3) -> MemberChoice:
    """Members 1, 2 ... with these bounds."""
    order = tuple(MemberBound(node(number), bound) for number, bound in enumerate(bounds, 1))
    return MemberChoice(order, min(wanted, len(order)), {})


def hit(number: int, text: str = "a text", version: int = 1, *, verified: bool = True) -> MemberHit:
    return MemberHit(node(number), version, text, 0.5, text, verified)


def sentences(count: int, seed: int = 0) -> list[str]:
    """Texts of 8 words out of 400, the first ones frequent."""
    rng = random.Random(seed)
    return [" ".join(f"word{int(400 * rng.random() ** 2)}" for _ in range(8)) for _ in range(count)]
