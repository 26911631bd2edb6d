"""The sections of `agent.yaml` as frozen models, one field for each key.

Unknown keys, wrong types and values out of range are errors that name the key. Durations are in
milliseconds, sizes in bytes. `settings()` converts a section to the settings class of its layer;
the section `gossip` is GossipSettings itself.

A deleted memory can be recovered; a forgotten one is gone for good, at peers too. An erasure also
issues a certificate.
"""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Any, Literal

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
from node.config.units import parse_duration, parse_size
from node.embed.settings import EmbeddingSettings, Provider, RerankerSettings
from node.memory.settings import Quota
from node.search.ranking.scoring import SIGNALS
from node.telemetry.logs import KEEP_DAYS, LogSettings
from storage.content import MAX_BYTES
from storage.errors import InvalidInput, StartRefused
from storage.hot.settings import HotSettings, IndexChoice
from storage.model import ReadPolicy, name_key
from storage.rows.knowledge.feedback import Bounds
from storage.rows.knowledge.graph_walk import TraversalConfig


class AgentSection(Section):
    """The node's own agent."""

    name: LocalName = "default"  # the agent of local requests that specify none


class TlsSection(Section):
    """The certificate of the HTTP API; both keys or none."""

    certificate: Text | None = None  # PEM file with its chain; relative to the node's folder
    key: Text | None = None  # PEM file of its private key, without a password

    @model_validator(mode="after")
    def _both(self) -> TlsSection:
        if (self.certificate is None) != (self.key is None):
            raise keyed(InvalidInput("network.tls: certificate and key must be set together"))
        return self


class NetworkSection(Section):
    """Addresses of the HTTP API, and its transport security."""

    mode: Literal["localhost", "tailscale"] = "localhost"  # binds 127.0.0.1 or 0.0.0.0
    host: Host = "127.0.0.1"  # where clients on this machine connect
    bind: Host | None = None  # address to bind instead of that of `mode`
    port: Annotated[int, Field(ge=0, le=65_535)] = 3850  # TCP; 0: any free port
    tls: TlsSection = TlsSection()  # with a certificate the API is HTTPS
    behind_proxy: bool = False  # a reverse proxy terminates TLS; allows binding without TLS
    origins: Annotated[tuple[Origin, ...], BeforeValidator(as_tuple)] = ()  # allowed for CORS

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

    listen: Text | None = None  # `host:port` for agents on other machines, over TLS
    connections: Annotated[int, Field(ge=1, le=4096)] = 256  # maximum open connections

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

    dsn: Dsn | None = None  # `postgresql://...`; None: the embedded server
    # With a cluster key: how long the active node serves without reaching the database, and so how
    # long a standby waits before it takes over. Raise it if commits can stall for that long.
    lease: Annotated[Duration, Field(ge=1_000, le=600_000)] = 3_000


class ReadersSection(Section):
    """Processes that answer recalls and reads, and pass writes to the active node."""

    count: Annotated[int, Field(ge=0, le=64)] = 0  # readers that the node starts beside itself
    # How long a reader answers without reaching the primary database, and so the longest that a
    # deletion waits for a reader that is paused or was killed. Each reader or standby has its own.
    lease: Annotated[Duration, Field(ge=1_000, le=600_000)] = 10_000
    replica: Dsn | None = None  # the one server that a reader queries; None: the primary
    # `host:port` at which the active node accepts the requests of readers, over TLS, once there is
    # a reader; None: the address of the HTTP API, with any free port
    listen: Text | None = None
    advertise: Text | None = None  # `host:port` at which readers reach it, if that is another

    @field_validator("listen", "advertise")
    @classmethod
    def _address(cls, value: str | None) -> str | None:
        return _host_and_port(value)


class EvictionSection(Section):
    """Limits of the hot graph (the in-memory vector index); evicted memories stay in PostgreSQL."""

    ceiling: Ceiling = 1_000_000  # a number of memories, or a size of RAM such as `4GiB`
    idle: PositiveDuration | None = None  # a memory unread for this long is evicted

    def settings(self, index: IndexChoice = "auto") -> HotSettings:
        """The settings of the hot graph; `index` is that of the section `search`."""
        if isinstance(self.ceiling, str):
            return HotSettings(
                ceiling_bytes=parse_size(self.ceiling), idle_ms=self.idle, index=index
            )
        return HotSettings(ceiling=self.ceiling, idle_ms=self.idle, index=index)


class BackupSection(Section):
    """Encrypted backups."""

    # The file with their keys and the deletions that a restore repeats; `none` gives one up.
    keyring: Text | None = None
    keyring_copies: Duration | None = None  # how long copies of that file last; None: not stated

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


class ErasureSection(Section):
    """Erasures; ErasureSettings checks the ranges."""

    batch_rows: int = 500  # rows per transaction
    graph: Literal["rebuild", "overwrite"] = "overwrite"  # how vectors leave the hot graph
    k_min: int = 5  # minimum size of a cluster of similar memories that gets a summary
    # How long your backups are kept; None: not stated; auto: none exist until the node makes one.
    backup_window: Annotated[int | Literal["auto"], BeforeValidator(_backup_window)] | None = None
    physical: str = "manual"  # when database files are rewritten: manual, auto or 02:00-04:00
    max_offline: Duration = 30 * DAY_MS  # a peer that is silent for longer is reported absent
    due: Duration = 30 * DAY_MS  # deadline of an erasure, counted from its request
    keep_names: Duration = YEAR_MS  # how long the list of erasures has names; 0: never
    content_suppression: Duration = 0  # how long erased texts are refused; 0: never
    audit_until: Duration = 6 * YEAR_MS  # retention of erased ids' keyed hashes and their key
    # nodes whose data protection officers may find and erase what this node has about a person
    officer_nodes: Annotated[tuple[NodeIdText, ...], BeforeValidator(as_tuple)] = ()
    two_keys: bool = False  # whether a second credential must approve the erasure of a project
    mode: Literal["clear"] = "clear"  # contents are stored unencrypted, as certificates state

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

    remember: VolumeLimit = VolumeLimit(max=600_000, bytes=2 << 30)  # memories, batches, imports
    recall: VolumeLimit = VolumeLimit(max=6_000_000, bytes=8 << 30)  # recalls and other reads
    forget: RateLimit = RateLimit(max=30)  # one memory forgotten
    modify: RateLimit = RateLimit(max=60)  # a memory changed or recovered
    batchForget: RateLimit = RateLimit(max=5)  # several memories forgotten or deleted
    # an agent erases itself or is removed with its memories forgotten, or the database files are
    # rewritten after an erasure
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

    mode: Literal["local", "team", "hybrid"] = "local"
    open_metrics: bool = False  # serve /metrics to every client without a token
    default_token_ttl: Annotated[PositiveDuration, Field(le=YEAR_MS)] = 7 * DAY_MS  # if not given
    rate_limits: RateLimits = RateLimits()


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

    roster: Annotated[tuple[RosterEntry, ...], BeforeValidator(as_tuple)] = ()

    @field_validator("roster")
    @classmethod
    def _unique(cls, roster: tuple[RosterEntry, ...]) -> tuple[RosterEntry, ...]:
        if len({name_key(entry.name) for entry in roster}) != len(roster):
            raise ValueError("two agents have the same name")
        return roster


class ContentSection(Section):
    """Contents of memories; neither key changes their hashes."""

    collapse_storage_whitespace: bool = True  # for indexing only; texts come back as given
    max_bytes: Annotated[Size, Field(ge=1, le=MAX_BYTES)] = MAX_BYTES  # larger ones are refused


class QuotaSection(Section):
    """The quota of one agent, project or user on this node, deleted memories included."""

    memories: Annotated[int, Field(ge=1)] | None = None  # null: any number
    bytes: Annotated[Size, Field(ge=1)] | None = None  # of texts; null: any size

    def settings(self) -> Quota:
        """The settings of the memory use cases."""
        return Quota(memories=self.memories, bytes=self.bytes)


class QuotasSection(Section):
    """Quotas; a write beyond one is refused."""

    agent: QuotaSection = QuotaSection()  # each agent
    project: QuotaSection = QuotaSection()  # all agents of this node in a project together
    user: QuotaSection = QuotaSection()  # each user of an agent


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

    provider: Provider = "bundled"
    # `onnx`: `minilm`, `multilingual` or a folder; `remote`, `precomputed`: name
    model: Annotated[Text, Field(min_length=1)] | None = None
    dimensions: Annotated[int, Field(ge=1, le=4000)] | None = None  # `remote`, `precomputed`
    base_url: Text | None = None  # `remote`: `http://host:port/v1`
    api_key_env: Name | None = None  # `remote`: environment variable with the key
    batch_size: Annotated[int, Field(ge=1, le=1024)] = 64  # texts
    timeout: Annotated[PositiveDuration, Field(le=10 * MINUTE_MS)] = 30_000  # of one request
    query_prefix: Text = ""  # prepended to each query
    document_prefix: Text = ""  # prepended to the text of each memory
    threads: Annotated[int, Field(ge=1, le=256)] | None = None  # `onnx`; None: one per core
    ca_file: Text | None = None  # `remote`: absolute path of a private authority's PEM certificate
    proxy: Annotated[Text | None, Field(repr=False)] = None  # `remote`: `http://host:port`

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

    # folder of its ONNX files, relative to the node's folder; None: no reranker
    model: Annotated[Text, Field(min_length=1)] | None = None
    candidates: Annotated[int, Field(ge=1, le=200)] = 20  # hits rescored; time grows with each
    # a recall waits this long, then answers without the reranker and is marked `degraded`
    deadline: Annotated[PositiveDuration, Field(le=MINUTE_MS)] = 1_000
    threads: Annotated[int, Field(ge=1, le=256)] | None = None  # None: one per core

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

    alpha: Annotated[float, Field(ge=0, le=1)] | None = (
        None  # weight of the cosine; keyword score: 1 - alpha
    )
    top_k: Annotated[int, Field(ge=1, le=1000)] = 20  # minimum hits requested per search
    min_score: Annotated[float, Field(ge=0, le=1)] = 0.1  # hits below it are dropped
    # weight of the importance of a claim (a statement in the knowledge graph); 0: none
    graph_weight: Annotated[float, Field(ge=0, le=1)] = 0.3
    # whether a recall that does not say asks other nodes
    reach: Literal["local", "auto", "mesh", "project"] = "local"
    # whether the vectors in RAM are linked (graph) or not (scan); auto: whichever is faster
    index: IndexChoice = "auto"
    # overrides of the weights of the ranking's signals, such as {recency: 0}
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

    max_aspects_per_entity: Annotated[int, Field(ge=1, le=100)] = 20  # by weight
    max_attributes_per_aspect: Annotated[int, Field(ge=1, le=200)] = 50  # by importance
    max_branching: Annotated[int, Field(ge=0, le=50)] = 4  # links followed per start entity
    max_traversal_paths: Annotated[int, Field(ge=1, le=500)] = 50  # claims and memories in all
    min_dependency_strength: Share = 0.3  # of a followed link: strength times confidence
    min_confidence: Share = 0.5  # of a followed link
    timeout: Annotated[PositiveDuration, Field(le=5_000)] = 2_000  # then the partial result is used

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

    enabled: bool = True
    fts_weight_delta: Share = 0.02  # added for each prompt that matches a memory of a context
    min_aspect_weight: Share = 0.1  # decay stops here
    max_aspect_weight: Share = 1.0  # feedback stops here
    decay_rate: Share = 0.005  # subtracted from a stale aspect; 0: no decay
    stale_days: Annotated[int, Field(ge=1, le=365)] = 14  # without a change, feedback or decay
    decay_interval_sessions: Annotated[int, Field(ge=1, le=1000)] = 10  # ended between decays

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

    base_url: Text | None = None  # `http://host:port/v1`; None: no model
    model: Name | None = None
    api_key_env: Name | None = None  # environment variable or secret with the key
    ca_file: Text | None = None  # absolute path of a private authority's PEM certificate
    proxy: Annotated[Text | None, Field(repr=False)] = None  # `http://host:port`
    timeout: Annotated[PositiveDuration, Field(le=HOUR_MS)] = 2 * MINUTE_MS  # of one request
    max_output_tokens: Annotated[int, Field(ge=64, le=100_000)] = 2_048  # of one answer
    daily_tokens: Annotated[int, Field(ge=1)] = 500_000  # input and output, per day in UTC
    private: bool = False  # also send private memories, which those of users are by default
    agents: Annotated[tuple[LocalName, ...], BeforeValidator(as_tuple)] = ()  # empty: all
    background: bool = True  # false: only for `ontology extract` and `consolidate` with `--model`
    apply: bool = False  # apply extracted facts without review; never the corrections of a dream
    profiles: bool | None = None  # send users' memories and apply their facts; None: not decided
    instructions: Annotated[str, Field(max_length=4_000)] | None = None  # added to the extraction's
    entity_types: Annotated[
        tuple[Annotated[str, Field(pattern=r"^[a-z][a-z0-9_]{0,39}$")], ...],
        BeforeValidator(as_tuple),
        Field(max_length=50),
    ] = ()  # besides the built-in ones
    dream_interval: PositiveDuration | None = 6 * HOUR_MS  # between passes over a graph; None: none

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

    supersede: bool = True  # an added value replaces one of the same claim that it corrects
    traversal: TraversalSection = TraversalSection()
    feedback: FeedbackSection = FeedbackSection()


class PipelineSection(Section):
    """The comparison of new memories with earlier ones."""

    enabled: bool = False  # compare each new memory
    destructive: bool = False  # supersede a replaced memory at once, without review


class AskSection(Section):
    """Recall queries sent to the members of a project."""

    serve: bool = True  # answer members' queries, and send digests (content summaries)
    members: Annotated[int, Field(ge=1, le=8)] = 3  # members queried at once
    deadline_ms: Annotated[int, Field(ge=50, le=60_000)] = 1_000  # timeout for their answers
    digest_kib: Annotated[int, Field(ge=1, le=48)] = 16  # maximum digest size per project

    def settings(self) -> AskSettings:
        """The settings of the gossip layer."""
        return AskSettings(
            serve=self.serve,
            members=self.members,
            deadline_ms=self.deadline_ms,
            digest_kib=self.digest_kib,
        )


def _interval(default: int) -> BeforeValidator:
    return clamp("retention", default, MINUTE_MS, 7 * DAY_MS)


def _ttl(default: int) -> BeforeValidator:
    return clamp("retention", default, 0, 3650 * DAY_MS)


class RetentionSection(Section):
    """The retention worker: its schedule, and how long rows are kept."""

    interval: Annotated[int, _interval(HOUR_MS)] = HOUR_MS  # between runs
    # between the less frequent steps, which purge expired and deleted memories, history and jobs
    lifecycle_interval: Annotated[int, _interval(6 * HOUR_MS)] = 6 * HOUR_MS
    soft_deleted_ttl: Annotated[int, _ttl(30 * DAY_MS)] = 30 * DAY_MS  # deleted memories
    history_ttl: Annotated[int, _ttl(180 * DAY_MS)] = 180 * DAY_MS  # events of memories
    completed_job_ttl: Annotated[int, _ttl(14 * DAY_MS)] = 14 * DAY_MS
    dead_job_ttl: Annotated[int, _ttl(30 * DAY_MS)] = 30 * DAY_MS  # failed jobs
    register_ttl: Annotated[int, _ttl(1095 * DAY_MS)] = (
        1095 * DAY_MS
    )  # answered data subject requests, released legal holds
    batch_limit: Annotated[int, clamp("retention", 500, 1, 10_000, duration=False)] = 500  # rows
    # hours to keep expired diffs (signed versions of memories, as gossiped)
    diff_grace_h: Annotated[int, Field(ge=1, le=87_600)] = 24
    delivery_retention_d: Annotated[int, Field(ge=1, le=3_650)] = 30  # days
    tomb_min_retention_d: Annotated[int, Field(ge=7, le=3_650)] = 90  # days, tombstones


class LogSection(Section):
    """Logs: JSON lines in `.daemon/logs` of the workspace, and the log on standard error."""

    level: Literal["debug", "info", "warning", "error"] = "info"  # minimum level logged
    format: Literal["auto", "text", "json"] = "auto"  # on standard error; auto: text on a terminal
    keep_days: Annotated[int, Field(ge=1, le=3_650)] = KEEP_DAYS  # age at which a file is deleted

    def settings(self) -> LogSettings:
        """The settings of `open_logs`."""
        return LogSettings(level=self.level, format=self.format, keep_days=self.keep_days)


class TelemetrySection(Section):
    """Usage data that the node records locally."""

    recall_qa_enabled: bool = False  # log recall queries with the ids of their hits
    retention_days: Annotated[int, Field(ge=1, le=365)] = 90  # retention of that log


class A2aSection(Section):
    """Tasks of the Agent2Agent (A2A) protocol."""

    task_retention_days: Annotated[int, clamp("a2a", 30, 1, 3650, duration=False)] = 30  # finished
