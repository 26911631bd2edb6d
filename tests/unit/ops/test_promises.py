"""Every setting, metric, request field and logged value has a reader or a writer in the product."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Set
from dataclasses import fields
from pathlib import Path
from pkgutil import resolve_name

import click
import msgspec

from node.cli.importing.arguments import ImportArguments
from node.cli.main import cli
from node.config.reload import is_hot
from node.knowledge.change_table import PAYLOADS
from node.privacy.operations.erasures import EraseInput
from node.privacy.operations.holds import HoldInput
from node.privacy.operations.requests import ChangeRequestInput, NewRequestInput
from node.privacy.operations.subjects import SubjectSearchInput
from node.privacy.operations.users import EraseUserInput, UserInput
from node.search.operations.recall import HitFilters
from node.telemetry.log_lines import DATA_KEYS
from ops.tooling.reference import commands
from tests.support.promises import Program, planted, product

EXAMPLE = Path(__file__).parents[3] / "ops" / "agent.example.yaml"
KEY = re.compile(
    r"(?P<indent> *)(?P<name>\w+):(?P<value>[^#]*)(?:# *(?P<mark>\[\w+\])?(?P<text>.*))?"
)
UNIT_BY_SUFFIX = {
    "ms": "millisecond",
    "s": "second",
    "h": "hour",
    "d": "day",
    "days": "day",
    "kib": "KiB",
    "mib": "MiB",
}
UNITS = {
    *("announcements", "bytes", "comparisons", "connections", "copies", "cosine", "energy"),
    *("format", "hits", "hops", "memories", "peers", "port", "profiles", "resends", "rows"),
    *("score", "share", "steps", "texts", "tombstones", "confidence", "minute"),
    *("aspects", "claims", "links", "readers", "sessions", "tokens", "weight"),
}
"""What a number without a unit in its name may count or measure."""

CONSUMED_BY_THE_PARSER = {
    *("Config.version", "Config.schema_", "MembershipSettings.preset"),
}
"""The form of the file is checked and done with; a preset fills in the keys beside it."""


def unread_settings(program: Program) -> set[str]:
    """Settings that nothing needs but the code that parses and copies them."""
    by_name = {f"RateLimits.{name}" for name in program.named("spend", "rate")}
    return set(program.unused(program.settings())) - by_name


def unwritten_metrics(program: Program) -> set[str]:
    """Collectors that no code writes, neither by their field nor by the name that it counts."""
    classes = [name for name in program.bases if name.endswith("Metrics")]
    counted = program.named("count", "Metric")
    return {name for name in program.unused(classes) if name.rpartition(".")[2] not in counted}


def unused_options(group: click.Group, passed_on: Set[str]) -> list[str]:
    """Parameters that their command does not look at. `passed_on` are the names that one may find
    in what a command takes as `**given`."""
    unused: list[str] = []
    for name, command in commands(group).items():
        if isinstance(command, click.Group):
            continue
        assert command.callback is not None
        source = textwrap.dedent(inspect.getsource(inspect.unwrap(command.callback)))
        (function,) = ast.parse(source).body
        assert isinstance(function, ast.FunctionDef)
        _, *below = (ast.unparse(each).partition("(")[0] for each in function.decorator_list)
        if below in (["calls"], ["calls_long"], ["calls_for_step"]):  # it sends all its options
            continue
        parts = [part for line in function.body for part in ast.walk(line)]
        used = {part.id for part in parts if isinstance(part, ast.Name)}
        if "node" in used:  # made of these options by `with_node`
            used |= {"path", "url", "token"}
        if function.args.kwarg:
            used |= passed_on
        passed = [each for each in command.params if each.expose_value]  # others have a callback
        unused += [f"{name} {each.name}" for each in passed if each.name not in used]
    return unused


def names_its_unit(key: str, meaning: str) -> bool:
    if unit := UNIT_BY_SUFFIX.get(key.rpartition("_")[2]):
        return unit in meaning
    return not UNITS.isdisjoint(re.findall(r"[a-z]+", meaning))


def unexplained(example: str) -> list[str]:
    """Keys of a commented file whose meaning, unit or mark is missing or wrong."""
    faults: list[str] = []
    above: list[tuple[str, str]] = []
    unwrapped = re.sub(r"\n +#", "", example)
    for match in filter(None, map(KEY.fullmatch, unwrapped.splitlines())):
        depth = len(match["indent"]) // 2
        mark = match["mark"] or (above[depth - 1][1] if depth else "")
        above = [*above[:depth], (match["name"], mark)]
        key, value = ".".join(name for name, _ in above), match["value"].strip()
        if not value:
            continue
        meaning = (match["text"] or "").strip()
        if not meaning:
            faults.append(f"{key}: no meaning")
        if re.fullmatch(r"\d+(\.\d+)?", value) and not names_its_unit(key, meaning):
            faults.append(f"{key}: no unit")
        if mark != ("[hot]" if is_hot(key) else "[cold]"):
            faults.append(f"{key}: wrong mark")
    return faults


def test_each_setting_is_read() -> None:
    assert unread_settings(product()) == CONSUMED_BY_THE_PARSER


def test_a_setting_that_is_only_checked_and_copied_is_found() -> None:
    program = planted("""
from dataclasses import dataclass

class Section: ...

@dataclass
class WalkSettings:
    port: int = 1
    steps_ms: int = 2
    unused: int = 3
    def __post_init__(self) -> None:
        assert self.unused > 0

class WalkSection(Section):
    port: int = 1
    steps: int = 2
    unused: int = 3
    def settings(self) -> WalkSettings:
        return WalkSettings(port=self.port, steps_ms=self.steps, unused=self.unused)

class Peer:
    unused: int = 1

def listen(section: WalkSection, peer: Peer) -> int:
    settings = section.settings()
    return settings.port + settings.steps_ms + peer.unused
""")
    assert unread_settings(program) == {"WalkSection.unused", "WalkSettings.unused"}


def test_each_metric_is_written() -> None:
    assert unwritten_metrics(product()) == set()


def test_a_metric_that_nothing_writes_is_found() -> None:
    program = planted("""
class Counter:
    def inc(self) -> None: ...

class MeshMetrics:
    walks_total: Counter
    copies_total: Counter
    size_bytes: Counter

class File:
    size_bytes: int = 1

def walk(metrics: MeshMetrics, file: File, count) -> None:
    metrics.walks_total.inc()
    count("copies_total", "out" if file.size_bytes else "in")
""")
    assert unwritten_metrics(program) == {"MeshMetrics.size_bytes"}


def test_each_field_of_a_request_is_read() -> None:
    read_by_the_call = (".user_id", ".include_general", ".all_users", ".unless_erased_since")
    unused = product().unused(product().below("Input"))
    assert [each for each in unused if not each.endswith(read_by_the_call)] == []


def test_each_field_of_an_answer_has_a_value_somewhere() -> None:
    assert product().always_empty("node") == set()


def test_a_request_field_without_reader_and_an_empty_answer_are_found() -> None:
    program = planted("""
class Input: ...

class AskInput(Input):
    query: str
    mood: str = ""

def ask(given: AskInput, count: int) -> dict[str, object]:
    if count:
        return {"hits": [given.query], "next": None, "entities": []}
    return {"hits": [], "next": count}
""")
    assert program.unused(program.below("Input")) == ["AskInput.mood"]
    assert program.always_empty("planted") == {"entities"}


def test_each_option_is_used_by_its_command() -> None:
    inputs = (
        HitFilters,
        SubjectSearchInput,
        EraseInput,
        HoldInput,
        NewRequestInput,
        ChangeRequestInput,
        UserInput,
        EraseUserInput,
        ImportArguments,
    )
    passed_on = product().named("pop") | {each.name for kind in inputs for each in fields(kind)}
    passed_on |= {name for payload in PAYLOADS.values() for name in payload.__struct_fields__}
    assert unused_options(cli, passed_on) == []
    assert product().unused([f"{ImportArguments.__module__}.ImportArguments"]) == []


def test_an_option_that_its_command_ignores_is_found() -> None:
    @click.group()
    def program() -> None:
        """A program."""

    @program.command()
    @click.option("--limit")
    @click.option("--colour")
    def show(limit: str, colour: str) -> None:
        click.echo(limit)

    @program.command()
    @click.option("--who")
    @click.option("--mood")
    def find(**given: str) -> None:
        click.echo(given.pop("who"))

    assert unused_options(program, {"who"}) == ["find mood", "show colour"]


def test_each_key_of_the_example_has_a_meaning_a_unit_and_its_mark() -> None:
    assert unexplained(EXAMPLE.read_text("utf-8")) == []


def test_a_key_without_meaning_unit_or_mark_is_found() -> None:
    example = """
gossip:
  listen: null      # [cold]
  kappa: 5          # [hot] how far a walk goes, 1 to 50
  fanout: 6         # [cold] copies per step
  ttl_s: 3600       # [hot] age at which a walk ends
  ack:              # [hot]
    retries: 2
search:             # [hot]
  top_k: 20         # hits
"""
    assert unexplained(example) == [
        "gossip.listen: no meaning",
        "gossip.kappa: no unit",
        "gossip.fanout: wrong mark",
        "gossip.ttl_s: no unit",
        "gossip.ack.retries: no meaning",
        "gossip.ack.retries: no unit",
    ]


def test_our_lines_withhold_nothing() -> None:
    """No log call passes a plain text in its message, or one under a name that is not
    logged."""
    calls = product().logged
    assert len(calls) > 30
    assert [call for call in calls if call.withheld(DATA_KEYS)] == []


def test_a_log_call_that_would_be_withheld_is_found() -> None:
    program = planted("""
import logging
log = logging.getLogger(__name__)

def work(name: str, path: str, count: int, error: ValueError) -> None:
    log.info("a %s", name)
    log.info("b %d %s", count, error, extra={"data": {"path": path, "count": count}})
    log.info("c", extra={"data": {"text": name}})
""")
    assert [call.line for call in program.logged if call.withheld({"path"})] == [6, 8]


def test_no_struct_is_given_to_a_function_for_dataclasses() -> None:
    """mypy accepts such a call, since a Struct is typed as a dataclass; it fails at run time."""
    given = product().as_dataclass
    structs = [name for name in given if issubclass(resolve_name(name), msgspec.Struct)]
    assert (structs, "storage.model.Memory" in given) == ([], True)
