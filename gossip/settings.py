"""The settings of gossip, frozen and checked when built.

They are pydantic dataclasses, which `node/config/load.py` builds from the configuration file. A
wrong type or a number out of range raises ValidationError, and a bad name, address or combination
of keys raises InvalidInput that starts with the full key.

What all nodes must agree on (cost constants, frame size, encodings) is in code. `ops/dev
reference` copies the comment of each field into the example file and the manual.

Each message that carries a memory is a copy, with a hop header that each sender rewrites. A node
wants (replicates) a memory that reaches the threshold of one of its interests, which is `tau` or is
measured on the project's texts. Exploration sends copies to peers regardless of their interests.
"""

from __future__ import annotations

from dataclasses import fields, is_dataclass
from typing import Annotated, Final, Literal, TypeAlias, TypeVar

from pydantic import (
    BeforeValidator,
    ConfigDict,
    Field,
    StrictBool,
    StrictFloat,
    StrictInt,
    model_validator,
)
from pydantic.dataclasses import dataclass

from storage.errors import InvalidInput

PPM = 1_000_000
"""Parts per million in 1."""
DAY_S = 86_400
MAX_ADDRESSES = 1_024  # in `gossip.peers`
ADDRESS_CHARS = 255
NAME_CHARS = 64

T = TypeVar("T")
HOT: Final = "hot"
Hot: TypeAlias = Annotated[T, HOT]
"""Marks a key, or a whole section, that a reload applies. All others need a restart."""

# In strict mode a dataclass would accept no map, so the fields have strict types instead.
_CHECKS: Final = ConfigDict(extra="forbid", allow_inf_nan=False, hide_input_in_errors=True)
_WAN_TIMINGS: Final = {"ping_s": 5.0, "suspect_s": 15.0, "dead_s": 45.0}


def _none_if_auto(value: object) -> object:
    return None if value == "auto" else value


_Cosine: TypeAlias = Annotated[
    Annotated[StrictFloat, Field(ge=-1, le=1)] | None, BeforeValidator(_none_if_auto)
]


@dataclass(frozen=True, slots=True, config=_CHECKS)
class RepairSettings:
    """Pulling of tombstones and missed diffs."""

    # The node asks a peer for missed memories and deletions at this interval in seconds, give or
    # take 20%.
    period_s: Hot[Annotated[StrictFloat, Field(gt=0, le=3_600)]] = 30.0


@dataclass(frozen=True, slots=True, config=_CHECKS)
class AckSettings:
    """Retries of walk copies."""

    # The node waits at least this many seconds for a peer to acknowledge a copy, and longer on slow
    # links.
    timeout_s: Hot[Annotated[StrictFloat, Field(gt=0, le=60)]] = 2.0
    # A copy that is not acknowledged gets this many resends (0 to 10).
    retries: Hot[Annotated[StrictInt, Field(ge=0, le=10)]] = 2


@dataclass(frozen=True, slots=True, config=_CHECKS)
class OutboxSettings:
    """Back-off of outbox rows without an answer: doubled from `retry_min_s`, +-20 %."""

    # The outbox first resends a message after this many seconds, and doubles the delay with each
    # attempt.
    retry_min_s: Hot[Annotated[StrictFloat, Field(gt=0, le=300)]] = 0.5
    # The outbox waits at most this many seconds between two attempts.
    retry_max_s: Hot[Annotated[StrictFloat, Field(gt=0, le=3_600)]] = 300.0

    def __post_init__(self) -> None:
        if self.retry_min_s > self.retry_max_s:
            raise InvalidInput(
                "gossip.outbox.retry_min_s: must be at most gossip.outbox.retry_max_s"
            )


@dataclass(frozen=True, slots=True, config=_CHECKS)
class QuarantineSettings:
    """When a node that may have missed deletions stops sending content, and when it resumes."""

    # Quarantine starts if the node was down for this many seconds.
    down_s: Hot[Annotated[StrictFloat, Field(gt=0, le=DAY_S)]] = 60.0
    # Quarantine starts if the node could not check any peer for deletions for this many seconds.
    sync_s: Hot[Annotated[StrictFloat, Field(gt=0, le=DAY_S)]] = 300.0
    # Quarantine starts if the clock jumps by this many seconds.
    jump_s: Hot[Annotated[StrictFloat, Field(gt=0, le=DAY_S)]] = 5.0
    # Quarantine ends once the node has the deletions of this many peers (1 to 64), or of all peers
    # if there are fewer.
    peers: Hot[Annotated[StrictInt, Field(ge=1, le=64)]] = 3


@dataclass(frozen=True, slots=True, config=_CHECKS)
class LimitSettings:
    """Rate limits of peers and of local agents."""

    # One peer may send this many copies per second.
    peer_diffs_per_s: Hot[Annotated[StrictInt, Field(ge=1, le=100_000)]] = 5_000
    # One peer may send this many copies in a burst.
    peer_diffs_burst: Hot[Annotated[StrictInt, Field(ge=1, le=1_000_000)]] = 5_000
    # One peer may send this many bytes per second (at least 65536).
    peer_bytes_per_s: Hot[Annotated[StrictInt, Field(ge=1 << 16, le=1 << 32)]] = 8 << 20
    # One agent of this node may announce this many memories per second.
    agent_diffs_per_s: Hot[Annotated[StrictInt, Field(ge=1, le=100_000)]] = 5_000
    # The walks of one agent of this node may spend this many units of energy per minute.
    agent_energy_per_min: Hot[Annotated[StrictInt, Field(ge=16, le=1_000_000_000)]] = 20_000_000
    # One peer may send this many interest profiles per minute for each project.
    profiles_per_min: Hot[Annotated[StrictInt, Field(ge=1, le=60)]] = 12
    # One peer may ask for missed memories this many times per minute for each project.
    repair_per_min: Hot[Annotated[StrictInt, Field(ge=1, le=6_000)]] = 30
    # One peer may push this many deletions per second. Further ones are delayed, but never refused.
    tombstones_per_s: Hot[Annotated[StrictInt, Field(ge=1, le=100_000)]] = 5_000
    # The node relays up to this many links between other members, so 0 turns relaying off.
    relayed_links: Hot[Annotated[StrictInt, Field(ge=0, le=65_536)]] = 512


@dataclass(frozen=True, slots=True, config=_CHECKS)
class HlcSettings:
    """Tolerance for hybrid logical clocks (HLC) that lag; `clock.DRIFT_MS` limits a lead."""

    # A diff expires this many seconds late, to allow for clocks that differ (at most 60).
    drift_s: Annotated[StrictFloat, Field(gt=0, le=60)] = 5.0


@dataclass(frozen=True, slots=True, config=_CHECKS)
class MembershipSettings:
    """How many members have a standing link, and when a silent one becomes suspect and dead."""

    # The timeouts suit a local network (`lan`) or slow links (`wan`). With `wan`, the defaults of
    # `ping_s`, `suspect_s` and `dead_s` are 5, 15 and 45 seconds.
    preset: Literal["lan", "wan"] = "lan"
    # At this interval in seconds, the node pings the peer that has been silent longest.
    ping_s: Annotated[StrictFloat, Field(gt=0, le=60)] = 1.0
    # A peer becomes suspect when it stays silent for this many seconds despite a ping.
    suspect_s: Annotated[StrictFloat, Field(gt=0, le=600)] = 3.0
    # A suspect peer that cannot be reached counts as dead after this many seconds.
    dead_s: Annotated[StrictFloat, Field(gt=0, le=3_600)] = 12.0
    # The node keeps about this many links open in a project (2 to 1000), and dials other members on
    # demand.
    links: Annotated[StrictInt, Field(ge=2, le=1_000)] = 16

    @model_validator(mode="before")
    @classmethod
    def _timings_of_preset(cls, data: object) -> object:
        if isinstance(data, dict) and data.get("preset") == "wan":
            return _WAN_TIMINGS | data
        return data

    def __post_init__(self) -> None:
        if not self.ping_s < self.suspect_s:
            raise InvalidInput(
                "gossip.membership.suspect_s: must be greater than gossip.membership.ping_s"
            )


@dataclass(frozen=True, slots=True)
class AskSettings:
    """Distributed search: queries to the members of a project. The section `ask` has the bounds."""

    serve: bool = True  # answer queries, and send digests (summaries of shared memories)
    members: int = 3  # members that are asked at once
    deadline_ms: int = 1_000  # longest wait for their answers
    digest_kib: int = 16  # largest digest of one project


@dataclass(frozen=True, slots=True, config=_CHECKS)
class GossipSettings:
    """The section `gossip` of the configuration."""

    # The node appears in `mnemesh members` under this name, or with null under its host name.
    name: str | None = None
    # The node accepts peers at this host:port, usually with port 3851. With null, it makes only
    # outgoing connections.
    listen: str | None = None
    # Peers dial this host:port to reach the node. Set it if it differs from `gossip.listen`.
    advertise: str | None = None
    # The node connects to these peers, each written as host:port, when it starts.
    peers: tuple[str, ...] = ()
    # The walk of a new memory gets this many units of energy for each interested peer (1 to 50).
    kappa: Hot[Annotated[StrictInt, Field(ge=1, le=50)]] = 5
    # A walk may spend this share of its energy on peers whose interests are unknown (0 to 0.5).
    eps: Hot[Annotated[StrictFloat, Field(ge=0, le=0.5)]] = 0.12
    # The node forwards each copy that it receives to at most this many peers (1 to
    # `gossip.fanout_cap`).
    fanout: Hot[Annotated[StrictInt, Field(ge=1, le=24)]] = 6
    # The node sends at most this many copies of one memory in total (1 to 24).
    fanout_cap: Hot[Annotated[StrictInt, Field(ge=1, le=24)]] = 24
    # A copy may pass through this many uninterested peers in a row (0 to 16).
    patience: Hot[Annotated[StrictInt, Field(ge=0, le=16)]] = 16
    # A copy lists up to this many peers that already have it, so that the walk skips them (0 to
    # 32).
    skip: Hot[Annotated[StrictInt, Field(ge=0, le=32)]] = 32
    # A copy travels at most this many hops from its origin (1 to 64).
    hop_max: Hot[Annotated[StrictInt, Field(ge=1, le=64)]] = 64
    # A walk ends after this many seconds (1 to 86400).
    ttl_s: Hot[Annotated[StrictInt, Field(ge=1, le=DAY_S)]] = 3_600
    # The node keeps every shared memory of a project until it has this many copies, and then takes
    # only those that match its interests.
    keep_all: Hot[Annotated[StrictInt, Field(ge=0, le=100_000_000)]] = 20_000
    # If true, `gossip.keep_all` and `gossip.min_copies` also cover the memories of end users that
    # were stored as `global`.
    keep_users: Hot[StrictBool] = True
    # The node gives each memory that it shares to this many peers, even if they do not want it (0
    # to 8).
    min_copies: Hot[Annotated[StrictInt, Field(ge=0, le=8)]] = 2
    # The node wants a memory whose cosine similarity to its interests reaches this value (-1 to 1).
    # With null or `auto`, each interest gets a threshold that is measured on its project's texts.
    tau: Hot[_Cosine] = None
    # A measured `gossip.tau` never falls below this cosine similarity. With null or `auto`, the
    # floor is 0.30 for precomputed vectors, and a calibrated model has none. With either key set,
    # interests are compared by plain cosine, and not measured on the project's texts.
    tau_floor: Hot[_Cosine] = None
    # The node caches a copy for this many seconds in order to forward it.
    relay_cache_s: Hot[Annotated[StrictInt, Field(ge=0, le=DAY_S)]] = 600
    # The copies that are cached for forwarding may take this many MiB of RAM.
    relay_cache_mib: Hot[Annotated[StrictInt, Field(ge=0, le=65_536)]] = 64
    # Repair fetches what walks have missed.
    repair: RepairSettings = RepairSettings()
    # Peers acknowledge each copy that they receive.
    ack: AckSettings = AckSettings()
    # The outbox resends deletions and signed documents until a peer acknowledges them.
    outbox: OutboxSettings = OutboxSettings()
    # A node that may have missed deletions is in quarantine, and sends no memories until it has
    # caught up.
    quarantine: QuarantineSettings = QuarantineSettings()
    # Traffic above one of the `limits` is delayed or refused.
    limits: LimitSettings = LimitSettings()
    # Each diff has a timestamp from a hybrid logical clock (`hlc`).
    hlc: HlcSettings = HlcSettings()
    # The keys under `membership` decide when a silent peer counts as dead.
    membership: MembershipSettings = MembershipSettings()

    @model_validator(mode="before")
    @classmethod
    def _skip_empty_sections(cls, data: object) -> object:
        """YAML reads a section as null when all its keys are commented out."""
        if not isinstance(data, dict):
            return data
        sections = {each.name for each in fields(cls) if is_dataclass(each.default)}
        return {
            key: value for key, value in data.items() if value is not None or key not in sections
        }

    def __post_init__(self) -> None:
        if self.fanout > self.fanout_cap:
            raise InvalidInput("gossip.fanout: must be at most gossip.fanout_cap")
        if self.name is not None and not _is_node_name(self.name):
            raise InvalidInput(
                f"gossip.name: expected 1 to {NAME_CHARS} printable characters, without spaces at "
                "the ends"
            )
        if len(self.peers) > MAX_ADDRESSES:
            raise InvalidInput(f"gossip.peers: at most {MAX_ADDRESSES} addresses")
        addresses = {"gossip.listen": self.listen, "gossip.advertise": self.advertise}
        addresses |= {f"gossip.peers[{n}]": peer for n, peer in enumerate(self.peers)}
        for key, address in addresses.items():
            if address is not None and not parse_address(address, key)[0]:
                raise InvalidInput(f"{key}: expected host:port")
            if address is not None and len(address) > ADDRESS_CHARS:
                raise InvalidInput(f"{key}: more than {ADDRESS_CHARS} characters")

    @property
    def eps_ppm(self) -> int:
        """`eps` in ppm."""
        return round(self.eps * PPM)


def _is_node_name(name: str) -> bool:
    return 0 < len(name) <= NAME_CHARS and name.isprintable() and name == name.strip()


def parse_address(text: str, key: str = "address") -> tuple[str, int]:
    """Host and port of `host:port` or `[v6]:port`; an empty host means all interfaces.

    Raises InvalidInput that starts with `key`.
    """
    host, colon, port = text.rpartition(":") if isinstance(text, str) else ("", "", "")
    if not colon or not (port.isascii() and port.isdigit() and int(port) <= 65_535):
        raise InvalidInput(f"{key}: expected host:port")
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif ":" in host:
        raise InvalidInput(f"{key}: an IPv6 host must be in brackets")
    return host, int(port)
