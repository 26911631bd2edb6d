"""The settings of gossip, frozen and checked when built.

`node/config/load.py` makes them from the configuration file. A bad value raises InvalidInput that
starts with the full key. Fields made by `_hot` may change while the node runs; those made by
`_cold` need a restart. What all nodes must agree on (cost constants, frame size, encodings) is in
code.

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
    period_s: float = _hot(30.0, above=0, high=3_600)  # seconds between pulls from a peer, +-20 %


@dataclass(frozen=True, slots=True)
class AckSettings(_Checked):
    """Retries of walk copies."""

    SECTION: ClassVar[str] = "gossip.ack"
    # minimum seconds before a copy is sent again; more on links with long round trips
    timeout_s: float = _hot(2.0, above=0, high=60)
    retries: int = _hot(2, 0, 10)  # further sends before the delivery counts as `timeout`


@dataclass(frozen=True, slots=True)
class OutboxSettings(_Checked):
    """Back-off of outbox rows without an answer: doubled from `retry_min_s`, +-20 %."""

    SECTION: ClassVar[str] = "gossip.outbox"
    retry_min_s: float = _hot(0.5, above=0, high=300)  # seconds
    retry_max_s: float = _hot(300.0, above=0, high=3_600)  # seconds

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
    down_s: float = _hot(60.0, above=0, high=DAY_S)  # enter after this many seconds down
    sync_s: float = _hot(300.0, above=0, high=DAY_S)  # enter after this many seconds unsynced
    jump_s: float = _hot(5.0, above=0, high=DAY_S)  # enter on a larger clock jump, in seconds
    peers: int = _hot(3, 1, 64)  # leave after syncs with this many live members, or all if fewer


@dataclass(frozen=True, slots=True)
class LimitSettings(_Checked):
    """Rate limits of peers and of local agents."""

    SECTION: ClassVar[str] = "gossip.limits"
    peer_diffs_per_s: int = _hot(5_000, 1, 100_000)  # walk copies a second read from one peer
    peer_diffs_burst: int = _hot(5_000, 1, 1_000_000)  # walk copies read from it at once
    peer_bytes_per_s: int = _hot(1 << 20, 1 << 16, 1 << 32)  # bytes a second read from one peer
    agent_diffs_per_s: int = _hot(5_000, 1, 100_000)  # walks a second that one agent starts
    # energy units a minute for one agent
    agent_energy_per_min: int = _hot(20_000_000, 16, 1_000_000_000)
    # profiles (lists of interests) a minute accepted from one peer, per project
    profiles_per_min: int = _hot(12, 1, 60)
    repair_per_min: int = _hot(30, 1, 6_000)  # pulls a minute by one peer, per project
    tombstones_per_s: int = _hot(200, 1, 100_000)  # pushed by one peer, per second
    # links between other members that may run through this node; 0: it relays none
    relayed_links: int = _hot(512, 0, 65_536)


@dataclass(frozen=True, slots=True)
class HlcSettings(_Checked):
    """Tolerance for hybrid logical clocks (HLC) that lag; `clock.DRIFT_MS` limits a lead."""

    SECTION: ClassVar[str] = "gossip.hlc"
    drift_s: float = _cold(5.0, above=0, high=60)  # seconds added to the expiry of a diff


@dataclass(frozen=True, slots=True)
class MembershipSettings(_Checked):
    """How many members have a standing link, and when a silent one becomes suspect and dead."""

    SECTION: ClassVar[str] = "gossip.membership"
    preset: Literal["lan", "wan"] = _cold("lan")  # names the defaults of the other fields
    ping_s: float = _cold(1.0, above=0, high=60)  # seconds between pings, each to one silent link
    suspect_s: float = _cold(3.0, above=0, high=600)  # seconds of silence until suspect
    dead_s: float = _cold(12.0, above=0, high=3_600)  # seconds from suspect to dead
    links: int = _cold(16, 2, 1_000)  # standing links in a project; others open on demand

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
    kappa: int = _hot(5, 1, 50)  # energy units of a new diff for each member that wants it
    eps: float = _hot(0.12, 0, 0.5)  # share of a walk's energy that explorers may cost
    fanout: int = _hot(6, 1, 24)  # copies that a node forwards per received copy
    fanout_cap: int = _hot(24, 1, 24)  # copies of one diff that a node ever sends
    patience: int = _hot(16, 0, 16)  # uninterested nodes in a row that may pass a diff on
    skip: int = _hot(32, 0, 32)  # ids in a hop header of peers that have the diff
    hop_max: int = _hot(64, 1, 64)  # hops of a new diff
    ttl_s: int = _hot(3_600, 1, DAY_S)  # seconds that a new diff may be forwarded
    keep_all: int = _hot(0, 0, 100_000_000)  # copies per project up to which all are wanted
    min_copies: int = _hot(0, 0, 8)  # other members that should store each memory of this node
    tau: float | None = _hot(None)  # lowest affinity of a wanted vector, -1 to 1; None: measured
    tau_floor: float | None = _hot(None)  # lower bound of a measured `tau`
    relay_cache_s: int = _hot(600, 0, DAY_S)  # seconds that diffs are cached for forwarding
    relay_cache_mib: int = _hot(64, 0, 65_536)  # size of that cache in MiB
    name: str | None = _cold(None)  # shown to peers; None: the host name
    listen: str | None = _cold(None)  # host:port for peers; None: do not listen
    advertise: str | None = _cold(None)  # host:port that peers dial, when `listen` is not reachable
    peers: tuple[str, ...] = _cold(())  # host:port to dial besides the addresses of members
    repair: RepairSettings = field(default_factory=RepairSettings, metadata={"hot": True})
    ack: AckSettings = field(default_factory=AckSettings, metadata={"hot": True})
    outbox: OutboxSettings = field(default_factory=OutboxSettings, metadata={"hot": True})
    quarantine: QuarantineSettings = field(
        default_factory=QuarantineSettings, metadata={"hot": True}
    )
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
