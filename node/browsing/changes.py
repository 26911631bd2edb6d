"""What has changed in a file or thread between two times, and from one version to the next."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from node.browsing.excerpts import Excerpt
from node.browsing.texts import heading_and_body, line_diff, start_of
from storage.model import Memory, MemoryId


def changes_between(
    before: Sequence[Memory],
    after: Sequence[Memory],
    successors: Mapping[MemoryId, MemoryId | None],
) -> list[Excerpt]:
    """The added and changed sections in their order, then the removed ones.

    The memories under one heading count as one section, since text moves between its parts.
    `successors` has the `superseded_by` of the wordings of both times, and of those between.
    """
    unchanged = {each.id for each in before} & {each.id for each in after}
    later = {each.id: each for each in after if each.id not in unchanged}
    new: defaultdict[object, list[Memory]] = defaultdict(list)
    for each in later.values():
        new[_section(each)].append(each)
    old: defaultdict[object, list[Memory]] = defaultdict(list)
    for each in before:
        if each.id not in unchanged:
            heirs = (later[one] for one in _chain(each.id, successors) if one in later)
            old[_section(next(heirs, each))].append(each)

    found = []
    for section, parts in new.items():
        if section not in old:
            found.append(Excerpt.of(parts[0], [start_of(_body(parts))], "added"))
        elif lines := difference(old[section], parts):
            found.append(Excerpt.of(parts[0], lines, "changed"))
    for section, parts in old.items():
        if section not in new:
            found.append(Excerpt.of(parts[0], [start_of(_body(parts))], "removed"))
    return found


def version_excerpts(versions: Sequence[Memory]) -> Iterator[Excerpt]:
    """The first version whole, and each later one as a line diff if that is shorter."""
    for previous, version in zip([None, *versions], versions, strict=False):
        body = _body([version])
        lines = [] if previous is None else difference([previous], [version])
        if lines and len("".join(lines)) < len(body):
            yield Excerpt.of(version, lines, "changed")
        else:
            yield Excerpt.of(version, body.split("\n"))


def difference(old: Sequence[Memory], new: Sequence[Memory]) -> list[str]:
    """The line diff between two wordings of a section, each of which may have several parts."""
    old_heading, _ = heading_and_body(old[0])
    new_heading, _ = heading_and_body(new[0])
    lines = line_diff(_body(old), _body(new))
    if old_heading in (None, new_heading):
        return lines
    return [f"its heading was: {old_heading}", *lines]


def _section(memory: Memory) -> object:
    heading, _ = heading_and_body(memory)
    return memory.agent_id, heading or memory.id


def _body(parts: Sequence[Memory]) -> str:
    return "\n".join(heading_and_body(each)[1] for each in parts)


def _chain(first: MemoryId, successors: Mapping[MemoryId, MemoryId | None]) -> Iterator[MemoryId]:
    """The later wordings of a memory; a removed section is its own successor."""
    seen = {first}
    following = successors.get(first)
    while following is not None and following not in seen:
        yield following
        seen.add(following)
        following = successors.get(following)
