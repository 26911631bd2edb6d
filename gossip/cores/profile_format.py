"""The signed form of a profile. No IO."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated, Final, Literal

import msgspec
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from msgspec import Meta

from gossip.cores.affinity import MAX_DIM
from gossip.cores.interests import Interest
from gossip.cores.profile import Profile, ProfileEntry, Subscription
from gossip.cores.traits import LABEL_BYTES
from gossip.settings import PPM
from gossip.wire.field_limits import MAX_PROFILE
from storage.errors import InvalidInput
from storage.identity import clock, records
from storage.model import NodeId

DOMAIN_PROFILE: Final = b"mnemesh/profile/v1"
HEAD_BYTES: Final = 600
ENTRY_BYTES: Final = 72
"""Upper bounds on the encoding, apart from the vectors."""

_Id16 = Annotated[bytes, Meta(min_length=16, max_length=16)]
_Ppm = Annotated[int, Meta(ge=-PPM, le=PPM)]
_Q = Annotated[bytes, Meta(min_length=1, max_length=MAX_DIM)]  # int8 components
_Model = Annotated[str, Meta(min_length=1, max_length=200)]
_Label = Annotated[bytes, Meta(min_length=LABEL_BYTES, max_length=LABEL_BYTES)]


class SubscriptionBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One subscription."""

    agent: _Id16 | None
    since: records.Stamp8
    with_users: bool
    subjects: tuple[tuple[_Q, _Ppm], ...]
    conditions: tuple[tuple[_Label, ...], ...]


class ProfileBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A profile; its canonical bytes are sent."""

    v: Literal[3] = 3
    node: _Id16
    project: _Id16
    # The fields of `ProfileEntry`.
    entries: tuple[tuple[_Id16, _Q, Annotated[int, Meta(ge=-2 * PPM, le=0)], _Id16 | None], ...]
    subscriptions: tuple[SubscriptionBody, ...]
    tau_ppm: _Ppm
    keep_all_dim: Annotated[int, Meta(ge=0, le=MAX_DIM)]
    keeps_users: bool
    model: _Model
    version: records.Stamp8


def fitting(profile: Profile) -> Profile:
    """The profile, or one that asks for more memories in fewer bytes if it exceeds a frame."""
    if profile.subscriptions and len(encode(profile)) > MAX_PROFILE:
        since = min(each.since for each in profile.subscriptions)
        with_users = any(each.with_users for each in profile.subscriptions)
        profile = replace(profile, subscriptions=(Subscription(None, since, with_users),))
    if len(encode(profile)) > MAX_PROFILE:
        entry_bytes = len(profile.entries[0].q) + ENTRY_BYTES
        entries = profile.entries[: (MAX_PROFILE - HEAD_BYTES) // entry_bytes]
        everything = Subscription(None, since=0, with_users=True)
        profile = replace(profile, entries=entries, subscriptions=(everything,))
    return profile


def encode(profile: Profile) -> bytes:
    """The canonical bytes of a profile, which are signed and sent."""
    return records.encode(_body(profile))


def _body(profile: Profile) -> ProfileBody:
    subscriptions = [
        SubscriptionBody(
            agent=each.agent_id,
            since=clock.to_bytes(each.since),
            with_users=each.with_users,
            subjects=tuple((subject.q, subject.threshold_ppm) for subject in each.subjects),
            conditions=each.conditions,
        )
        for each in profile.subscriptions
    ]
    return ProfileBody(
        node=profile.node_id,
        project=profile.project,
        entries=tuple((e.memory_id, e.q, e.bias_ppm, e.agent_id) for e in profile.entries),
        subscriptions=tuple(subscriptions),
        tau_ppm=profile.tau_ppm,
        keep_all_dim=profile.keep_all_dim,
        keeps_users=profile.keeps_users,
        model=profile.model,
        version=clock.to_bytes(profile.version),
    )


def sign(key: Ed25519PrivateKey, body: bytes) -> bytes:
    """The node key's signature over profile bytes, 64 bytes."""
    return records.sign(key, DOMAIN_PROFILE, body)


def decode_signed(body: bytes, signature: bytes, node_id: NodeId, public: bytes) -> Profile:
    """The verified profile of a peer. `public` is the peer's raw node key.

    Raises BadSignature when the signature or the node id does not match, InvalidRecord or
    NonCanonical for bytes that are no profile.
    """
    if not records.verified(public, DOMAIN_PROFILE, body, signature):
        raise records.BadSignature()
    profile = decode(body)
    if profile.node_id != node_id:
        raise records.BadSignature("the profile names another node")
    return replace(profile, signature=signature)


def decode(body: bytes) -> Profile:
    """Parse a profile whose signature was already verified.

    Raises InvalidRecord or NonCanonical.
    """
    parsed = records.decode(body, ProfileBody, max_bytes=MAX_PROFILE)
    try:
        return _profile(parsed)
    except (InvalidInput, ValueError) as error:
        raise records.InvalidRecord("not a usable profile") from error


def _profile(parsed: ProfileBody) -> Profile:
    subscriptions = [
        Subscription(
            each.agent,
            clock.from_bytes(each.since),
            each.with_users,
            tuple(Interest(*subject) for subject in each.subjects),
            each.conditions,
        )
        for each in parsed.subscriptions
    ]
    return Profile(
        parsed.node,
        tuple(ProfileEntry(*each) for each in parsed.entries),
        parsed.tau_ppm,
        parsed.model,
        clock.from_bytes(parsed.version),
        parsed.project,
        keep_all_dim=parsed.keep_all_dim,
        keeps_users=parsed.keeps_users,
        subscriptions=tuple(subscriptions),
    )
