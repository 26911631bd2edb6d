"""Loads `agent.yaml` and environment variables into one frozen configuration.

All keys are optional, and variables override the file. All errors of a file are reported together,
each with its key and without its value, which can be a secret.
"""

from __future__ import annotations

import copy
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Annotated, Any, Final, Literal

import msgspec
from pydantic import (
    Field,
    ValidationError,
    ValidatorFunctionWrapHandler,
    WrapValidator,
    model_validator,
)
from pydantic_core import ErrorDetails, PydanticCustomError

from gossip.settings import GossipSettings, Hot
from node.config.field_types import Section, is_loopback, keyed
from node.config.other_names import rename
from node.config.retention import RetentionSection
from node.config.sections import (
    A2aSection,
    AgentPortSection,
    AgentSection,
    AgentsSection,
    AskSection,
    AuthSection,
    BackupSection,
    ContentSection,
    DatabaseSection,
    EmbeddingSection,
    ErasureSection,
    EvictionSection,
    KnowledgeSection,
    LanguageModelSection,
    LogSection,
    NetworkSection,
    PipelineSection,
    QuotasSection,
    ReadersSection,
    RerankerSection,
    SearchSection,
    TelemetrySection,
)
from node.config.yaml_file import YamlProblem, lines_of_keys, read_yaml_map, stray_character
from node.text_files import decode
from storage.errors import InvalidInput, StartRefused

FILE_NAMES: Final = ("agent.yaml", "AGENT.yaml", "config.yaml")
ENVIRONMENT: Final = {
    "MNEMESH_PORT": ("network", "port"),
    "MNEMESH_HOST": ("network", "host"),
    "MNEMESH_BIND": ("network", "bind"),
    "MNEMESH_AGENT_ID": ("agent", "name"),
    "MNEMESH_DSN": ("database", "dsn"),
    "MNEMESH_READERS": ("readers", "count"),
    "MNEMESH_REPLICA_DSN": ("readers", "replica"),
}
"""Variables and the keys that they override."""


class ConfigError(StartRefused):
    """The configuration is not valid."""

    code = "config_invalid"

    def __init__(self, source: str, problems: tuple[str, ...]) -> None:
        super().__init__("; ".join(f"{source}: {problem}" for problem in problems))
        self.source = source
        self.problems = problems


def _gossip(raw: object, validate: ValidatorFunctionWrapHandler) -> object:
    """Report the checks of GossipSettings together with those of the other sections."""
    try:
        return validate(raw)
    except InvalidInput as error:
        raise keyed(error) from error


class Config(Section):
    """The whole configuration."""

    # The file has this version of the format, and the node rejects any other.
    version: Literal[1] = 1
    # The file's format has this name, and the node rejects any other.
    schema_: Literal["mnemesh/v1"] = Field(default="mnemesh/v1", alias="schema")
    # Every node has one agent of its own.
    agent: AgentSection = AgentSection()
    # The node serves its HTTP API and its web page at one address.
    network: NetworkSection = NetworkSection()
    # The agent port is the binary API that the Python client uses. Its Unix socket,
    # `.daemon/agent.sock`, always exists.
    agent_port: AgentPortSection = AgentPortSection()
    # The node stores its data in PostgreSQL.
    database: DatabaseSection = DatabaseSection()
    # Readers are additional processes that answer reads and pass writes to the active node.
    readers: ReadersSection = ReadersSection()
    # Eviction removes memories from RAM. They stay in the database, and recalls still find them.
    eviction: Hot[EvictionSection] = EvictionSection()
    # A new memory is forwarded from peer to peer, which is called a walk. Each copy is paid from
    # the walk's budget of energy, which limits the number of copies.
    gossip: Annotated[GossipSettings, WrapValidator(_gossip)] = GossipSettings()
    # An erasure deletes data on every node and signs a certificate. A running erasure keeps the
    # values that it started with.
    erasure: ErasureSection = ErasureSection()
    # A keyring encrypts backups, so that erasures reach them too (see
    # docs/guides/operators/backup.md).
    backup: BackupSection = BackupSection()
    # The node authenticates its callers and limits their rates (see docs/reference/access.md).
    auth: AuthSection = AuthSection()
    # You can declare agents in this file instead of adding them with commands.
    agents: AgentsSection = AgentsSection()
    # These keys apply to the text of every memory.
    content: ContentSection = ContentSection()
    # The node refuses a write that would exceed a quota. Deleted memories count until they are
    # purged.
    quotas: Hot[QuotasSection] = QuotasSection()
    # The embedding model turns texts into vectors. To change the model of a node that has memories,
    # use `mnemesh model use` or `mnemesh reembed`.
    embedding: EmbeddingSection = EmbeddingSection()
    # These keys decide where a recall searches and how it ranks its hits.
    search: Hot[SearchSection] = SearchSection()
    # An optional cross-encoder rescores the best hits of a recall. It needs onnxruntime.
    reranker: RerankerSection = RerankerSection()
    # The knowledge graph holds entities with their claims and links (see
    # docs/reference/knowledge.md).
    knowledge: Hot[KnowledgeSection] = KnowledgeSection()
    # An optional language model extracts facts and writes summaries (see
    # docs/reference/language-model.md).
    language_model: Hot[LanguageModelSection] = LanguageModelSection()
    # The pipeline compares new memories with earlier ones, to find those that they replace.
    pipeline: Hot[PipelineSection] = PipelineSection()
    # A mesh recall sends its query to other members of the project (see
    # docs/explanations/security.md).
    ask: Hot[AskSection] = AskSection()
    # Retention deletes rows whose time to live has ended. A duration or `batch_limit` that is out
    # of range is clamped, with a warning, except in `conversation_ttl` and `rules`.
    retention: Hot[RetentionSection] = RetentionSection()
    # The node logs JSON lines to `.daemon/logs` in the workspace, with one file per day.
    log: LogSection = LogSection()
    # The node records its usage locally and sends none of it anywhere.
    telemetry: Hot[TelemetrySection] = TelemetrySection()
    # Other agents can call the node over the Agent2Agent (A2A) protocol.
    a2a: A2aSection = A2aSection()

    @model_validator(mode="before")
    @classmethod
    def _empty_sections(cls, data: object) -> object:
        """YAML reads a section as null when all its keys are commented out."""
        if not isinstance(data, dict):
            return data
        return {key: {} if value is None else value for key, value in data.items()}

    @model_validator(mode="after")
    def _authenticated_if_reachable(self) -> Config:
        address = self.network.address
        is_open = not is_loopback(address)
        if is_open and self.auth.mode == "local":  # the mode for loopback addresses only
            raise _refused(f"refusing to bind {address} with auth.mode local; set team or hybrid")
        if is_open and not (self.network.tls.certificate or self.network.behind_proxy):
            raise _refused(
                f"refusing to bind {address} without TLS; set network.tls.certificate and "
                "network.tls.key, or network.behind_proxy: true if a reverse proxy terminates TLS"
            )
        if self.auth.mode == "local" and self.agent_port.reachable:
            raise _refused(
                "agent_port.listen: auth.mode local serves only this machine; set team or hybrid"
            )
        return self


def _refused(text: str) -> PydanticCustomError:
    """A validation error that is reported as it is, with no key prepended."""
    return keyed(InvalidInput(text))


class LoadedConfig(msgspec.Struct, frozen=True):
    """A valid configuration."""

    config: Config
    source: Path | None  # its file; None: no file, all defaults
    warnings: tuple[str, ...] = ()  # values that were adjusted
    is_empty: bool = False  # whether the file has no key at all


def load_config(folder: Path, environ: Mapping[str, str]) -> LoadedConfig:
    """Load the first of `agent.yaml`, `AGENT.yaml` and `config.yaml` in `folder`, else defaults.

    Blocks. Raises ConfigError with all problems.
    """
    source = config_file(folder)
    raw = read_config_file(source)
    try:
        return parse_config(raw, environ, source)
    except ConfigError as error:
        if source is None or error.source != source.name:
            raise
        text = decode(source.read_bytes())
        lines = lines_of_keys(text)
        problems = [_with_line(each, lines) for each in error.problems]
        if stray := stray_character(text):
            problems.insert(0, stray)
        raise ConfigError(source.name, tuple(problems)) from error


def config_file(folder: Path) -> Path | None:
    """The configuration file of a workspace, if it has one; a broken link counts."""
    places = [folder / name for name in FILE_NAMES]
    return next((place for place in places if os.path.lexists(place)), None)


def read_config_file(file: Path | None) -> dict[str, Any]:
    """The data of a file, not validated; without a file there is none. Raises ConfigError."""
    if file is None:
        return {}
    try:
        return read_yaml_map(file)
    except YamlProblem as problem:
        raise ConfigError(file.name, (str(problem),)) from problem


def _with_line(problem: str, lines: Mapping[str, int]) -> str:
    """Append the line of its key to a problem; for a missing key, that of the nearest parent."""
    key = problem.partition(":")[0]
    while key and key not in lines:
        key = key[: max(key.rfind("."), key.rfind("["), 0)]
    return f"{problem} (line {lines[key]})" if key else problem


def parse_config(
    raw: Mapping[str, Any], environ: Mapping[str, str], source: Path | None = None
) -> LoadedConfig:
    """Validate file data with environment overrides. Raises ConfigError with all problems."""
    name = source.name if source else "configuration"
    warnings: list[str] = []
    problems: list[str] = []
    data = copy.deepcopy(dict(raw))
    written_as = rename(data, warnings, problems)
    merged = _with_environment(data, environ, name)
    try:
        config = Config.model_validate(merged, context={"warnings": warnings})
    except ValidationError as error:
        found = [_problem(each) for each in error.errors(include_url=False)]
        for variable, place in ENVIRONMENT.items():
            if environ.get(variable):
                key = f"{'.'.join(place)}: "
                found = [each.replace(key, f"{key}{variable} ", 1) for each in found]
        for key, written in written_as.items():
            found = [each.replace(f"{key}: ", f"{written}: ", 1) for each in found]
        problems += found
    if problems:
        raise ConfigError(name, tuple(dict.fromkeys(problems)))
    return LoadedConfig(config, source, tuple(dict.fromkeys(warnings)), is_empty=not raw)


def _with_environment(
    raw: Mapping[str, Any], environ: Mapping[str, str], name: str
) -> dict[str, Any]:
    merged = dict(raw)
    for variable, (section, key) in ENVIRONMENT.items():
        text = environ.get(variable, "")
        if not text:
            continue
        value: str | int = text
        if key == "port":
            if not (text.isascii() and text.isdigit() and len(text) <= 5 and int(text) <= 65_535):
                raise ConfigError(variable, ("expected a port number",))
            value = int(text)
        elif key == "count" and text.isascii() and text.isdigit() and len(text) <= 5:
            value = int(text)
        group = merged.get(section)
        if group is not None and not isinstance(group, dict):
            raise ConfigError(name, (f"{section}: expected a map",))
        merged[section] = {**(group or {}), key: value}
    return merged


_WORDING = {
    "extra_forbidden": "unknown key",
    "unexpected_keyword_argument": "unknown key",
    "missing": "is required",
    "int_type": "expected a whole number",
    "int_from_float": "expected a whole number",
    "float_type": "expected a number",
    "finite_number": "expected a finite number",
    "bool_type": "expected true or false",
    "string_type": "expected text",
    "model_type": "expected a map",
    "dataclass_type": "expected a map",
    "dict_type": "expected a map",
    "tuple_type": "expected a list",
}


def _problem(error: ErrorDetails) -> str:
    if error["type"] == "keyed":  # a complete message, which needs no key prepended
        return error["msg"]
    text = _WORDING.get(error["type"], error["msg"].removeprefix("Value error, "))
    return f"{_path(error['loc'])}: {text[:1].lower()}{text[1:]}"


def _path(parts: tuple[int | str, ...]) -> str:
    path = ""
    for part in parts:
        path += f"[{part}]" if isinstance(part, int) else f".{part}"
    return path.removeprefix(".")[:200]
