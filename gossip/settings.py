"""The settings of gossip, frozen and checked when built.

`node/config/load.py` makes them from the configuration file. A bad value raises InvalidInput that
starts with the full key. Fields made by `_hot` may change while the node runs; those made by
`_cold` need a restart. What all nodes must agree on (cost constants, frame size, encodings) is in
code. `ops/dev reference` copies the comment of each field into the example file and the manual.

Each message that carries a memory is a copy, with a hop header that each sender rewrites. A node
wants (replicates) a memory that reaches the threshold of one of its interests, which is `tau` or is
measured on the project's texts. Exploration sends copies to peers regardless of their interests.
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
    # The node asks a peer for missed memories and deletions at this interval in seconds, give or
    # take 20%.
    period_s: float = _hot(30.0, above=0, high=3_600)


@dataclass(frozen=True, slots=True)
class AckSettings(_Checked):
    """Retries of walk copies."""

    SECTION: ClassVar[str] = "gossip.ack"
    # The node waits at least this many seconds for a peer to acknowledge a copy, and longer on slow
    # links.
    timeout_s: float = _hot(2.0, above=0, high=60)
    # A copy that is not acknowledged gets this many resends (0 to 10).
    retries: int = _hot(2, 0, 10)


@dataclass(frozen=True, slots=True)
class OutboxSettings(_Checked):
    """Back-off of outbox rows without an answer: doubled from `retry_min_s`, +-20 %."""

    SECTION: ClassVar[str] = "gossip.outbox"
    # The outbox first resends a message after this many seconds, and doubles the delay with each
    # attempt.
    retry_min_s: float = _hot(0.5, above=0, high=300)
    # The outbox waits at most this many seconds between two attempts.
    retry_max_s: float = _hot(300.0, above=0, high=3_600)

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
    # Quarantine starts if the node was down for this many seconds.
    down_s: float = _hot(60.0, above=0, high=DAY_S)
    # Quarantine starts if the node could not check any peer for deletions for this many seconds.
    sync_s: float = _hot(300.0, above=0, high=DAY_S)
    # Quarantine starts if the clock jumps by this many seconds.
    jump_s: float = _hot(5.0, above=0, high=DAY_S)
    # Quarantine ends once the node has the deletions of this many peers (1 to 64), or of all peers
    # if there are fewer.
    peers: int = _hot(3, 1, 64)


@dataclass(frozen=True, slots=True)
class LimitSettings(_Checked):
    """Rate limits of peers and of local agents."""

    SECTION: ClassVar[str] = "gossip.limits"
    # One peer may send this many copies per second.
    peer_diffs_per_s: int = _hot(5_000, 1, 100_000)
    # One peer may send this many copies in a burst.
    peer_diffs_burst: int = _hot(5_000, 1, 1_000_000)
    # One peer may send this many bytes per second (at least 65536).
    peer_bytes_per_s: int = _hot(1 << 20, 1 << 16, 1 << 32)
    # One agent of this node may announce this many memories per second.
    agent_diffs_per_s: int = _hot(5_000, 1, 100_000)
    # The walks of one agent of this node may spend this many units of energy per minute.
    agent_energy_per_min: int = _hot(20_000_000, 16, 1_000_000_000)
    # One peer may send this many interest profiles per minute for each project.
    profiles_per_min: int = _hot(12, 1, 60)
    # One peer may ask for missed memories this many times per minute for each project.
    repair_per_min: int = _hot(30, 1, 6_000)
    # One peer may push this many deletions per second. Further ones are delayed, but never refused.
    tombstones_per_s: int = _hot(200, 1, 100_000)
    # The node relays up to this many links between other members, so 0 turns relaying off.
    relayed_links: int = _hot(512, 0, 65_536)


@dataclass(frozen=True, slots=True)
class HlcSettings(_Checked):
    """Tolerance for hybrid logical clocks (HLC) that lag; `clock.DRIFT_MS` limits a lead."""

    SECTION: ClassVar[str] = "gossip.hlc"
    # A diff expires this many seconds late, to allow for clocks that differ (at most 60).
    drift_s: float = _cold(5.0, above=0, high=60)


@dataclass(frozen=True, slots=True)
class MembershipSettings(_Checked):
    """How many members have a standing link, and when a silent one becomes suspect and dead."""

    SECTION: ClassVar[str] = "gossip.membership"
    # The timeouts suit a local network (`lan`) or slow links (`wan`). With `wan`, the defaults of
    # `ping_s`, `suspect_s` and `dead_s` are 5, 15 and 45 seconds.
    preset: Literal["lan", "wan"] = _cold("lan")
    # At this interval in seconds, the node pings the peer that has been silent longest.
    ping_s: float = _cold(1.0, above=0, high=60)
    # A peer becomes suspect when it stays silent for this many seconds despite a ping.
    suspect_s: float = _cold(3.0, above=0, high=600)
    # A suspect peer that cannot be reached counts as dead after this many seconds.
    dead_s: float = _cold(12.0, above=0, high=3_600)
    # The node keeps about this many links open in a project (2 to 1000), and dials other members on
    # demand.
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
    # The node appears in `mnemesh members` under this name, or with null under its host name.
    name: str | None = _cold(None)
    # The node accepts peers at this host:port, usually with port 3851. With null, it makes only
    # outgoing connections.
    listen: str | None = _cold(None)
    # Peers dial this host:port to reach the node. Set it if it differs from `gossip.listen`.
    advertise: str | None = _cold(None)
    # The node connects to these peers, each written as host:port, when it starts.
    peers: tuple[str, ...] = _cold(())
    # The walk of a new memory gets this many units of energy for each interested peer (1 to 50).
    kappa: int = _hot(5, 1, 50)
    # A walk may spend this share of its energy on peers whose interests are unknown (0 to 0.5).
    eps: float = _hot(0.12, 0, 0.5)
    # The node forwards each copy that it receives to at most this many peers (1 to
    # `gossip.fanout_cap`).
    fanout: int = _hot(6, 1, 24)
    # The node sends at most this many copies of one memory in total (1 to 24).
    fanout_cap: int = _hot(24, 1, 24)
    # A copy may pass through this many uninterested peers in a row (0 to 16).
    patience: int = _hot(16, 0, 16)
    # A copy lists up to this many peers that already have it, so that the walk skips them (0 to
    # 32).
    skip: int = _hot(32, 0, 32)
    # A copy travels at most this many hops from its origin (1 to 64).
    hop_max: int = _hot(64, 1, 64)
    # A walk ends after this many seconds (1 to 86400).
    ttl_s: int = _hot(3_600, 1, DAY_S)
    # The node keeps every shared memory of a project until it has this many copies, and then takes
    # only those that match its interests. `mnemesh init` writes 20000.
    keep_all: int = _hot(0, 0, 100_000_000)
    # If true, `gossip.keep_all` and `gossip.min_copies` also cover the memories of end users that
    # were stored as `global`. `mnemesh init` writes true.
    keep_users: bool = _hot(False)
    # The node gives each memory that it shares to this many peers, even if they do not want it (0
    # to 8). `mnemesh init` writes 2.
    min_copies: int = _hot(0, 0, 8)
    # The node wants a memory whose cosine similarity to its interests reaches this value (-1 to 1).
    # With null or `auto`, each interest gets a threshold that is measured on its project's texts.
    tau: float | None = _hot(None)
    # A measured `gossip.tau` never falls below this cosine similarity. With null or `auto`, the
    # floor is 0.30 for precomputed vectors, and a calibrated model has none. With either key set,
    # interests are compared by plain cosine, and not measured on the project's texts.
    tau_floor: float | None = _hot(None)
    # The node caches a copy for this many seconds in order to forward it.
    relay_cache_s: int = _hot(600, 0, DAY_S)
    # The copies that are cached for forwarding may take this many MiB of RAM.
    relay_cache_mib: int = _hot(64, 0, 65_536)
    # Repair fetches what walks have missed.
    repair: RepairSettings = field(default_factory=RepairSettings, metadata={"hot": True})
    # Peers acknowledge each copy that they receive.
    ack: AckSettings = field(default_factory=AckSettings, metadata={"hot": True})
    # The outbox resends deletions and signed documents until a peer acknowledges them.
    outbox: OutboxSettings = field(default_factory=OutboxSettings, metadata={"hot": True})
    # A node that may have missed deletions is in quarantine, and sends no memories until it has
    # caught up.
    quarantine: QuarantineSettings = field(
        default_factory=QuarantineSettings, metadata={"hot": True}
    )
    # Traffic above one of the `limits` is delayed or refused.
    limits: LimitSettings = field(default_factory=LimitSettings, metadata={"hot": True})
    # Each diff has a timestamp from a hybrid logical clock (`hlc`).
    hlc: HlcSettings = field(default_factory=HlcSettings, metadata={"hot": False})
    # The keys under `membership` decide when a silent peer counts as dead.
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
