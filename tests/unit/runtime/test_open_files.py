"""How many files and connections a node may have open."""

from __future__ import annotations

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

PROGRAM = """
import resource
resource.setrlimit(resource.RLIMIT_NOFILE, ({soft}, {hard}))
from node.http.connections import most_connections
from node.serving.start import allow_many_files
allow_many_files()
print(resource.getrlimit(resource.RLIMIT_NOFILE)[0], most_connections())
"""


@pytest.mark.parametrize(
    ("soft", "hard", "files", "connections"),
    [(256, 10_000, 8_192, 2_048), (256, 1_024, 1_024, 512)],
)
def test_connections_fit_the_files_that_the_system_allows(
    soft: int, hard: int, files: int, connections: int
) -> None:
    program = PROGRAM.format(soft=soft, hard=hard)
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout.split() == [str(files), str(connections)], done.stderr
