"""Which fields of a class the product reads, found by mypy's types and not by their names."""

from __future__ import annotations

import ast
import sys
from collections.abc import Iterable, Iterator, Sequence, Set
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import TypeAlias, TypeGuard

from mypy.build import build
from mypy.find_sources import create_source_list
from mypy.modulefinder import BuildSource
from mypy.nodes import TypeInfo
from mypy.options import Options
from mypy.server.subexpr import get_subexpressions
from mypy.types import FunctionLike, Instance, Type, TypeVarType, UnionType, get_proper_type

ROOT = Path(__file__).parents[2]
PRODUCT = ("mnemesh", "node", "gossip", "erasure", "storage")
DATACLASS_CALLS = ("asdict", "fields", "replace")

Place: TypeAlias = tuple[int, int, int | None, int | None]
"""First line and column, last line and column of an expression."""
Member: TypeAlias = tuple[str, str]
"""A class, by its full name, and one of its fields or methods."""


@dataclass(frozen=True, slots=True)
class Read:
    """`name` read on a value whose class and bases are `owners`, in the function `place`.

    `into` is the member of a settings class that gets the value; None is a use.
    """

    owners: tuple[str, ...]
    name: str
    place: str
    into: Member | None


@dataclass(frozen=True, slots=True)
class LogCall:
    """A call of a logger: its place, whether a plain text fills its message, and the names of plain
    texts in its data."""

    module: str
    line: int
    fills_text: bool
    named_texts: frozenset[str]

    def withheld(self, names: Set[str]) -> bool:
        """Whether the log would hide a value, if it shows texts only under these names."""
        return self.fills_text or not self.named_texts <= names


@dataclass(slots=True)
class Program:
    """What was found in some modules."""

    bases: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """Full name of each class to those of itself and its bases."""
    fields: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """Full name of each class to the names that its body annotates."""
    reads: list[Read] = field(default_factory=list)
    texts: set[tuple[str, str]] = field(default_factory=set)
    """Texts given to calls: with the name of the function, or that of the keyword."""

    logged: list[LogCall] = field(default_factory=list)
    maps: set[tuple[str, str, bool]] = field(default_factory=set)
    """Package of a written-out map, one of its keys, and whether its value is empty."""
    as_dataclass: set[str] = field(default_factory=set)
    """Full names of the classes that are given to `replace`, `asdict` or `fields`."""

    def below(self, base: str) -> list[str]:
        """The classes that derive from the one of this short name."""
        return [
            name
            for name, bases in self.bases.items()
            if any(each.rpartition(".")[2] == base for each in bases[1:])
        ]

    def settings(self) -> list[str]:
        """The classes that carry configuration: sections of the file, settings of the layers."""
        named = [name for name in self.bases if name.endswith("Settings")]
        return [*named, *self.below("Section")]

    def used(self) -> set[Member]:
        """Members that some code needs; one that is only copied into settings is needed when
        its copy is."""
        found: set[Member] = set()
        while True:
            more = {
                (owner, read.name)
                for read in self.reads
                if read.into is None or read.into in found
                for owner in read.owners
            }
            if more == found:
                return found
            found = more

    def named(self, *calls: str) -> set[str]:
        """The texts that functions or keywords of these names get."""
        return {text for call, text in self.texts if call in calls}

    def always_empty(self, package: str) -> set[str]:
        """Keys that no map of a package gives a value."""
        filled = {key for place, key, empty in self.maps if place == package and not empty}
        return {key for place, key, _ in self.maps if place == package} - filled

    def unused(self, classes: Iterable[str]) -> list[str]:
        """Fields of these classes that no code needs, as `Class.field`."""
        used = self.used()
        return sorted(
            f"{owner.rpartition('.')[2]}.{name}"
            for owner in classes
            for name in self.fields[owner]
            if (owner, name) not in used
        )


@cache
def product() -> Program:
    """The product's packages; takes a few seconds, once for a process."""
    return examine(create_source_list([str(ROOT / name) for name in PRODUCT], _options()))


def planted(text: str) -> Program:
    """A program of one module."""
    return examine([BuildSource("planted.py", "planted", text)])


def examine(sources: Sequence[BuildSource]) -> Program:
    """What the modules read; packages that are not among them are not followed."""
    result = build(list(sources), _options())
    program = Program()
    for source in sources:
        for info in (each.node for each in result.files[source.module].names.values()):
            if isinstance(info, TypeInfo):
                program.bases[info.fullname] = tuple(each.fullname for each in info.mro)
    settings = frozenset(program.settings())
    for source in sources:
        text = source.text or Path(source.path or "").read_text(encoding="utf-8")
        types = {
            (each.line, each.column, each.end_line, each.end_column): result.types[each]
            for each in get_subexpressions(result.files[source.module])
            if each in result.types
        }
        _Reader(program, settings, source.module, types).visit(ast.parse(text))
    return program


def _options() -> Options:
    options = Options()
    options.python_version = sys.version_info[:2]
    options.export_types = options.preserve_asts = True
    options.incremental = False
    options.follow_imports = "skip"
    options.follow_imports_for_stubs = options.ignore_missing_imports = True
    followed = {"follow_imports": "silent"}
    options.per_module_options = {"pydantic.*": followed, "functools": followed}
    return options


class _Reader(ast.NodeVisitor):
    """Adds what one module says to the program."""

    def __init__(
        self, program: Program, settings: frozenset[str], module: str, types: dict[Place, Type]
    ) -> None:
        self._program, self._settings, self._types = program, settings, types
        self._place = module
        self._into: Member | None = None

    def visit_ClassDef(self, node: ast.ClassDef) -> None:
        name = f"{self._place}.{node.name}"
        self._program.fields[name] = tuple(
            each.target.id
            for each in node.body
            if isinstance(each, ast.AnnAssign)
            and isinstance(each.target, ast.Name)
            and "ClassVar" not in ast.unparse(each.annotation)
        )
        with self._inside(name, self._into):
            self.generic_visit(node)

    def visit_FunctionDef(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
        into = (self._place, node.name) if self._place in self._settings else self._into
        with self._inside(f"{self._place}.{node.name}", into):
            self.generic_visit(node)

    visit_AsyncFunctionDef = visit_FunctionDef

    def visit_Call(self, node: ast.Call) -> None:
        if isinstance(node.func, ast.Attribute) and ast.unparse(node.func.value) == "log":
            pairs = [
                (ast.literal_eval(key), value)
                for given in node.keywords
                if given.arg == "extra" and isinstance(given.value, ast.Dict)
                for data in given.value.values
                if isinstance(data, ast.Dict)
                for key, value in zip(data.keys, data.values, strict=True)
                if key is not None
            ]
            filling = node.args[2 if node.func.attr == "log" else 1 :]
            fills_text = any(map(self._is_text, filling))
            named = frozenset(key for key, value in pairs if self._is_text(value))
            self._program.logged.append(LogCall(self._place, node.lineno, fills_text, named))
        self.visit(node.func)
        if ast.unparse(node.func).removeprefix("dataclasses.") in DATACLASS_CALLS and node.args:
            kind = self._type(node.args[0])
            given = [kind.type_object()] if _is_class(kind) else _classes(kind)
            self._program.as_dataclass.update(each.fullname for each in given)
        name = ast.unparse(node.func).rpartition(".")[2]
        for each in node.args:
            self._program.texts.update((name, text) for text in _texts(each))
            self.visit(each)
        called = self._type(node.func)
        made = called.type_object().fullname if _is_class(called) else ""
        for keyword in node.keywords:
            key = keyword.arg or ""
            self._program.texts.update((key, text) for text in _texts(keyword.value))
            with self._inside(self._place, (made, key) if made in self._settings else self._into):
                self.visit(keyword.value)

    def visit_Dict(self, node: ast.Dict) -> None:
        for key, value in zip(node.keys, node.values, strict=True):
            if isinstance(key, ast.Constant) and isinstance(key.value, str):
                package = self._place.partition(".")[0]
                empty = ast.unparse(value) in ("None", "[]", "{}")
                # The command line reads answers, and builds none.
                if not self._place.startswith(("node.cli.", "node.importing.")):
                    self._program.maps.add((package, key.value, empty))
        self.generic_visit(node)

    def visit_Attribute(self, node: ast.Attribute) -> None:
        for info in _classes(self._type(node.value)):
            owners = tuple(each.fullname for each in info.mro)
            self._program.reads.append(Read(owners, node.attr, self._place, self._into))
        self.generic_visit(node)

    def _is_text(self, node: ast.expr) -> bool:
        kind = self._type(node)
        return isinstance(kind, Instance) and kind.type.fullname == "builtins.str"

    def _type(self, node: ast.expr) -> Type | None:
        place = (node.lineno, node.col_offset, node.end_lineno, node.end_col_offset)
        return get_proper_type(self._types.get(place))

    @contextmanager
    def _inside(self, place: str, into: Member | None) -> Iterator[None]:
        before = self._place, self._into
        self._place, self._into = place, into
        yield
        self._place, self._into = before


def _is_class(kind: Type | None) -> TypeGuard[FunctionLike]:
    return isinstance(kind, FunctionLike) and kind.is_type_obj()


def _texts(value: ast.expr) -> list[str]:
    """A constant text, or both of a choice between two."""
    if isinstance(value, ast.IfExp):
        return [*_texts(value.body), *_texts(value.orelse)]
    return [value.value] if isinstance(value, ast.Constant) and isinstance(value.value, str) else []


def _classes(kind: Type | None) -> Iterator[TypeInfo]:
    proper = get_proper_type(kind)
    if isinstance(proper, Instance):
        yield proper.type
    elif isinstance(proper, UnionType):
        for item in proper.items:
            yield from _classes(item)
    elif isinstance(proper, TypeVarType):
        yield from _classes(proper.upper_bound)
