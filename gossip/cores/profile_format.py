"""The signed forms of a profile. No IO.

Form 3 has everything. Releases before 0.7 read only form 2, which has at most 16 interests and no
subscriptions. They get the profile's `simplified` form under the same version.

Form 2 has no field for a node that keeps everything either. Such a node signs the lowest threshold,
which every release understands, and adds a last entry whose id has the real threshold.
"""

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
SIMPLE_ENTRIES: Final = 16
SMALL_PROFILE: Final = 16 * 1024
"""Bytes of a profile that a peer without the feature `large-profiles` accepts."""
HEAD_BYTES: Final = 600
ENTRY_BYTES: Final = 72
"""Upper bounds on the encoding, apart from the vectors."""
KEEP_ALL_ID: Final = b"keep-all\0\0\0\0"
"""Start of the id of the entry that asks for everything; the threshold in ppm follows."""
NO_ID: Final = bytes(16)

_Id16 = Annotated[bytes, Meta(min_length=16, max_length=16)]
_Ppm = Annotated[int, Meta(ge=-PPM, le=PPM)]
_Q = Annotated[bytes, Meta(min_length=1, max_length=MAX_DIM)]  # int8 components
_Model = Annotated[str, Meta(min_length=1, max_length=200)]
_Label = Annotated[bytes, Meta(min_length=LABEL_BYTES, max_length=LABEL_BYTES)]


class ProfileEntryBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One entry of form 2."""

    memory: _Id16
    q: _Q
    bias_ppm: Annotated[int, Meta(ge=-PPM, le=0)]


class ProfileBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Form 2; its canonical bytes are sent."""

    v: Literal[2] = 2
    node: _Id16
    project: _Id16
    entries: Annotated[tuple[ProfileEntryBody, ...], Meta(max_length=SIMPLE_ENTRIES)]
    tau_ppm: _Ppm  # affinity from which the node wants a vector
    model: _Model
    version: records.Stamp8


class SubscriptionBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One subscription of form 3."""

    agent: _Id16 | None
    since: records.Stamp8
    with_users: bool
    subjects: tuple[tuple[_Q, _Ppm], ...]
    conditions: tuple[tuple[_Label, ...], ...]


class FullProfileBody(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Form 3; its canonical bytes are sent."""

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
        entries = profile.entries[: _room(len(profile.entries[0].q), MAX_PROFILE)]
        everything = Subscription(None, since=0, with_users=True)
        profile = replace(profile, entries=entries, subscriptions=(everything,))
    return profile


def simplified(profile: Profile, dim: int) -> Profile:
    """The profile for earlier releases. Where form 2 is too weak, it asks for everything."""
    interests = [(each.memory_id, profile.interest_of(each)) for each in profile.entries]
    interests += [(NO_ID, subject) for each in profile.subscriptions for subject in each.subjects]
    tau_ppm = min([profile.tau_ppm, *(each.threshold_ppm for _, each in interests)])
    entries = [
        ProfileEntry(entry_id, each.q, max(tau_ppm - each.threshold_ppm, -PPM))
        for entry_id, each in interests
    ]
    room = min(SIMPLE_ENTRIES, _room(dim, MAX_PROFILE)) - profile.keeps_all
    has_any_subject = any(not each.subjects for each in profile.subscriptions)
    if profile.takes_everything or has_any_subject or len(entries) > room:
        tau_ppm = -PPM
        entries = [_entry_for_everything(NO_ID, dim), *entries[: room - 1]]
    return Profile(
        profile.node_id,
        tuple(entries),
        tau_ppm,
        profile.model,
        profile.version,
        profile.project,
        keep_all_dim=profile.keep_all_dim,
    )


def small(simple: Profile, dim: int) -> Profile:
    """A simplified profile with the first entries that fit in 16 KiB."""
    return replace(simple, entries=simple.entries[: _room(dim, SMALL_PROFILE) - simple.keeps_all])


def _room(dim: int, max_bytes: int) -> int:
    return (max_bytes - HEAD_BYTES) // (dim + ENTRY_BYTES)


def encode(profile: Profile) -> bytes:
    """The canonical bytes of a profile, which are signed and sent."""
    return records.encode(_full_body(profile) if profile.is_full else _simple_body(profile))


def _full_body(profile: Profile) -> FullProfileBody:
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
    return FullProfileBody(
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


def _simple_body(profile: Profile) -> ProfileBody:
    entries = profile.entries
    tau_ppm = profile.tau_ppm
    if profile.keeps_all:
        entries = (*entries, _keep_all_entry(tau_ppm, profile.keep_all_dim))
        tau_ppm = -PPM
    return ProfileBody(
        node=profile.node_id,
        project=profile.project,
        entries=tuple(
            ProfileEntryBody(memory=e.memory_id, q=e.q, bias_ppm=e.bias_ppm) for e in entries
        ),
        tau_ppm=tau_ppm,
        model=profile.model,
        version=clock.to_bytes(profile.version),
    )


def _keep_all_entry(tau_ppm: int, dim: int) -> ProfileEntry:
    return _entry_for_everything(KEEP_ALL_ID + tau_ppm.to_bytes(4, "big", signed=True), dim)


def _entry_for_everything(entry_id: bytes, dim: int) -> ProfileEntry:
    """Its direction is arbitrary: at the lowest threshold every vector matches it."""
    return ProfileEntry(entry_id, b"\x7f" * dim, 0)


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
    is_full = records.unpack_map(body, max_bytes=MAX_PROFILE).get("v") == 3
    parsed: FullProfileBody | ProfileBody
    if is_full:
        parsed = records.decode(body, FullProfileBody, max_bytes=MAX_PROFILE)
    else:
        parsed = records.decode(body, ProfileBody, max_bytes=MAX_PROFILE)
    try:
        return _from_full(parsed) if isinstance(parsed, FullProfileBody) else _from_simple(parsed)
    except (InvalidInput, ValueError) as error:
        raise records.InvalidRecord("not a usable profile") from error


def _from_full(parsed: FullProfileBody) -> Profile:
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
        is_full=True,
        keeps_users=parsed.keeps_users,
        subscriptions=tuple(subscriptions),
    )


def _from_simple(parsed: ProfileBody) -> Profile:
    entries = tuple(ProfileEntry(e.memory, e.q, e.bias_ppm) for e in parsed.entries)
    tau_ppm = parsed.tau_ppm
    keep_all_dim = 0
    if entries and tau_ppm == -PPM:
        last = entries[-1]
        named_ppm = int.from_bytes(last.memory_id[len(KEEP_ALL_ID) :], "big", signed=True)
        if abs(named_ppm) <= PPM and last == _keep_all_entry(named_ppm, len(last.q)):
            entries = entries[:-1]
            tau_ppm = named_ppm
            keep_all_dim = len(last.q)
    return Profile(
        parsed.node,
        entries,
        tau_ppm,
        parsed.model,
        clock.from_bytes(parsed.version),
        parsed.project,
        keep_all_dim=keep_all_dim,
    )
