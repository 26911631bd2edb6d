"""The sections of `agent.yaml` as frozen models, one field for each key.

Unknown keys, wrong types and values out of range are errors that name the key. Durations are in
milliseconds, sizes in bytes. `settings()` converts a section to the settings class of its layer;
the section `gossip` is GossipSettings itself.

The comment above or beside a field is written for users: `ops/dev reference` copies it into
the example file and the manual.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Any, Literal, TypeAlias

from pydantic import BeforeValidator, Field, ValidationInfo, field_validator, model_validator

from erasure.settings import ErasureSettings
from gossip.settings import AskSettings, parse_address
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
    Hot,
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
    clamp_duration,
    is_loopback,
    keyed,
    warnings_of,
)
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

    name: LocalName = "default"  # agent used for local requests that name none


class TlsSection(Section):
    """The certificate of the HTTP API; both keys or none."""

    certificate: Text | None = None  # PEM certificate chain, relative to the workspace
    key: Text | None = None  # PEM private key, without a password

    @model_validator(mode="after")
    def _both(self) -> TlsSection:
        if (self.certificate is None) != (self.key is None):
            raise keyed(InvalidInput("network.tls: certificate and key must be set together"))
        return self


class NetworkSection(Section):
    """Addresses of the HTTP API, and its transport security."""

    # localhost: bind 127.0.0.1; tailscale: bind 0.0.0.0
    mode: Literal["localhost", "tailscale"] = "localhost"
    host: Host = "127.0.0.1"  # address for clients on this machine
    bind: Host | None = None  # address to bind, overriding `mode`
    port: Annotated[int, Field(ge=0, le=65_535)] = 3850  # TCP port for HTTP; 0: any free port
    tls: TlsSection = TlsSection()  # serves HTTPS; required for non-loopback addresses
    behind_proxy: bool = False  # true: a reverse proxy terminates TLS, so none is needed here
    # other web origins allowed to call the API: https://host:port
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

    listen: Text | None = None  # host:port for agents on other machines, over TLS
    connections: Annotated[int, Field(ge=1, le=4096)] = 256  # concurrent connections, 1 to 4096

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

    # null: embedded PostgreSQL; else postgresql://user@host/name. host1,host2: uses the writable
    # one; poolers must run in session mode
    dsn: Dsn | None = None
    # with a cluster key: how long a standby waits for a silent node; 1s to 10m. Raise it if commits
    # or the node can stall for that long
    lease: Annotated[Duration, Field(ge=1_000, le=600_000)] = 3_000


class ReadersSection(Section):
    """Processes that answer recalls and reads, and pass writes to the active node."""

    # readers that the node starts beside itself, 0 to 64; each has its own indexes and 7 database
    # connections (MNEMESH_READERS)
    count: Annotated[int, Field(ge=0, le=64)] = 0
    # how long a reader answers without the primary database, and so the longest that a deletion
    # waits for a paused or killed one; 1s to 10m
    lease: Annotated[Duration, Field(ge=1_000, le=600_000)] = 10_000
    # DSN of the one server that a reader queries; null: the primary (MNEMESH_REPLICA_DSN)
    replica: Dsn | None = None
    # host:port for the requests of readers, over TLS; opened once there is a reader. null: the
    # address of the HTTP API, with any free port
    listen: Text | None = None
    advertise: Text | None = None  # host:port at which readers reach it, if that is another

    @field_validator("listen", "advertise")
    @classmethod
    def _address(cls, value: str | None) -> str | None:
        return _host_and_port(value)


class EvictionSection(Section):
    """Limits of the hot graph (the in-memory vector index); evicted memories stay in PostgreSQL."""

    # memories in RAM, 1 to 100000000, or a size such as 4GiB; 2.5 KB each at 256 dimensions
    ceiling: Ceiling = 1_000_000
    # evict memories not recalled for this long; null: off. `mnemesh init` writes 7d. Also named
    # `cell_idle_eviction`
    idle: PositiveDuration | None = None

    def settings(self, index: IndexChoice = "auto") -> HotSettings:
        """The settings of the hot graph; `index` is that of the section `search`."""
        if isinstance(self.ceiling, str):
            return HotSettings(
                ceiling_bytes=parse_size(self.ceiling), idle_ms=self.idle, index=index
            )
        return HotSettings(ceiling=self.ceiling, idle_ms=self.idle, index=index)


class BackupSection(Section):
    """Encrypted backups."""

    # file with the keys of encrypted backups, outside the workspace; none gives it up
    keyring: Text | None = None
    # how long your copies and snapshots of the keyring are kept, 0d to 10y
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

    batch_rows: Hot[int] = 500  # rows per transaction, 1 to 10000
    # overwrite only erased vectors, or rebuild the hot graph
    graph: Hot[Literal["rebuild", "overwrite"]] = "overwrite"
    k_min: Hot[int] = 5  # minimum memories in a cluster summary, 2 to 100
    # how long your backups are kept, 0d to 10y; null: not stated; auto: none until `mnemesh backup`
    backup_window: Hot[_BackupWindow | None] = None
    # rewrite of database files: manual, auto, or a window in UTC such as 02:00-04:00
    physical: Hot[str] = "manual"
    max_offline: Hot[Duration] = 30 * DAY_MS  # a peer silent for longer is reported absent
    due: Hot[Duration] = 30 * DAY_MS  # deadline for completing an erasure, 1d to 90d
    # retention of names in the node's list of erasures, 0d to 10y
    keep_names: Hot[Duration] = YEAR_MS
    content_suppression: Hot[Duration] = 0  # how long erased texts are refused, 0d to 10y
    # retention of erased ids' keyed hashes and their key, 1y to 100y
    audit_until: Hot[Duration] = 6 * YEAR_MS
    # ids of nodes whose officers may search and erase here
    officer_nodes: Hot[Annotated[tuple[NodeIdText, ...], BeforeValidator(as_tuple)]] = ()
    two_keys: bool = False  # a second credential approves erasures of projects
    mode: Literal["clear"] = "clear"  # contents are stored unencrypted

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

    # memories, batches and imports stored
    remember: VolumeLimit = VolumeLimit(max=600_000, bytes=2 << 30)
    # recalls and other reads of memories
    recall: VolumeLimit = VolumeLimit(max=6_000_000, bytes=8 << 30)
    forget: RateLimit = RateLimit(max=30)  # one memory forgotten
    modify: RateLimit = RateLimit(max=60)  # a memory changed or recovered
    batchForget: RateLimit = RateLimit(max=5)  # several memories forgotten or deleted
    # self-erasure, `erase physical`, or an agent removed with its memories
    forceDelete: RateLimit = RateLimit(max=3)
    erase: RateLimit = RateLimit(max=120)  # erasures by an officer, and data subject requests
    admin: RateLimit = RateLimit(max=10)  # agents, projects, tokens, reload, audits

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

    # local, team or hybrid; see docs/security.md
    mode: Literal["local", "team", "hybrid"] = "local"
    open_metrics: bool = False  # true: /metrics needs no token
    # for tokens issued without a lifetime, at most 365d
    default_token_ttl: Annotated[PositiveDuration, Field(le=YEAR_MS)] = 7 * DAY_MS
    # calls per token or local agent in each window; in local mode, only the first two apply to the
    # node's user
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
            policy, group = policy.get("type"), policy.get("group", group)
        known = isinstance(policy, str) and policy in tuple(ReadPolicy)
        named = isinstance(group, str) and 0 < len(group) <= 128
        if not known or (policy == "group" and not named) or not (group is None or named):
            warnings_of(info).append("agents.roster: malformed read policy; using isolated")
            policy, group = "isolated", None
        return entry | {
            "read_policy": ReadPolicy(policy),
            "policy_group": group if policy == "group" else None,
        }


class AgentsSection(Section):
    """Agents that are created or changed at start and on reload."""

    # list of {name, description, read_policy, policy_group}; read_policy: isolated (default),
    # shared or group
    roster: Hot[Annotated[tuple[RosterEntry, ...], BeforeValidator(as_tuple)]] = ()

    @field_validator("roster")
    @classmethod
    def _unique(cls, roster: tuple[RosterEntry, ...]) -> tuple[RosterEntry, ...]:
        if len({name_key(entry.name) for entry in roster}) != len(roster):
            raise ValueError("two agents have the same name")
        return roster


class ContentSection(Section):
    """Contents of memories; neither key changes their hashes."""

    collapse_storage_whitespace: bool = True  # for indexing only; text is returned unchanged
    # larger content is rejected; at most 1MiB
    max_bytes: Annotated[Size, Field(ge=1, le=MAX_BYTES)] = MAX_BYTES


class QuotaSection(Section):
    """The quota of one agent, project or user on this node, deleted memories included."""

    memories: Annotated[int, Field(ge=1)] | None = None  # memories; null: unlimited
    # total text size, such as 1GiB; null: unlimited
    bytes: Annotated[Size, Field(ge=1)] | None = None

    def settings(self) -> Quota:
        """The settings of the memory use cases."""
        return Quota(memories=self.memories, bytes=self.bytes)


class QuotasSection(Section):
    """Quotas; a write beyond one is refused."""

    agent: QuotaSection = QuotaSection()  # limits for each agent on this node
    project: QuotaSection = QuotaSection()  # combined limits for this node's agents in a project
    user: QuotaSection = QuotaSection()  # limits for each user of an agent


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

    provider: Provider = "bundled"  # bundled, onnx, remote or precomputed
    # onnx: minilm, multilingual or a folder; remote, precomputed: name
    model: Annotated[Text, Field(min_length=1)] | None = None
    # required for remote and precomputed; also sent to a remote server
    dimensions: Annotated[int, Field(ge=1, le=4000)] | None = None
    # remote: http://host:port/v1; a query such as ?api-version= is kept
    base_url: Text | None = None
    api_key_env: Name | None = None  # remote: environment variable that holds the API key
    batch_size: Annotated[int, Field(ge=1, le=1024)] = 64  # texts per call, 1 to 1024
    # remote: per attempt, at most 10m
    timeout: Annotated[PositiveDuration, Field(le=10 * MINUTE_MS)] = 30_000
    query_prefix: Text = ""  # prepended to each query; e5 models: "query: "
    document_prefix: Text = ""  # prepended to each memory; e5 models: "passage: "
    threads: Annotated[int, Field(ge=1, le=256)] | None = None  # onnx: 1 to 256; null: one per core
    ca_file: Text | None = None  # remote: absolute path of a private CA's PEM certificate
    # remote: http://[user:password@]host:port; HTTPS_PROXY is not read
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

    # its folder, from `mnemesh model get`; null: no reranker
    model: Annotated[Text, Field(min_length=1)] | None = None
    candidates: Annotated[int, Field(ge=1, le=200)] = 20  # number of hits to rescore, 1 to 200
    # at most 1m; after that, a recall returns without reranking
    deadline: Annotated[PositiveDuration, Field(le=MINUTE_MS)] = 1_000
    threads: Annotated[int, Field(ge=1, le=256)] | None = None  # 1 to 256; null: one per core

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

    # weight of vector search versus keywords, 0 to 1; null: measured for the model
    alpha: Annotated[float, Field(ge=0, le=1)] | None = None
    # minimum hits fetched by each internal search, 1 to 1000
    top_k: Annotated[int, Field(ge=1, le=1000)] = 20
    # minimum score of a hit; 0.3 if only alpha is set
    min_score: Annotated[float, Field(ge=0, le=1)] = 0.1
    # weight of importance in the score of claims from the graph, 0 to 1; 0: off
    graph_weight: Annotated[float, Field(ge=0, le=1)] = 0.3
    # default for recalls; mesh also asks other nodes, auto only if local results are weak, project
    # only if this node does not keep everything. `mnemesh init` writes project
    reach: Literal["local", "auto", "mesh", "project"] = "local"
    # how vectors in RAM are searched: graph (HNSW), scan, auto (the faster one), or prefer_graph
    # (the graph, unless it fails the node's trial). `mnemesh init` writes prefer_graph
    index: IndexChoice = "auto"
    # overrides of the ranking signals' weights, such as {recency: 0}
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

    # aspects, the heaviest first, 1 to 100
    max_aspects_per_entity: Annotated[int, Field(ge=1, le=100)] = 20
    # the most important claims, 1 to 200
    max_attributes_per_aspect: Annotated[int, Field(ge=1, le=200)] = 50
    # links followed from each start entity, 0 to 50
    max_branching: Annotated[int, Field(ge=0, le=50)] = 4
    # claims and memories in all, 1 to 500
    max_traversal_paths: Annotated[int, Field(ge=1, le=500)] = 50
    # least score (strength times confidence) of a followed link
    min_dependency_strength: Share = 0.3
    min_confidence: Share = 0.5  # least confidence of a followed link, as a share
    # at most 5s; after that, a recall uses what was read so far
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

    enabled: bool = True  # false: weights never change
    # weight added for each prompt that matches a memory of a context
    fts_weight_delta: Share = 0.02
    min_aspect_weight: Share = 0.1  # weight at which decay stops
    max_aspect_weight: Share = 1.0  # weight at which feedback stops
    decay_rate: Share = 0.005  # weight taken from a stale aspect; 0: no decay
    # days without a change, feedback or decay, 1 to 365
    stale_days: Annotated[int, Field(ge=1, le=365)] = 14
    # ended sessions between decays, 1 to 1000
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

    # an OpenAI-compatible server, such as http://localhost:8080/v1; null: no model
    base_url: Text | None = None
    model: Name | None = None  # its name there
    api_key_env: Name | None = None  # environment variable or stored secret with the key
    ca_file: Text | None = None  # absolute path of a private CA's PEM certificate
    # http://[user:password@]host:port; HTTPS_PROXY is not read
    proxy: Annotated[Text | None, Field(repr=False)] = None
    # per request, at most 1h
    timeout: Annotated[PositiveDuration, Field(le=HOUR_MS)] = 2 * MINUTE_MS
    # tokens per answer; reasoning models need more
    max_output_tokens: Annotated[int, Field(ge=64, le=100_000)] = 2_048
    # tokens in and out per day in UTC; after that, work waits
    daily_tokens: Annotated[int, Field(ge=1)] = 500_000
    private: bool = False  # true: also send private memories, which those of users are by default
    # only these agents' memories are sent; empty: all
    agents: Annotated[tuple[LocalName, ...], BeforeValidator(as_tuple)] = ()
    # false: only `ontology extract --model` and `consolidate --model` use it
    background: bool = True
    # true: apply extracted facts without review; never the corrections of a dreaming pass
    apply: bool = False
    # true: send users' memories, and keep their profiles current without review; false: do not
    profiles: bool | None = None
    # your own text for the extraction, such as which facts matter to you
    instructions: Annotated[str, Field(max_length=4_000)] | None = None
    # your own types of entities, such as [product, store]
    entity_types: Annotated[
        tuple[Annotated[str, Field(pattern=r"^[a-z][a-z0-9_]{0,39}$")], ...],
        BeforeValidator(as_tuple),
        Field(max_length=50),
    ] = ()
    # minimum time between passes over a changed graph; null: none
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

    supersede: bool = True  # a new value replaces the value of the same claim that it corrects
    # how much of the graph a recall reads; constraints count toward no limit
    traversal: TraversalSection = TraversalSection()
    feedback: FeedbackSection = FeedbackSection()  # how sessions change the weights of aspects


class PipelineSection(Section):
    """The comparison of new memories with earlier ones."""

    enabled: bool = False  # compare each new memory; `mnemesh pipeline list` shows the results
    destructive: bool = False  # true: supersede replaced memories without review


class AskSection(Section):
    """Recall queries sent to the members of a project."""

    serve: bool = True  # answer members; false: send no answers and no digest
    members: Annotated[int, Field(ge=1, le=8)] = 3  # peers queried in parallel, 1 to 8
    # maximum wait for their answers, 50 to 60000
    deadline_ms: Annotated[int, Field(ge=50, le=60_000)] = 1_000
    # maximum digest size per project, 1 to 48; matters above 700 memories
    digest_kib: Annotated[int, Field(ge=1, le=48)] = 16

    def settings(self) -> AskSettings:
        """The settings of the gossip layer."""
        return AskSettings(
            serve=self.serve,
            members=self.members,
            deadline_ms=self.deadline_ms,
            digest_kib=self.digest_kib,
        )


_Interval: TypeAlias = Annotated[Duration, clamp_duration("retention", MINUTE_MS, 7 * DAY_MS)]
_Ttl: TypeAlias = Annotated[Duration, clamp_duration("retention", 0, 3650 * DAY_MS)]


class RetentionSection(Section):
    """The retention worker: its schedule, and how long rows are kept."""

    interval: _Interval = HOUR_MS  # time between runs, 60s to 7d
    lifecycle_interval: _Interval = 6 * HOUR_MS  # time between runs of the slower steps, 60s to 7d
    soft_deleted_ttl: _Ttl = 30 * DAY_MS  # how long deleted memories can be recovered, 0 to 3650d
    history_ttl: _Ttl = 180 * DAY_MS  # memory history, 0 to 3650d
    completed_job_ttl: _Ttl = 14 * DAY_MS  # finished jobs, 0 to 3650d
    dead_job_ttl: _Ttl = 30 * DAY_MS  # failed jobs, 0 to 3650d
    # answered data subject requests and released holds, 0 to 3650d
    register_ttl: _Ttl = 1095 * DAY_MS
    # rows per transaction, 1 to 10000
    batch_limit: Annotated[int, clamp("retention", 500, 1, 10_000)] = 500
    # hours to keep announcements (diffs) after their expiry, at least 1. Also named
    # `diff_retention`
    diff_grace_h: Annotated[int, Field(ge=1, le=87_600)] = 24
    # days to keep delivery records, at least 1. Also named `delivery_retention`
    delivery_retention_d: Annotated[int, Field(ge=1, le=3_650)] = 30
    # deletion records (tombstones), at least 7
    tomb_min_retention_d: Annotated[int, Field(ge=7, le=3_650)] = 90


class LogSection(Section):
    """Logs: JSON lines in `.daemon/logs` of the workspace, and the log on standard error."""

    # debug, info, warning or error
    level: Hot[Literal["debug", "info", "warning", "error"]] = "info"
    # on standard error: text, json; auto: text on a terminal
    format: Literal["auto", "text", "json"] = "auto"
    # days to keep each file, 1 to 3650
    keep_days: Annotated[int, Field(ge=1, le=3_650)] = KEEP_DAYS

    def settings(self) -> LogSettings:
        """The settings of `open_logs`."""
        return LogSettings(level=self.level, format=self.format, keep_days=self.keep_days)


class TelemetrySection(Section):
    """Usage data that the node records locally."""

    recall_qa_enabled: bool = False  # log recall queries and the ids of their hits
    retention_days: Annotated[int, Field(ge=1, le=365)] = 90  # days to keep them, 1 to 365


class A2aSection(Section):
    """Tasks of the Agent2Agent (A2A) protocol."""

    # finished A2A tasks, 1 to 3650
    task_retention_days: Hot[Annotated[int, clamp("a2a", 30, 1, 3650)]] = 30
