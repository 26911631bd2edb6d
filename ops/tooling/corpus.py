"""Texts for mesh runs and benchmarks, from Python's own documentation or from a folder.

`load_default` uses the docstrings of the standard library and the language reference in pydoc, so
that nothing is downloaded. The result depends only on the Python version and the seed.
"""

from __future__ import annotations

import builtins
import hashlib
import importlib
import inspect
import pkgutil
import random
import re
import sys
import warnings
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Final

from node.importing.sources import ImportFault, ImportItem, read_items
from ops.tooling.subjects import ASSIGNMENT as ASSIGNMENT
from ops.tooling.subjects import SUBJECTS, Agent, Subject

MIN_CHARS: Final = 60
MAX_CHARS: Final = 900

UNSAFE: Final = ("antigravity", "idlelib", "test", "this", "tkinter", "turtle", "turtledemo")
"""Modules that open windows or browsers, or print on import."""

_WORD = re.compile(r"[A-Za-z]{2,}")
_SENTENCE_END = re.compile(r"(?<=[.!?:;])\s+")
_STOP_WORD = re.compile(
    r"\b(?:the|an?|of|to|in|is|are|be|and|or|if|it|that|this|for|with|on|by|as)\b", re.IGNORECASE
)


class CorpusError(Exception):
    """The corpus cannot be read; the text has the file, the line and the cause."""


@dataclass(frozen=True, slots=True)
class Document:
    """A text of 60 to 900 characters; `title` is its source."""

    subject: str
    title: str
    text: str


# --- the standard library ---------------------------------------------------------------------


def load_default(seed: int = 0) -> list[Document]:
    """At least 1000 documents about the subjects of `SUBJECTS`, shuffled within each subject.

    Modules that the platform does not have are left out. Raises CorpusError without docstrings, as
    under `python -OO`.
    """
    documents: list[Document] = []
    for subject, found in zip(SUBJECTS, map(list, _documents_of_subjects()), strict=True):
        random.Random(f"{seed}/{subject.name}").shuffle(found)
        documents += found
    if len(documents) < 1000:
        raise CorpusError("this Python carries no docstrings; run it without -OO")
    return documents


@cache
def _documents_of_subjects() -> list[tuple[Document, ...]]:
    """The documents of each of `SUBJECTS`; reading them takes seconds."""
    seen: set[str] = set()
    return [(*_from_topics(each, seen), *_from_modules(each, seen)) for each in SUBJECTS]


def _from_topics(subject: Subject, seen: set[str]) -> Iterator[Document]:
    from pydoc_data.topics import topics

    for topic in subject.topics:
        for text in chunks(topics.get(topic, "")):
            if _first_time(text, seen):
                yield Document(subject.name, f"reference: {topic}", text)


def _from_modules(subject: Subject, seen: set[str]) -> Iterator[Document]:
    for name in subject.modules:
        for title, doc in docstrings_of(name):
            for text in chunks(doc, room=MAX_CHARS - len(title) - 2):
                if _first_time(text, seen):
                    yield Document(subject.name, title, f"{title}: {text}")


def docstrings_of(name: str) -> Iterator[tuple[str, str]]:
    """Titles and docstrings of a module, or of a built-in class for `builtins:NAME`."""
    if name.startswith("builtins:"):
        _, _, cls = name.partition(":")
        yield from _class_docstrings(cls, getattr(builtins, cls))
        return
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        for module in _walk(name):
            yield from _docstrings(module)


def _walk(name: str) -> Iterator[ModuleType]:
    """A module and the public modules below it, without those that cannot be imported."""
    if name.split(".")[0] in UNSAFE:
        return
    try:
        module = importlib.import_module(name)
    except ImportError:
        return
    yield module
    for info in sorted(pkgutil.iter_modules(getattr(module, "__path__", ())), key=lambda i: i.name):
        if not info.name.startswith("_") and info.name not in UNSAFE:
            yield from _walk(f"{name}.{info.name}")


def _docstrings(module: ModuleType) -> Iterator[tuple[str, str]]:
    """Titles and docstrings of a module and its public classes, functions and methods."""
    if module.__doc__:
        yield module.__name__, module.__doc__
    home = {module.__name__, f"_{module.__name__}", "builtins"}
    for name, member in sorted(vars(module).items()):
        if name.startswith("_") or getattr(member, "__module__", "") not in home:
            continue
        if not (inspect.isclass(member) or inspect.isroutine(member)):
            continue
        title = name if module.__name__ == "builtins" else f"{module.__name__}.{name}"
        if inspect.isclass(member):
            yield from _class_docstrings(title, member)
        elif isinstance(doc := member.__doc__, str) and "\0" not in doc:  # as that of `b85encode`
            yield title, doc


def _class_docstrings(title: str, cls: type) -> Iterator[tuple[str, str]]:
    if isinstance(cls.__doc__, str):
        yield title, cls.__doc__
    for name, value in sorted(vars(cls).items()):
        doc = getattr(value, "__doc__", None)
        if isinstance(doc, str) and not name.startswith("_"):
            yield f"{title}.{name}", doc


# --- paragraphs -------------------------------------------------------------------------------


def chunks(text: str, room: int = MAX_CHARS) -> list[str]:
    """Split a text into pieces of 60 to `room` characters, at paragraphs and sentences.

    Short paragraphs are joined. Code, tables and grammar are left out. Whitespace is collapsed.
    """
    pieces: list[str] = []
    pending = ""
    for paragraph in re.split(r"\n\s*\n", inspect.cleandoc(text)):
        if not _is_prose(paragraph):
            continue
        for part in _sentences(" ".join(paragraph.split()), room):
            if pending and len(pending) + len(part) + 1 > min(room, 300):
                if len(pending) >= MIN_CHARS:
                    pieces.append(pending)
                pending = ""
            pending = f"{pending} {part}".strip()
            if len(pending) > room:
                pending = ""
    if MIN_CHARS <= len(pending) <= room:
        pieces.append(pending)
    return pieces


def _sentences(paragraph: str, room: int) -> Iterator[str]:
    """The paragraph if it fits into `room` characters, else groups of its sentences."""
    if len(paragraph) <= room:
        yield paragraph
        return
    group = ""
    for sentence in _SENTENCE_END.split(paragraph):
        if group and len(group) + len(sentence) + 1 > room:
            yield group
            group = ""
        group = f"{group} {sentence}".strip()
    yield group


def _is_prose(paragraph: str) -> bool:
    words = _WORD.findall(paragraph)
    small = len(_STOP_WORD.findall(paragraph))
    letters = sum(map(str.isalpha, paragraph))
    return (
        len(words) >= 6
        and small * 10 >= len(words)
        and letters * 10 >= len(paragraph.replace(" ", "")) * 7
        and not paragraph.lstrip().startswith((">>>", "+--", "|", "class ", "def ", "import "))
        and "Copyright" not in paragraph
    )


def _first_time(text: str, seen: set[str]) -> bool:
    key = text.lower().rstrip(".,!?;: ")
    if key in seen:
        return False
    seen.add(key)
    return True


# --- a folder --------------------------------------------------------------------


def load_folder(path: Path, seed: int = 0) -> list[Document]:
    """Documents of all files below `path` that `mnemesh import` reads, shuffled in each subject.

    The subject is the first sub-folder, or the name of a file directly in `path`. Raises
    CorpusError for a missing folder, one without texts, and a file that cannot be imported.
    """
    if not path.is_dir():
        raise CorpusError(f"{path} is not a folder")
    grouped: dict[str, list[Document]] = {}
    seen: set[str] = set()
    for item in read_items(path, {}):
        if isinstance(item, ImportFault):
            raise CorpusError(f"{item.place}: {item.error}")
        if isinstance(item, ImportItem):
            first, *inner = Path(item.place.partition(":")[0]).parts
            subject = first if inner else Path(first).stem
            flat = " ".join(item.body["content"].split())
            for start in range(0, len(flat), MAX_CHARS):
                text = flat[start : start + MAX_CHARS].strip()
                if len(text) >= MIN_CHARS and _first_time(text, seen):
                    grouped.setdefault(subject, []).append(Document(subject, item.place, text))
    if not grouped:
        raise CorpusError(f"{path} holds no text of {MIN_CHARS} characters")
    for subject, documents in grouped.items():
        random.Random(f"{seed}/{subject}").shuffle(documents)
    return [document for subject in sorted(grouped) for document in grouped[subject]]


def real_texts(path: Path | None = None) -> list[str]:
    """The distinct lines of a UTF-8 file, or else the texts of `load_default`; shuffled.

    Lines of fewer than three words are left out. Raises CorpusError.
    """
    if path is None:
        lines = [document.text for document in load_default()]
    else:
        try:
            lines = path.read_text(encoding="utf-8").replace("\0", " ").split("\n")
        except (OSError, UnicodeDecodeError) as error:
            raise CorpusError(f"{path}: {error}") from error
    seen: set[str] = set()
    words = (line[:MAX_CHARS].split() for line in lines)
    texts = [text for each in words if len(each) >= 3 and _first_time(text := " ".join(each), seen)]
    if len(texts) < 100:
        raise CorpusError(f"{path} has fewer than 100 distinct lines of three words or more")
    random.Random(0).shuffle(texts)
    return texts


# --- selections -----------------------------------------------------------


def by_subject(documents: Iterable[Document]) -> dict[str, list[Document]]:
    """The documents of each subject, in their order."""
    grouped: dict[str, list[Document]] = {}
    for document in documents:
        grouped.setdefault(document.subject, []).append(document)
    return grouped


def with_repeats(documents: Sequence[Document], count: int = 12, seed: int = 0) -> list[Document]:
    """The documents with `count` duplicates, each after its original.

    Half of the duplicates are exact, half differ in the final punctuation. A node must store one
    memory for both.
    """
    chosen = random.Random(f"{seed}/repeats").sample(
        range(len(documents)), min(count, len(documents))
    )
    kind = {index: number % 2 for number, index in enumerate(chosen)}
    result: list[Document] = []
    for index, document in enumerate(documents):
        result.append(document)
        if index in kind:
            bare = document.text.rstrip(".,!?;: ")
            text = document.text if kind[index] == 0 else f"{bare}!" if bare else document.text
            result.append(Document(document.subject, document.title, text))
    return result


def question(document: Document) -> str:
    """A question about a document: its first sentence in lower case without every fourth word."""
    text = document.text.removeprefix(f"{document.title}: ")
    words = re.findall(r"\w[\w'-]*", _SENTENCE_END.split(text)[0].lower())
    if len(words) < 6:
        words = re.findall(r"\w[\w'-]*", text.lower())[:16]
    phase = hashlib.sha256(document.text.encode()).digest()[0] % 2 + 1
    kept = [word for index, word in enumerate(words) if index % 4 != phase]
    return " ".join(kept[:24])


def for_agent(agent: Agent, documents: Iterable[Document]) -> list[Document]:
    """The documents about the subjects of an agent, in their order."""
    return [document for document in documents if document.subject in agent.subjects]


def summary(documents: Iterable[Document]) -> str:
    """One line for each subject with its number of documents."""
    grouped = by_subject(documents)
    return "\n".join(f"{len(found):6}  {subject}" for subject, found in grouped.items())


if __name__ == "__main__":
    corpus = load_default() if len(sys.argv) < 2 else load_folder(Path(sys.argv[1]))
    sys.stdout.write(f"{summary(corpus)}\n{len(corpus):6}  in all\n")
