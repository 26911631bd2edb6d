"""The commands and programs of the README, pasted in order into one terminal of 80 columns."""

from __future__ import annotations

import fcntl
import os
import pty
import re
import select
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
import termios
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from ops.mesh.nodes import await_exit, free_port

pytestmark = pytest.mark.e2e

README: Final = Path(__file__).parents[2] / "README.md"
NOT_TESTED: Final = "# Not tested: "
BLOCK_S: Final = 90.0
END: Final = "<end of the block>"
SETUP: Final = """\
stty -echo
PS1= PS2=
trap 'echo "<$?> $BASH_COMMAND"' ERR
"""
SHOWN: Final = {
    "--reach mesh": "Roast the chicken with garlic",
    'mnemesh recall "when': "run on Friday at noon",
    "mnemesh agent add bob": "shared",
    "mnemesh watch": "Roast the chicken with garlic and lemon for dinner",
    "mnemesh forget": "forgotten",
    "BlockingClient(agent": " hot Deploys run on Friday at noon",
    "AsyncClient": "found: Deploys run on Friday at noon",
    "mnemesh mcp": '"mnemesh": {',
    "stdio_client": "tool: 1. Deploys run on Friday at noon",
    "MnemeshStore": "answer: Deploys run on Friday at noon",
    "api/memory/search": '"content":"Deploys run on Friday at noon"',
    "mnemesh ontology stream apply": "Mappings are mutable objects.",
    "mnemesh knowledge tree": "order: as inserted",
    'mnemesh recall "order of': "Dictionaries / keys / order",
    "mnemesh ontology proposals list": "merge_entities",
    "navigation/tree": '"preview":"as inserted"',
    '"knowledge": {': "Mappings are mutable objects.",
    "httpx": " hot Deploys run on Friday at noon",
    "mnemesh agent report": "Memories: 2",
    "mnemesh verify": "valid, with something pending",
}
"""A text that the block with a command prints."""


def blocks() -> list[str]:
    """The fenced blocks as commands; a program is the input of `python`."""
    text = README.read_text(encoding="utf-8")
    return [
        code if language == "sh" else f"{language} - <<'END'\n{code}END\n"
        for language, code in re.findall(r"^```(\w*)\n(.*?)^```$", text, re.M | re.S)
    ]


class Terminal:
    """A shell in a pseudo terminal; what is pasted is not echoed."""

    def __init__(self, home: Path) -> None:
        self._master, slave = pty.openpty()
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 80, 0, 0))
        kept = {name: value for name, value in os.environ.items() if name[:8] != "MNEMESH_"}
        own = {"HOME": str(home), "TERM": "xterm", "OMP_NUM_THREADS": "1", "COLUMNS": ""}
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        self._shell = subprocess.Popen(
            ["bash", "--norc", "--noprofile", "--noediting", "-i"],
            stdin=slave,
            stdout=slave,
            stderr=slave,
            cwd=home,
            env=kept | own | {"PATH": path},
            start_new_session=True,
        )
        os.close(slave)
        self.paste(SETUP)

    def paste(self, text: str) -> str:
        """Everything that the terminal shows until the last command of `text` has ended."""
        os.write(self._master, f"{text}\nprintf '%s%s\\n' '{END[:5]}' '{END[5:]}'\n".encode())
        shown, deadline = "", time.monotonic() + BLOCK_S
        while END not in shown:
            ready, _, _ = select.select([self._master], [], [], max(deadline - time.monotonic(), 0))
            assert ready, f"no end after {BLOCK_S:.0f} s:\n{text}\n{shown}"
            shown += os.read(self._master, 65_536).decode("utf-8", "replace")
        return shown.replace("\r\n", "\n").partition(END)[0]

    def close(self) -> None:
        """End the shell."""
        self._shell.kill()
        self._shell.wait()
        os.close(self._master)


@pytest.fixture
def home() -> Iterator[Path]:
    """A home folder with a short path; the nodes below it end with the test."""
    folder = Path(tempfile.mkdtemp(prefix="mnr-"))
    folder.chmod(0o755)
    yield folder
    for file in folder.glob("*/.daemon/pid"):
        os.kill(int(file.read_text(encoding="ascii")), signal.SIGTERM)
    assert await_exit(folder) == []
    shutil.rmtree(folder, ignore_errors=True)


def paste_until(terminal: Terminal, line: str, wanted: str, shown: str) -> str:
    """Run a command again until its output has this text, for half a minute."""
    deadline = time.monotonic() + 30
    while wanted not in shown and time.monotonic() < deadline:
        time.sleep(1)
        shown = terminal.paste(line)
    return shown


def test_the_commands_run_when_they_are_pasted_in_order(home: Path) -> None:
    ports = {port: str(free_port()) for port in ("3850", "3950", "3951", "3960", "3961")}
    terminal = Terminal(home)
    missing, ended = [], []
    for block in blocks():
        if block.startswith(NOT_TESTED):
            continue
        text = block.replace("mnemesh init\n", "mnemesh init --port 3850\n")
        shown = terminal.paste(re.sub("|".join(ports), lambda found: ports[found[0]], text))
        again = "".join(  # a node that joined just now has no links yet
            paste_until(terminal, line, SHOWN["--reach mesh"], shown)
            for line in text.splitlines()
            if "--reach mesh" in line and SHOWN["--reach mesh"] not in shown
        )
        shown += again
        ended += re.findall(r"^<(\d+)> (mnemesh \w+|.*)", shown, re.M)
        missing += [
            (command, wanted, shown)
            for command, wanted in SHOWN.items()
            if command in block and wanted not in shown
        ]
    terminal.close()
    assert missing == []
    assert ended == [("2", "mnemesh erase"), ("2", "mnemesh verify")]
    assert (home / "mnemesh-2" / "invitation.json").stat().st_mode & 0o777 == 0o600


def test_programs_have_at_most_10_lines() -> None:
    programs = [block for block in blocks() if block.startswith("python - ")]
    assert len(programs) == 5
    lengths = [sum(map(bool, block.split("\n"))) - 2 for block in programs]  # with `python`, `END`
    assert max(lengths) <= 10


def test_a_block_that_is_not_tested_says_why() -> None:
    untested = [block for block in blocks() if block.startswith(NOT_TESTED)]
    assert len(untested) == 1
    assert "it installs packages" in untested[0]
