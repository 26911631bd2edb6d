"""Runs the commands of the manual on the hosts that they name."""

from __future__ import annotations

import re
import shlex
import shutil
from collections.abc import Mapping

from ops.mesh.nodes import ROOT
from ops.network.hosts import Host


def section(page: str, heading: str) -> str:
    text = (ROOT / "docs/guides" / page).read_text(encoding="utf-8")
    return text.split(f"\n## {heading}\n")[1].split("\n## ")[0]


def guide(heading: str, page: str) -> list[tuple[str, str]]:
    """The commands of a section that name their host, with that name."""
    return re.findall(r"^mnemesh (.*?) +# on (\S+)$", section(page, heading), re.M)


def follow(steps: list[tuple[str, str]], hosts: Mapping[str, Host], **words: str) -> dict[str, str]:
    """Run the steps; what the last command of each name printed.

    `words` replace placeholders. A file that a step writes is copied to the other hosts.
    """
    assert steps
    printed: dict[str, str] = {}
    for command, name in steps:
        for placeholder, word in (words | {"TICKET": printed.get("invite", "")}).items():
            command = command.replace(placeholder, word)
        given = shlex.split(command)
        printed[given[0]] = hosts[name].run(*given).stdout
        for other in hosts.keys() - {name} if "-o" in given else ():
            shutil.copy(hosts[name].home / given[given.index("-o") + 1], hosts[other].home)
    return printed
