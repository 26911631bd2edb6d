"""Which tests each command line runs, and what a missing program does to them."""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import jitter, tiers

pytestmark = pytest.mark.slow

FILES = {
    "pytest.ini": "[pytest]\ntestpaths = tests\nmarkers =\n slow\n long\n e2e\n postgres",
    ".ci/long-tests": "# Only slow tests can match.\n\ntests/e2e/*\ntests/postgres/*\n",
    "tests/conftest.py": "pytest_plugins = ['tests.support.tiers']",
    "tests/e2e/test_nodes.py": "def test_node(): pass",
    "tests/unit/test_tool.py": """import pytest, sys
pytestmark = pytest.mark.slow
assert sys.argv[2:], "the default tier must not import this module"
""",
    "tests/postgres/test_rows.py": "def test_rows(): pass",
    "tests/unit/test_parts.py": """import pytest
def test_quick(): pass
@pytest.mark.slow
def test_search(): assert False
def test_alerts(optional_program): optional_program("promtool")
""",
}


@pytest.fixture
def outcomes(tmp_path: Path):
    """Runs pytest in a small project with no program on PATH; returns outcomes by test name."""
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (tmp_path / "tests/support").mkdir()
    shutil.copy(tiers.__file__, tmp_path / "tests/support")

    def run(line: str) -> dict[str, str]:
        environment = {"PATH": str(tmp_path), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        command = [sys.executable, "-m", "pytest", "-v", *shlex.split(line)]
        done = subprocess.run(
            command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=90
        )
        return dict(re.findall(r"^tests/\S+::test_(\w+) ([A-Z]+)", done.stdout, re.M))

    return run


def test_the_three_steps_of_ci_run_each_test_once(outcomes) -> None:
    assert outcomes("").keys() == {"quick", "rows"}
    assert outcomes("--all -m 'slow and not long'").keys() == {"search", "alerts"}
    assert outcomes("--all -m long").keys() == {"node"}
    assert outcomes("--lf") == {"search": "FAILED"}


def test_each_pattern_of_the_long_tests_names_a_file() -> None:
    for pattern in tiers.long_patterns():
        files = pattern.partition("::")[0]
        assert any(tiers.TESTS.parent.glob(files)), pattern


def test_a_named_folder_runs_whole_and_a_folder_implies_its_marker(outcomes) -> None:
    assert outcomes("tests/unit").keys() == {"quick", "search", "alerts"}
    assert outcomes("--all -m postgres").keys() == {"rows"}


def test_a_missing_program_skips_its_test_unless_programs_are_required(
    outcomes, tmp_path: Path
) -> None:
    assert outcomes("--all -k alerts") == {"alerts": "SKIPPED"}
    assert outcomes("--all -k alerts --require-programs") == {"alerts": "FAILED"}
    (tmp_path / "promtool").touch(0o755)
    assert outcomes("--all -k alerts --require-programs") == {"alerts": "PASSED"}


def test_jitter_follows_from_the_seed_the_test_and_the_node(monkeypatch) -> None:
    def pauses(seed: str, workspace: str) -> list[float]:
        jitter.sequence.cache_clear()
        monkeypatch.setenv("TEST_JITTER_SEED", seed)
        monkeypatch.setenv("MNEMESH_WORKSPACE", workspace)
        return [jitter.next_pause("read", 1.0) for _ in range(50)]

    assert pauses("1", "/run-1/a") == pauses("1", "/run-2/a")
    assert pauses("1", "/run-1/b") != pauses("1", "/run-1/a") != pauses("2", "/run-1/a")
