"""The settings of gossip, frozen and checked when built.

`node/config/load.py` makes them from the configuration file. A bad value raises InvalidInput that
starts with the full key. Fields made by `_hot` may change while the node runs; those made by
`_cold` need a restart. What all nodes must agree on (cost constants, frame size, encodings) is in
code. `ops/dev reference` copies the comment of each field into the example file and the manual.

Each message that carries it is a copy, with a hop header that each sender rewrites. A node wants
(replicates) a memory whose affinity reaches `tau`, which is set, or measured on the node's own
vectors. Exploration sends copies to peers regardless of their interests.
"""

from __future__ import annotations

from dataclasses import Field, dataclass, field, fields
from typing import Any, ClassVar, Literal

from storage.errors import InvalidInput

PPM = 1_000_000
"""Parts per million in 1."""
DAY_S = 86_400
MAX_ADDRESSES = 1_024  # in `gossip.peers`
ADDRESS_CHARS = 255
NAME_CHARS = 64


def _hot(
    default: Any, low: float | None = None, high: float | None = None, above: float | None = None
) -> Any:
    return field(default=default, metadata={"hot": True, "low": low, "high": high, "above": above})


def _cold(
    default: Any, low: float | None = None, high: float | None = None, above: float | None = None
) -> Any:
    return field(default=default, metadata={"hot": False, "low": low, "high": high, "above": above})


class _Checked:
    """Checks each number against the bounds in its field's metadata."""

    SECTION: ClassVar[str] = "gossip"

    def __post_init__(self) -> None:
        for each in fields(self):  # type: ignore[arg-type]
            self._check(each, getattr(self, each.name))

    def _check(self, each: Field[Any], value: object) -> None:
        key = f"{self.SECTION}.{each.name}"
        whole = each.type == "int"
        if not whole and each.type != "float":
            return
        if isinstance(value, bool) or not isinstance(value, int if whole else int | float):
            raise InvalidInput(f"{key}: expected {'a whole number' if whole else 'a number'}")
        low, high, above = (each.metadata[name] for name in ("low", "high", "above"))
        if low is not None and not value >= low:
            raise InvalidInput(f"{key}: must be at least {low:g}")
        if above is not None and not value > above:
            raise InvalidInput(f"{key}: must be greater than {above:g}")
        if high is not None and not value <= high:
            raise InvalidInput(f"{key}: must be at most {high:g}")


@dataclass(frozen=True, slots=True)
class RepairSettings(_Checked):
    """Pulling of tombstones and missed diffs."""

    SECTION: ClassVar[str] = "gossip.repair"
    # interval for asking a peer for missed memories, +-20 %
    period_s: float = _hot(30.0, above=0, high=3_600)


@dataclass(frozen=True, slots=True)
class AckSettings(_Checked):
    """Retries of walk copies."""

    SECTION: ClassVar[str] = "gossip.ack"
    # minimum wait for a copy to be acknowledged; longer on slow links
    timeout_s: float = _hot(2.0, above=0, high=60)
    retries: int = _hot(2, 0, 10)  # resends of an unacknowledged copy, 0 to 10


@dataclass(frozen=True, slots=True)
class OutboxSettings(_Checked):
    """Back-off of outbox rows without an answer: doubled from `retry_min_s`, +-20 %."""

    SECTION: ClassVar[str] = "gossip.outbox"
    retry_min_s: float = _hot(0.5, above=0, high=300)  # initial delay; doubles with each attempt
    retry_max_s: float = _hot(300.0, above=0, high=3_600)  # maximum delay

    def __post_init__(self) -> None:
        _Checked.__post_init__(self)
        if self.retry_min_s > self.retry_max_s:
            raise InvalidInput(
                "gossip.outbox.retry_min_s: must be at most gossip.outbox.retry_max_s"
            )


@dataclass(frozen=True, slots=True)
class QuarantineSettings(_Checked):
    """When a node that may have missed deletions stops sending content, and when it resumes."""

    SECTION: ClassVar[str] = "gossip.quarantine"
    down_s: float = _hot(60.0, above=0, high=DAY_S)  # starts after the node was down this long
    # starts after this long without deletions from any peer
    sync_s: float = _hot(300.0, above=0, high=DAY_S)
    jump_s: float = _hot(5.0, above=0, high=DAY_S)  # starts after a clock jump of this size
    # peers to get deletions from before it ends, 1 to 64; all if there are fewer
    peers: int = _hot(3, 1, 64)


@dataclass(frozen=True, slots=True)
class LimitSettings(_Checked):
    """Rate limits of peers and of local agents."""

    SECTION: ClassVar[str] = "gossip.limits"
    peer_diffs_per_s: int = _hot(5_000, 1, 100_000)  # copies from one peer
    peer_diffs_burst: int = _hot(5_000, 1, 1_000_000)  # burst of copies from one peer
    peer_bytes_per_s: int = _hot(1 << 20, 1 << 16, 1 << 32)  # bytes from one peer, at least 65536
    agent_diffs_per_s: int = _hot(5_000, 1, 100_000)  # announcements by one local agent
    # energy units for the walks of one local agent
    agent_energy_per_min: int = _hot(20_000_000, 16, 1_000_000_000)
    profiles_per_min: int = _hot(12, 1, 60)  # interest profiles from one peer, per project
    repair_per_min: int = _hot(30, 1, 6_000)  # requests for missed memories per link and project
    # deletions that one peer pushes; excess is delayed, never refused
    tombstones_per_s: int = _hot(200, 1, 100_000)
    # links between other members through this node; 0 relays none
    relayed_links: int = _hot(512, 0, 65_536)


@dataclass(frozen=True, slots=True)
class HlcSettings(_Checked):
    """Tolerance for hybrid logical clocks (HLC) that lag; `clock.DRIFT_MS` limits a lead."""

    SECTION: ClassVar[str] = "gossip.hlc"
    # clock skew allowance added to a diff's expiry, at most 60
    drift_s: float = _cold(5.0, above=0, high=60)


@dataclass(frozen=True, slots=True)
class MembershipSettings(_Checked):
    """How many members have a standing link, and when a silent one becomes suspect and dead."""

    SECTION: ClassVar[str] = "gossip.membership"
    # lan or wan; wan sets the values below to 5, 15 and 45 s
    preset: Literal["lan", "wan"] = _cold("lan")
    # interval between pings, each to the link that has been silent longest
    ping_s: float = _cold(1.0, above=0, high=60)
    # silence, despite a ping, after which a peer is suspect
    suspect_s: float = _cold(3.0, above=0, high=600)
    # time after which a suspect that cannot be reached is dead
    dead_s: float = _cold(12.0, above=0, high=3_600)
    # standing links in a project, 2 to 1000; other members are dialled on demand
    links: int = _cold(16, 2, 1_000)

    def __post_init__(self) -> None:
        _Checked.__post_init__(self)
        if self.preset not in ("lan", "wan"):
            raise InvalidInput("gossip.membership.preset: expected lan or wan")
        if not self.ping_s < self.suspect_s:
            raise InvalidInput(
                "gossip.membership.suspect_s: must be greater than gossip.membership.ping_s"
            )


@dataclass(frozen=True, slots=True)
class AskSettings(_Checked):
    """Distributed search: queries to the members of a project."""

    SECTION: ClassVar[str] = "ask"
    serve: bool = _hot(True)  # answer queries, and send digests (summaries of shared memories)
    members: int = _hot(3, 1, 8)  # members that are asked at once
    deadline_ms: int = _hot(1_000, 50, 60_000)  # longest wait for their answers
    digest_kib: int = _hot(16, 1, 48)  # largest digest of one project


def membership_preset(name: str) -> MembershipSettings:
    """The timings of `lan` or `wan`. Raises InvalidInput for another name."""
    if name == "lan":
        return MembershipSettings()
    if name == "wan":
        return MembershipSettings("wan", ping_s=5.0, suspect_s=15.0, dead_s=45.0)
    raise InvalidInput("gossip.membership.preset: expected lan or wan")


@dataclass(frozen=True, slots=True)
class GossipSettings(_Checked):
    """The section `gossip` of the configuration."""

    SECTION: ClassVar[str] = "gossip"
    name: str | None = _cold(None)  # shown by `mnemesh members`; null: the host name
    listen: str | None = _cold(None)  # host:port for peers, usually port 3851; null: none
    advertise: str | None = _cold(None)  # host:port that peers dial, if not `listen`
    peers: tuple[str, ...] = _cold(())  # host:port list to connect to on startup
    kappa: int = _hot(5, 1, 50)  # a new memory's energy per interested peer, 1 to 50
    # share of the energy for copies to peers of unknown interests, 0 to 0.5
    eps: float = _hot(0.12, 0, 0.5)
    fanout: int = _hot(6, 1, 24)  # copies forwarded per copy received
    fanout_cap: int = _hot(24, 1, 24)  # most copies of one memory a node ever sends, 1 to 24
    patience: int = _hot(16, 0, 16)  # uninterested peers in a row that may pass a copy on, 0 to 16
    skip: int = _hot(32, 0, 32)  # peers a copy lists as already having it, 0 to 32
    hop_max: int = _hot(64, 1, 64)  # maximum hops from the origin, 1 to 64
    ttl_s: int = _hot(3_600, 1, DAY_S)  # age at which a walk ends, at most 86400
    # copies per project up to which this node keeps every shared memory; beyond that, interests
    # select. `mnemesh init` writes 20000
    keep_all: int = _hot(0, 0, 100_000_000)
    # copies of each shared memory that this node gives to members, 0 to 8, even if they do not want
    # it. `mnemesh init` writes 2
    min_copies: int = _hot(0, 0, 8)
    # minimum cosine similarity to want a memory, -1 to 1; null or auto: measured for the model
    tau: float | None = _hot(None)
    # lower bound of an automatic `tau`; null or auto: none for a calibrated model, 0.30 for
    # precomputed vectors
    tau_floor: float | None = _hot(None)
    relay_cache_s: int = _hot(600, 0, DAY_S)  # how long copies are kept for forwarding
    relay_cache_mib: int = _hot(64, 0, 65_536)  # RAM for these copies
    repair: RepairSettings = field(default_factory=RepairSettings, metadata={"hot": True})
    ack: AckSettings = field(default_factory=AckSettings, metadata={"hot": True})
    # retries of deletions and documents
    outbox: OutboxSettings = field(default_factory=OutboxSettings, metadata={"hot": True})
    # the node sends no memories until it has all deletions
    quarantine: QuarantineSettings = field(
        default_factory=QuarantineSettings, metadata={"hot": True}
    )
    # excess is delayed or refused
    limits: LimitSettings = field(default_factory=LimitSettings, metadata={"hot": True})
    hlc: HlcSettings = field(default_factory=HlcSettings, metadata={"hot": False})
    membership: MembershipSettings = field(
        default_factory=MembershipSettings, metadata={"hot": False}
    )

    def __post_init__(self) -> None:
        _Checked.__post_init__(self)
        if self.fanout > self.fanout_cap:
            raise InvalidInput("gossip.fanout: must be at most gossip.fanout_cap")
        for key, value in (("tau", self.tau), ("tau_floor", self.tau_floor)):
            is_number = isinstance(value, int | float) and not isinstance(value, bool)
            if value is not None and not (is_number and -1 <= value <= 1):
                raise InvalidInput(f"gossip.{key}: expected auto or a number between -1 and 1")
        if self.name is not None and not (
            0 < len(self.name) <= NAME_CHARS
            and self.name.isprintable()
            and self.name == self.name.strip()
        ):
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
