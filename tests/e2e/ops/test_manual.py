"""The `sh` and `python` examples of the manual, pasted in order into a terminal of 80 columns.

`# → text` in an example is text that it must print, `# exits with N` the status of its line.
An `output` block after an example is an excerpt of what it must print. `ERASURE_ID` stands for
the id of the erasure that was printed last.
"""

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
from contextlib import closing
from pathlib import Path
from typing import Final, NamedTuple

import pytest

from ops.mesh.nodes import await_exit, free_port
from tests.support.documents import MANUAL
from tests.support.warm_program import shell_command

pytestmark = pytest.mark.e2e

ROOT: Final = Path(__file__).parents[3]
FIRST: Final = [ROOT / "README.md", ROOT / "docs/tutorial.md"]
FRAMEWORKS: Final = [
    "agent-framework",
    "crewai",
    "google-adk",
    "langchain",
    "langgraph",
    "openai-agents",
]
"""The guides that tests/frameworks runs."""
OTHERS: Final = {page for page in MANUAL if page.stem not in FRAMEWORKS}
INDEX: Final = ROOT / "docs/README.md"
LISTED: Final = [
    INDEX.parent / link for link in re.findall(r"\]\((\S+\.md)\)", INDEX.read_text("utf-8"))
]
PAGES: Final = [
    *dict.fromkeys([*FIRST, *(page for page in LISTED if page in OTHERS), *sorted(OTHERS)])
]
"""In the order of the index, as a reader meets them."""
BLOCK_S: Final = 90.0
END: Final = "<end of the block>"
SETUP: Final = """\
stty -echo
PS1= PS2=
trap 'echo "<$?> failed"' ERR
"""


class Example(NamedTuple):
    commands: str
    output: str = ""


def blocks(page: Path) -> list[Example]:
    """The examples of a page; a program is the input of `python`."""
    text = page.read_text(encoding="utf-8")
    found = re.findall(r"(?ms)^```(sh|python)\n(.*?)^```$(?:\n\n```output\n(.*?)^```$)?", text)
    assert text.count("```output") == sum(bool(output) for _, _, output in found), page
    return [
        Example(code if language == "sh" else f"python - <<'END'\n{code}END\n", output)
        for language, code, output in found
    ]


def is_excerpt(excerpt: str, shown: str) -> bool:
    """Whether the lines of `excerpt` occur in order in `shown`.

    `…` stands for any text. A word with a digit, a path and the rule of a table match any word.
    """
    rest = re.sub(r"\x1b\[[\d;]*m", "", shown)  # without bold type
    for part in re.split(r"[\n…]", excerpt):
        words = [r"\S+" if re.search(r"[\d/─]", word) else re.escape(word) for word in part.split()]
        found = re.search(r"\s+".join(words), rest)
        if found is None:
            return False
        rest = rest[found.end() :]
    return True


def warm_command(home: Path) -> Path:
    """A folder with a `mnemesh` that need not import anything."""
    program = home / ".local" / "bin" / "mnemesh"
    program.parent.mkdir(parents=True)
    program.write_text(f'#!/bin/sh\nexec {shell_command()} "$@"\n', encoding="utf-8")
    program.chmod(0o755)
    return program.parent


class Terminal:
    """A shell in a pseudo terminal; what is pasted is not echoed."""

    def __init__(self, home: Path) -> None:
        self._master, slave = pty.openpty()
        # In a narrow one, the host's name and a memory's age decide where a table wraps a text.
        fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 24, 160, 0, 0))
        kept = {name: value for name, value in os.environ.items() if name[:8] != "MNEMESH_"}
        own = {"HOME": str(home), "TERM": "xterm", "OMP_NUM_THREADS": "1", "COLUMNS": ""}
        path = f"{warm_command(home)}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        self._shell = subprocess.Popen(
            ["bash", "--norc", "--noprofile", "--noediting", "-i"],
            stdin=slave,
            stdout=slave,
            stderr=slave,
            cwd=home,
            env=kept | own | {"PATH": path, "NO_COLOR": "1"},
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


def test_the_examples_run_when_they_are_pasted_in_order(home: Path) -> None:
    paste_and_check(home, [block for page in PAGES for block in blocks(page)])


def test_the_readme_starts_a_mesh_reloads_a_ttl_and_invites_an_officer(home: Path) -> None:
    starts = (ROOT / "README.md").read_text("utf-8").partition("## Run a mesh")[2]
    examples = re.findall(r"^```bash\n(.*?)^```$", starts, re.M | re.S)
    assert len(examples) == 3
    # A person, unlike this test, is slower than the node's handling of a signal.
    slowed = [re.sub(r"(kill -HUP .*)", r"\1; sleep 2", each) for each in examples]
    paste_and_check(home, [Example(each) for each in slowed])


def paste_and_check(home: Path, examples: list[Example]) -> None:
    ports = {port: str(free_port()) for port in ("3850", "3950", "3951", "3952")}
    erasure_id = ""
    with closing(Terminal(home)) as terminal:
        for block, output in examples:
            text = block.replace("mnemesh init\n", "mnemesh init --port 3850\n")
            text = re.sub("|".join(ports), lambda found: ports[found[0]], text)
            text = text.replace("ERASURE_ID", erasure_id)
            shown = terminal.paste(re.sub(r" +# → .*", "", text))
            if printed := re.search(r"^erasure +(er_\w+)", shown, re.M):
                erasure_id = printed[1]
            report = f"{block}\n{shown}"
            statuses = re.findall(r"<(\d+)> failed$", shown, re.M)
            assert statuses == re.findall(r"# exits with (\d+)", block), report
            missing = [each for each in re.findall(r"# → (.*)", block) if each not in shown]
            assert missing == [], report
            assert is_excerpt(output, shown), f"{report}\nThe manual shows:\n{output}"


def test_an_excerpt_may_differ_only_in_numbers_paths_and_omissions() -> None:
    shown = "workspace  /tmp/a\nname  second\nstored  12 records\n"
    assert is_excerpt("workspace /home/you\n…\nstored 3 records\n", shown)
    assert not is_excerpt("stored 12 rows\n", shown)
    assert not is_excerpt("name second\nworkspace /tmp/a\n", shown)
