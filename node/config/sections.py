"""The sections of `agent.yaml` as frozen models, one field for each key.

Unknown keys, wrong types and values out of range are errors that name the key. Durations are in
milliseconds, sizes in bytes. `settings()` converts a section to the settings class of its layer;
the section `gossip` is GossipSettings itself.

The comment above a field is written for users, as a whole sentence with its subject and unit:
`ops/dev reference` copies it into the example file and the manual.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Any, Literal, TypeAlias

from pydantic import BeforeValidator, Field, ValidationInfo, field_validator, model_validator

from erasure.settings import ErasureSettings
from gossip.settings import AskSettings, Hot, parse_address
from node.agentport.settings import PortSettings
from node.config.field_types import (
    DAY_MS,
    HOUR_MS,
    MINUTE_MS,
    YEAR_MS,
    Ceiling,
    Dsn,
    Duration,
    Host,
    LocalName,
    Name,
    NodeIdText,
    Origin,
    PositiveDuration,
    Section,
    Share,
    Size,
    Text,
    as_tuple,
    clamp,
    is_loopback,
    keyed,
    warnings_of,
)
from node.config.new_file import DEFAULT_PORT
from node.config.units import parse_duration, parse_size
from node.embed.settings import EmbeddingSettings, Provider, RerankerSettings
from node.memory.settings import Quota
from node.search.ranking.signals import SIGNALS
from node.telemetry.logs import KEEP_DAYS, LogSettings
from storage.content import MAX_BYTES
from storage.errors import InvalidInput, StartRefused
from storage.hot.settings import HotSettings, IndexChoice
from storage.model import ReadPolicy, name_key
from storage.rows.knowledge.feedback import Bounds
from storage.rows.knowledge.graph_walk import TraversalConfig


class AgentSection(Section):
    """The node's own agent."""

    # A local request that names no agent acts as the agent with this name.
    name: LocalName = "default"


class TlsSection(Section):
    """The certificate of the HTTP API; both keys or none."""

    # The node serves HTTPS with the PEM certificate chain at this path, which is relative to the
    # workspace.
    certificate: Text | None = None
    # The certificate's private key is in this PEM file, which must have no password.
    key: Text | None = None

    @model_validator(mode="after")
    def _both(self) -> TlsSection:
        if (self.certificate is None) != (self.key is None):
            raise keyed(InvalidInput("network.tls: certificate and key must be set together"))
        return self


class NetworkSection(Section):
    """Addresses of the HTTP API, and its transport security."""

    # The HTTP API binds 127.0.0.1 in the mode `localhost`, and 0.0.0.0 in the mode `tailscale`.
    mode: Literal["localhost", "tailscale"] = "localhost"
    # Set this to the DNS name that clients use, since the node refuses names it does not know.
    # Commands with a token also use it when the HTTP API binds more than loopback.
    host: Host = "127.0.0.1"
    # The HTTP API binds this address. With null, `network.mode` chooses the address.
    bind: Host | None = None
    # The HTTP API listens on this TCP port, or on any free port if the value is 0.
    port: Annotated[int, Field(ge=0, le=65_535)] = DEFAULT_PORT
    # An address other than loopback needs HTTPS, unless `network.behind_proxy` is true.
    tls: TlsSection = TlsSection()
    # If true, the node relies on a reverse proxy for TLS and needs no certificate of its own.
    behind_proxy: bool = False
    # Web pages from these other origins, written as `https://host:port`, may call the API.
    origins: Annotated[tuple[Origin, ...], BeforeValidator(as_tuple)] = ()

    @property
    def address(self) -> str:
        """The address to bind: `bind`, else that of `mode`."""
        if self.bind is not None:
            return self.bind
        return "0.0.0.0" if self.mode == "tailscale" else "127.0.0.1"

    @property
    def effective_mode(self) -> Literal["localhost", "tailscale"]:
        """`localhost` for a loopback address, else `tailscale`."""
        return "localhost" if is_loopback(self.address) else "tailscale"


def _host_and_port(value: str | None) -> str | None:
    if value is not None:
        try:
            parse_address(value)
        except InvalidInput as error:
            raise ValueError("expected host:port") from error
    return value


class AgentPortSection(Section):
    """The agent port, the binary API for agents; its unix socket in the workspace always exists."""

    # Agents on other machines connect to this host:port over TLS. With null, there is only the Unix
    # socket.
    listen: Text | None = None
    # The agent port accepts this many connections at a time (1 to 4096).
    connections: Annotated[int, Field(ge=1, le=4096)] = 256

    @field_validator("listen")
    @classmethod
    def _address(cls, value: str | None) -> str | None:
        return _host_and_port(value)

    @property
    def reachable(self) -> bool:
        """Whether other machines can connect."""
        return self.listen is not None and not is_loopback(parse_address(self.listen)[0])

    def settings(self) -> PortSettings:
        """The settings of the agent port."""
        return PortSettings(listen=self.listen, connections=self.connections)


class DatabaseSection(Section):
    """The PostgreSQL server."""

    # The node connects to this database, written as `postgresql://user@host/name`, or with null
    # runs its embedded PostgreSQL. Of several hosts (`host1,host2`), it uses the one that accepts
    # writes. A pooler must run in session mode.
    dsn: Dsn | None = None
    # A standby waits this long for a silent active node before it takes over (1s to 10m). The lease
    # applies only with a cluster key. Raise it if commits or the node can stall for that long.
    lease: Annotated[Duration, Field(ge=1_000, le=600_000)] = 3_000


class ReadersSection(Section):
    """Processes that answer recalls and reads, and pass writes to the active node."""

    # The node starts this many readers beside itself (0 to 64), each with its own indexes and 7
    # database connections. MNEMESH_READERS overrides the value.
    count: Annotated[int, Field(ge=0, le=64)] = 0
    # A reader goes on answering for this long without the primary database (1s to 10m). A deletion
    # therefore waits up to this long for a reader that was paused or killed.
    lease: Annotated[Duration, Field(ge=1_000, le=600_000)] = 10_000
    # A reader queries the single server with this DSN, or with null the primary.
    # MNEMESH_REPLICA_DSN overrides the value.
    replica: Dsn | None = None
    # Once there is a reader, the active node takes its requests at this host:port, over TLS. With
    # null, the node uses the address of the HTTP API and any free port.
    listen: Text | None = None
    # Readers dial this host:port to reach the active node. Set it if it differs from
    # `readers.listen`.
    advertise: Text | None = None

    @field_validator("listen", "advertise")
    @classmethod
    def _address(cls, value: str | None) -> str | None:
        return _host_and_port(value)


class EvictionSection(Section):
    """Limits of the hot graph (the in-memory vector index); evicted memories stay in PostgreSQL."""

    # The node keeps at most this many memories in RAM (1 to 100000000), or as many as fit in a size
    # such as 4GiB. A memory takes 2.5 KB at 256 dimensions.
    ceiling: Ceiling = 1_000_000
    # A memory leaves RAM when it has not been recalled for this long; null turns that off. The key
    # is also named `cell_idle_eviction`.
    idle: PositiveDuration | None = 7 * DAY_MS

    def settings(self, index: IndexChoice = "auto") -> HotSettings:
        """The settings of the hot graph; `index` is that of the section `search`."""
        if isinstance(self.ceiling, str):
            return HotSettings(
                ceiling_bytes=parse_size(self.ceiling), idle_ms=self.idle, index=index
            )
        return HotSettings(ceiling=self.ceiling, idle_ms=self.idle, index=index)


class BackupSection(Section):
    """Encrypted backups."""

    # The node keeps the keys of its encrypted backups in this file, which needs an absolute path
    # outside the workspace. With null, backups are not encrypted. The value `none` lets a node
    # start without the keyring that it has used so far.
    keyring: Text | None = None
    # You declare that your copies and snapshots of the keyring are kept for this long (0d to 10y).
    keyring_copies: Duration | None = None

    @field_validator("keyring")
    @classmethod
    def _absolute(cls, value: str | None) -> str | None:
        if value not in (None, "none") and not str(value).startswith(("/", "~/")):
            raise ValueError("expected an absolute path, or none")
        return value

    @field_validator("keyring_copies")
    @classmethod
    def _lifetime(cls, value: int | None) -> int | None:
        if value is not None and not 0 <= value <= 10 * YEAR_MS:
            raise ValueError("must be between 0d and 10y")
        return value

    @property
    def keyring_path(self) -> Path | None:
        """The keyring, if the node is to use one."""
        return None if self.keyring in (None, "none") else Path(str(self.keyring)).expanduser()


def _backup_window(value: object) -> object:
    return value if value == "auto" else parse_duration(value)


_BackupWindow: TypeAlias = Annotated[int | Literal["auto"], BeforeValidator(_backup_window)]


class ErasureSection(Section):
    """Erasures; ErasureSettings checks the ranges."""

    # An erasure deletes this many rows in each transaction (1 to 10000).
    batch_rows: Hot[int] = 500
    # An erasure either overwrites only the erased vectors in the HNSW graph (`overwrite`) or builds
    # the graph anew (`rebuild`).
    graph: Hot[Literal["rebuild", "overwrite"]] = "overwrite"
    # A cluster summary covers at least this many memories (2 to 100), so that it does not reveal a
    # single one.
    k_min: Hot[int] = 5
    # You declare that your backups are kept for this long (0d to 10y), and certificates say so.
    # With null, they promise nothing about backups. With `auto`, they state that the node has made
    # none, until `mnemesh backup` first runs.
    backup_window: Hot[_BackupWindow | None] = "auto"
    # The node rewrites its database files after an erasure on command (`manual`), at a quiet moment
    # before the erasure is due (`auto`), or in a daily window in UTC such as 02:00-04:00.
    physical: Hot[str] = "auto"
    # When an erasure closes without the answer of a peer, its evidence gives that peer this much
    # more time (at least 1d). The node never revokes the peer by itself.
    max_offline: Hot[Duration] = 30 * DAY_MS
    # An erasure is due within this time (1d to 90d), or with the answer to its request if sooner.
    due: Hot[Duration] = 30 * DAY_MS
    # The node's list of erasures keeps the erased names for this long (0d to 10y).
    keep_names: Hot[Duration] = YEAR_MS
    # The node refuses to store an erased text again for this long (0d to 10y).
    content_suppression: Hot[Duration] = 0
    # The node keeps the keyed hashes of erased ids, and their key, for this long (1y to 100y).
    audit_until: Hot[Duration] = 6 * YEAR_MS
    # Officers on the nodes with these ids may search, export and erase here, and may hold and
    # restrict without the key of a project.
    officer_nodes: Hot[Annotated[tuple[NodeIdText, ...], BeforeValidator(as_tuple)]] = ()
    # If true, a second credential must approve the erasure of a project.
    two_keys: bool = False
    # Memories are stored unencrypted, so `clear` is the only mode.
    mode: Literal["clear"] = "clear"

    def settings(self) -> ErasureSettings:
        """The settings of the erasure layer."""
        return ErasureSettings(
            batch_rows=self.batch_rows,
            graph=self.graph,
            k_min=self.k_min,
            backup_window_ms=None if self.backup_window == "auto" else self.backup_window,
            counts_backups=self.backup_window == "auto",
            physical=self.physical,
            max_offline_ms=self.max_offline,
            due_ms=self.due,
            audit_until_ms=self.audit_until,
            keep_names_ms=self.keep_names,
            content_suppression_ms=self.content_suppression,
            officer_nodes=frozenset(map(bytes.fromhex, self.officer_nodes)),
            two_keys=self.two_keys,
            mode=self.mode,
        )

    @model_validator(mode="after")
    def _bounds(self) -> ErasureSection:
        try:
            self.settings()
        except InvalidInput as error:
            raise keyed(error) from error
        return self


class RateLimit(Section):
    """A limit for each caller, in fixed windows."""

    window: PositiveDuration = MINUTE_MS
    max: Annotated[int, Field(ge=1, le=1_000_000_000)]  # calls per window


class VolumeLimit(RateLimit):
    """A limit of calls and of their bytes."""

    bytes: Annotated[Size, Field(ge=1)]  # request bytes per window


class RateLimits(Section):
    """Rate limits per token, and per agent for the node's OS user.

    In mode `local` only the first two apply to that user. They are far above what a mesh of agents
    needs: 2,000 memories a second in batches of 250 are 480 calls a minute.
    """

    # A caller may make `max` requests that store memories, batches or imports in each `window`,
    # with a total size of `bytes`.
    remember: VolumeLimit = VolumeLimit(max=600_000, bytes=2 << 30)
    # A caller may make `max` recalls and other reads of memories in each `window`, with a total
    # request size of `bytes`.
    recall: VolumeLimit = VolumeLimit(max=6_000_000, bytes=8 << 30)
    # A caller may make `max` requests that forget a single memory or session in each `window`.
    forget: RateLimit = RateLimit(max=30)
    # A caller may make `max` requests that change or recover a memory, or change the knowledge
    # graph, in each `window`.
    modify: RateLimit = RateLimit(max=60)
    # A caller may make `max` requests that forget or delete several memories in each `window`.
    batchForget: RateLimit = RateLimit(max=5)
    # A caller may make `max` requests that erase its own agent, rewrite the database files or
    # remove an agent with its memories in each `window`.
    forceDelete: RateLimit = RateLimit(max=3)
    # An officer may make `max` calls for erasures and data subject requests in each `window`.
    erase: RateLimit = RateLimit(max=120)
    # A caller may make `max` requests that create, change, retire or remove an agent in each
    # `window`.
    agents: RateLimit = RateLimit(max=6_000)
    # A caller may make `max` administrative requests in each `window`, such as reloads, audits,
    # holds, restrictions, users' exports, and changes of projects or tokens.
    admin: RateLimit = RateLimit(max=10)

    @model_validator(mode="before")
    @classmethod
    def _fill(cls, data: object) -> object:
        """Fields that a limit omits keep their defaults."""
        if not isinstance(data, dict):
            return data
        defaults = {
            name: field.default.model_dump(exclude={"window"})
            for name, field in cls.model_fields.items()
        }
        return {
            name: defaults[name] | limit if name in defaults and isinstance(limit, dict) else limit
            for name, limit in data.items()
        }


class AuthSection(Section):
    """Authentication of requests.

    `local` and `hybrid` admit the node's OS user by a secret that only it can read, and others by a
    token; `local` binds only loopback addresses. `team` needs a token for every HTTP request.
    """

    # The HTTP API serves only this machine (`local`), also serves other machines that have a token
    # (`hybrid`), or requires a token even from the node's own user (`team`).
    mode: Literal["local", "team", "hybrid"] = "local"
    # If true, `/metrics` needs no token.
    open_metrics: bool = False
    # A token that is issued without a lifetime lasts this long (at most 365d).
    default_token_ttl: Annotated[PositiveDuration, Field(le=YEAR_MS)] = 7 * DAY_MS
    # Rate limits count separately for each token and each local agent. In the mode `local`, only
    # `remember` and `recall` apply to the node's own user.
    rate_limits: Hot[RateLimits] = RateLimits()


class RosterEntry(Section):
    """An agent of this node. A malformed read policy becomes `isolated`, with a warning."""

    name: LocalName
    description: Text = ""  # while it has few memories, it receives those similar to this text
    # reads only its own memories (`isolated`), or also those that all others or its group share
    read_policy: ReadPolicy = ReadPolicy.ISOLATED
    policy_group: Name | None = None  # required for the policy `group`

    @model_validator(mode="before")
    @classmethod
    def _policy(cls, data: object, info: ValidationInfo) -> object:
        if not isinstance(data, dict):
            return data
        entry = dict(data)
        memory = entry.pop("memory", None)
        if memory is not None:
            if not isinstance(memory, dict) or set(memory) - {"read_policy", "policy_group"}:
                raise ValueError("memory: expected read_policy and policy_group only")
            entry = {**memory, **entry}
        policy: Any = entry.get("read_policy", "isolated")
        group: Any = entry.get("policy_group")
        if isinstance(policy, dict) and set(policy) <= {"type", "group"}:
            group = policy.get("group", group)
            policy = policy.get("type")
        is_known = isinstance(policy, str) and policy in tuple(ReadPolicy)
        has_group = isinstance(group, str) and 0 < len(group) <= 128
        needs_group = policy == "group" or group is not None
        if not is_known or (needs_group and not has_group):
            warnings_of(info).append("agents.roster: malformed read policy; using isolated")
            policy = "isolated"
            group = None
        return entry | {
            "read_policy": ReadPolicy(policy),
            "policy_group": group if policy == "group" else None,
        }


class AgentsSection(Section):
    """Agents that are created or changed at start and on reload."""

    # The node creates or updates these agents at each start and reload. An entry has the keys
    # `name`, `description`, `read_policy` and `policy_group`. The read policy is `isolated` (the
    # default), `shared` or `group`.
    roster: Hot[Annotated[tuple[RosterEntry, ...], BeforeValidator(as_tuple)]] = ()

    @field_validator("roster")
    @classmethod
    def _unique(cls, roster: tuple[RosterEntry, ...]) -> tuple[RosterEntry, ...]:
        if len({name_key(entry.name) for entry in roster}) != len(roster):
            raise ValueError("two agents have the same name")
        return roster


class ContentSection(Section):
    """Contents of memories; neither key changes their hashes."""

    # If true, the node collapses runs of whitespace before it indexes a text, but still returns the
    # text unchanged.
    collapse_storage_whitespace: bool = True
    # The node refuses a text that is larger than this size (at most 1MiB).
    max_bytes: Annotated[Size, Field(ge=1, le=MAX_BYTES)] = MAX_BYTES


class QuotaSection(Section):
    """The quota of one agent, project or user on this node, deleted memories included."""

    # The agent, project or user may have this many memories, or with null any number.
    memories: Annotated[int, Field(ge=1)] | None = None
    # The texts of the agent, project or user may add up to this size, such as 1GiB, or with null to
    # any size.
    bytes: Annotated[Size, Field(ge=1)] | None = None

    def settings(self) -> Quota:
        """The settings of the memory use cases."""
        return Quota(memories=self.memories, bytes=self.bytes)


class QuotasSection(Section):
    """Quotas; a write beyond one is refused."""

    # The agent quota applies to each agent of this node.
    agent: QuotaSection = QuotaSection()
    # The project quota applies to this node's agents in a project together.
    project: QuotaSection = QuotaSection()
    # The user quota applies to each user of an agent.
    user: QuotaSection = QuotaSection()


def _path(root: Path, value: str | None, key: str) -> Path | None:
    """A configured path, with `~` expanded and relative to the workspace in `root`."""
    try:
        return None if value is None else root / Path(value).expanduser()
    except RuntimeError as error:
        raise StartRefused(f"{key}: the home folder in {value} does not exist") from error


def _absolute(value: str | None) -> str | None:
    if value is not None and not Path(value).is_absolute():
        raise ValueError("expected an absolute path")
    return value


class EmbeddingSection(Section):
    """The embedding model; `open_embedder` checks what the provider needs."""

    # Vectors come from the built-in model (`bundled`), a local ONNX model (`onnx`), an
    # OpenAI-compatible server (`remote`) or the clients (`precomputed`).
    provider: Provider = "bundled"
    # The provider uses the model with this name. For `onnx`, give `minilm`, `multilingual` or a
    # folder.
    model: Annotated[Text, Field(min_length=1)] | None = None
    # Each vector has this many dimensions (1 to 4000). The providers `remote` and `precomputed`
    # require the number, and a remote server is sent it too.
    dimensions: Annotated[int, Field(ge=1, le=4000)] | None = None
    # The provider `remote` calls the server at this URL, such as `http://host:port/v1`, and keeps a
    # query such as `?api-version=`.
    base_url: Text | None = None
    # The provider `remote` reads its API key from the environment variable or stored secret with
    # this name.
    api_key_env: Name | None = None
    # The model embeds up to this many texts in one call (1 to 1024).
    batch_size: Annotated[int, Field(ge=1, le=1024)] = 64
    # The provider `remote` waits this long for an answer in each attempt (at most 10m).
    timeout: Annotated[PositiveDuration, Field(le=10 * MINUTE_MS)] = 30_000
    # The node puts this text before each query that it embeds, such as "query: " for e5 models.
    query_prefix: Text = ""
    # The node puts this text before each memory that it embeds, such as "passage: " for e5 models.
    document_prefix: Text = ""
    # An ONNX model runs on this many threads (1 to 256), or with null on one per core.
    threads: Annotated[int, Field(ge=1, le=256)] | None = None
    # The provider `remote` trusts the private CA whose PEM certificate is at this absolute path.
    ca_file: Text | None = None
    # The provider `remote` connects through this proxy, written as
    # `http://[user:password@]host:port`, and does not read HTTPS_PROXY.
    proxy: Annotated[Text | None, Field(repr=False)] = None

    _ca_file = field_validator("ca_file")(_absolute)

    def settings(self, models: Path | None = None) -> EmbeddingSettings:
        """The settings of `open_embedder`; `models` is the workspace's folder of downloads."""
        return EmbeddingSettings(
            models=models,
            provider=self.provider,
            model=self.model,
            dimensions=self.dimensions,
            base_url=self.base_url,
            api_key_env=self.api_key_env,
            batch_size=self.batch_size,
            timeout_ms=self.timeout,
            query_prefix=self.query_prefix,
            document_prefix=self.document_prefix,
            threads=self.threads,
            ca_file=None if self.ca_file is None else Path(self.ca_file),
            proxy=self.proxy,
        )


class RerankerSection(Section):
    """An optional cross-encoder that rescores the best hits of a recall; needs onnxruntime."""

    # The node loads the reranker from this folder, which `mnemesh model get` creates. With null,
    # recalls are not reranked.
    model: Annotated[Text, Field(min_length=1)] | None = None
    # The reranker rescores this many of the best hits (1 to 200).
    candidates: Annotated[int, Field(ge=1, le=200)] = 20
    # A recall waits this long for the reranker (at most 1m), and then returns its hits without
    # reranking.
    deadline: Annotated[PositiveDuration, Field(le=MINUTE_MS)] = 1_000
    # The reranker runs on this many threads (1 to 256), or with null on one per core.
    threads: Annotated[int, Field(ge=1, le=256)] | None = None

    def settings(self, root: Path) -> RerankerSettings:
        """The settings of `load_reranker`, for the workspace in `root`."""
        return RerankerSettings(
            model=_path(root, self.model, "reranker.model"),
            candidates=self.candidates,
            deadline_ms=self.deadline,
            threads=self.threads,
        )


class SearchSection(Section):
    """Ranking of a recall."""

    # Vector similarity has this weight against keyword matches (0 to 1). With null, the node uses
    # the weight that was measured for the embedding model.
    alpha: Annotated[float, Field(ge=0, le=1)] | None = None
    # Each search within a recall fetches at least this many hits for the ranking (1 to 1000).
    top_k: Annotated[int, Field(ge=1, le=1000)] = 20
    # A recall leaves out hits with a score below this value (0 to 1). The default becomes 0.3 if
    # you set `search.alpha`.
    min_score: Annotated[float, Field(ge=0, le=1)] = 0.1
    # The importance of a claim has this weight in its score (0 to 1). With 0, recalls do not walk
    # the knowledge graph.
    graph_weight: Annotated[float, Field(ge=0, le=1)] = 0.3
    # By default, a recall asks other nodes never (`local`), always (`mesh`), when its local results
    # are weak (`auto`), or when this node does not keep every shared memory (`project`).
    reach: Literal["local", "auto", "mesh", "project"] = "project"
    # The node searches the vectors in RAM with HNSW (`graph`), by a scan (`scan`), with the faster
    # of the two (`auto`), or with HNSW unless that fails a trial of its accuracy and speed
    # (`prefer_graph`).
    index: IndexChoice = "prefer_graph"
    # These weights replace the defaults of the ranking signals that they name, as in `{recency:
    # 0}`.
    weights: dict[str, Annotated[float, Field(ge=0, le=100)]] = Field(default_factory=dict)

    @field_validator("weights")
    @classmethod
    def _known_signals(cls, weights: dict[str, float]) -> dict[str, float]:
        if unknown := [name for name in weights if name not in SIGNALS]:
            raise ValueError(f"{unknown[0]!r} is not a signal; choose from {', '.join(SIGNALS)}")
        return weights

    @model_validator(mode="before")
    @classmethod
    def _min_score_for_alpha(cls, data: object) -> object:
        """Default `min_score` to 0.3 if only `alpha` is set."""
        if isinstance(data, dict) and data.get("alpha") is not None:
            return {"min_score": 0.3} | data
        return data


class TraversalSection(Section):
    """How much of the knowledge graph a recall reads. Constraints count toward no limit."""

    # A recall reads this many aspects of an entity, those with the highest weight first (1 to 100).
    max_aspects_per_entity: Annotated[int, Field(ge=1, le=100)] = 20
    # A recall reads this many claims of an aspect, the most important first (1 to 200).
    max_attributes_per_aspect: Annotated[int, Field(ge=1, le=200)] = 50
    # A recall follows this many links from each entity that it starts at (0 to 50).
    max_branching: Annotated[int, Field(ge=0, le=50)] = 4
    # A recall reads at most this many claims and memories from the graph in total (1 to 500).
    max_traversal_paths: Annotated[int, Field(ge=1, le=500)] = 50
    # A recall follows a link only if its score, which is strength times confidence, reaches this
    # value (0 to 1).
    min_dependency_strength: Share = 0.3
    # A recall follows a link only if its confidence reaches this value (0 to 1).
    min_confidence: Share = 0.5
    # A recall reads the graph for up to this long (at most 5s), and then uses what it has read.
    timeout: Annotated[PositiveDuration, Field(le=5_000)] = 2_000

    def settings(self) -> TraversalConfig:
        """The settings of a walk."""
        return TraversalConfig(
            max_aspects_per_entity=self.max_aspects_per_entity,
            max_attributes_per_aspect=self.max_attributes_per_aspect,
            max_branching=self.max_branching,
            max_traversal_paths=self.max_traversal_paths,
            min_dependency_strength=self.min_dependency_strength,
            min_confidence=self.min_confidence,
            timeout=self.timeout,
        )


class FeedbackSection(Section):
    """How the outcomes of sessions change the weights of aspects."""

    # If false, the weights of aspects never change.
    enabled: bool = True
    # An aspect gains this much weight for each prompt that matches one of its memories in a context
    # (0 to 1).
    fts_weight_delta: Share = 0.02
    # Decay never lowers the weight of an aspect below this value (0 to 1).
    min_aspect_weight: Share = 0.1
    # Feedback never raises the weight of an aspect above this value (0 to 1).
    max_aspect_weight: Share = 1.0
    # A stale aspect loses this much weight in each round of decay (0 to 1), so 0 turns decay off.
    decay_rate: Share = 0.005
    # An aspect is stale after this many days without a change, feedback or decay (1 to 365).
    stale_days: Annotated[int, Field(ge=1, le=365)] = 14
    # A round of decay runs whenever this many sessions have ended (1 to 1000).
    decay_interval_sessions: Annotated[int, Field(ge=1, le=1000)] = 10

    @model_validator(mode="after")
    def _ordered(self) -> FeedbackSection:
        if self.min_aspect_weight > self.max_aspect_weight:
            raise ValueError("min_aspect_weight is above max_aspect_weight")
        return self

    @property
    def bounds(self) -> Bounds:
        """The two limits of the weight."""
        return Bounds(self.min_aspect_weight, self.max_aspect_weight)


class LanguageModelSection(Section):
    """An optional language model with the OpenAI chat interface, for facts and summaries."""

    # The node calls the OpenAI-compatible server at this URL, such as `http://localhost:8080/v1`.
    # With null, it uses no language model.
    base_url: Text | None = None
    # The node asks the server for the model with this name.
    model: Name | None = None
    # The node reads the server's API key from the environment variable or stored secret with this
    # name.
    api_key_env: Name | None = None
    # For this server, the node trusts the private CA whose PEM certificate is at this absolute
    # path.
    ca_file: Text | None = None
    # The node reaches the server through this proxy, written as `http://[user:password@]host:port`,
    # and does not read HTTPS_PROXY.
    proxy: Annotated[Text | None, Field(repr=False)] = None
    # The node waits this long for each answer of the model (at most 1h).
    timeout: Annotated[PositiveDuration, Field(le=HOUR_MS)] = 2 * MINUTE_MS
    # An answer may have this many tokens (64 to 100000). Reasoning models need more than the
    # default.
    max_output_tokens: Annotated[int, Field(ge=64, le=100_000)] = 2_048
    # Requests and answers together may use this many tokens per day in UTC, after which work waits
    # for the next day.
    daily_tokens: Annotated[int, Field(ge=1)] = 500_000
    # If true, the model is also sent private memories. The memories of users are private by
    # default.
    private: bool = False
    # The model is sent only the memories of these agents, or those of all agents if the list is
    # empty.
    agents: Annotated[tuple[LocalName, ...], BeforeValidator(as_tuple)] = ()
    # If false, the model runs only for `mnemesh ontology extract --model` and `mnemesh ontology
    # consolidate --model`.
    background: bool = True
    # If true, extracted facts are applied without review. The corrections that a dreaming pass
    # proposes always need a review.
    apply: bool = False
    # If true, the model is sent users' memories and keeps their profiles current without review.
    # False leaves that off, and so does null, but then `mnemesh status` may suggest it.
    profiles: bool | None = None
    # The node adds this text to its prompt for extracting facts, for example to say which facts
    # matter to you.
    instructions: Annotated[str, Field(max_length=4_000)] | None = None
    # The model may use these types of entities beside the built-in ones, as in `[product, store]`.
    entity_types: Annotated[
        tuple[Annotated[str, Field(pattern=r"^[a-z][a-z0-9_]{0,39}$")], ...],
        BeforeValidator(as_tuple),
        Field(max_length=50),
    ] = ()
    # The node waits at least this long between dreaming passes, in which the model summarises and
    # checks a changed graph. With null, there are no such passes.
    dream_interval: PositiveDuration | None = 6 * HOUR_MS

    _ca_file = field_validator("ca_file")(_absolute)

    @field_validator("base_url")
    @classmethod
    def _url(cls, value: str | None) -> str | None:
        if value is not None and not re.fullmatch(r"https?://[^\s/?#@]+([/?]\S*)?", value):
            raise ValueError("expected an http:// or https:// URL without credentials")
        return value

    @model_validator(mode="after")
    def _complete(self) -> LanguageModelSection:
        if self.base_url is not None and self.model is None:
            raise ValueError("model is required with base_url")
        if self.daily_tokens < 2 * self.max_output_tokens:
            raise ValueError("daily_tokens must be at least twice max_output_tokens")
        return self

    @property
    def is_on(self) -> bool:
        """Whether a model is configured."""
        return self.base_url is not None

    @property
    def in_background(self) -> bool:
        """Whether new texts are sent without a request."""
        return self.is_on and self.background


class KnowledgeSection(Section):
    """The knowledge graph."""

    # If true, a new value of a claim replaces the earlier value that it corrects.
    supersede: bool = True
    # The keys under `traversal` limit how much of the graph a recall reads. Constraints count
    # toward no limit.
    traversal: TraversalSection = TraversalSection()
    # The keys under `feedback` decide how sessions change the weights of aspects.
    feedback: FeedbackSection = FeedbackSection()


class PipelineSection(Section):
    """The comparison of new memories with earlier ones."""

    # If true, the node compares each new memory with earlier ones, and `mnemesh pipeline list`
    # shows the results.
    enabled: bool = False
    # If true, the pipeline supersedes a replaced memory without review.
    destructive: bool = False


class AskSection(Section):
    """Recall queries sent to the members of a project."""

    # If false, the node answers no queries of other members and sends them no digest (a summary of
    # what it stores).
    serve: bool = True
    # A mesh recall asks this many peers in parallel (1 to 8).
    members: Annotated[int, Field(ge=1, le=8)] = 3
    # A mesh recall waits up to this many milliseconds for the peers' answers (50 to 60000).
    deadline_ms: Annotated[int, Field(ge=50, le=60_000)] = 1_000
    # The node's digest of a project takes at most this many KiB (1 to 48), which matters only above
    # 700 memories.
    digest_kib: Annotated[int, Field(ge=1, le=48)] = 16

    def settings(self) -> AskSettings:
        """The settings of the gossip layer."""
        return AskSettings(
            serve=self.serve,
            members=self.members,
            deadline_ms=self.deadline_ms,
            digest_kib=self.digest_kib,
        )


class LogSection(Section):
    """Logs: JSON lines in `.daemon/logs` of the workspace, and the log on standard error."""

    # The node logs messages of this level and above: `debug`, `info`, `warning` or `error`.
    level: Hot[Literal["debug", "info", "warning", "error"]] = "info"
    # The log on standard error is written as `text` or `json`, or with `auto` as text only on a
    # terminal.
    format: Literal["auto", "text", "json"] = "auto"
    # Each log file is kept for this many days (1 to 3650).
    keep_days: Annotated[int, Field(ge=1, le=3_650)] = KEEP_DAYS

    def settings(self) -> LogSettings:
        """The settings of `open_logs`."""
        return LogSettings(level=self.level, format=self.format, keep_days=self.keep_days)


class TelemetrySection(Section):
    """Usage data that the node records locally."""

    # If true, the node logs the query of each recall and the ids of its hits.
    recall_qa_enabled: bool = False
    # Logged recalls, and the records of the contexts that sessions received, are kept for this many
    # days (1 to 365).
    retention_days: Annotated[int, Field(ge=1, le=365)] = 90


class A2aSection(Section):
    """Tasks of the Agent2Agent (A2A) protocol."""

    # A finished A2A task is kept for this many days (1 to 3650).
    task_retention_days: Hot[Annotated[int, clamp("a2a", 30, 1, 3650)]] = 30
