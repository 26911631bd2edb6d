"""`python hatch_build.py`: the kernels of a checkout are compiled when they have changed."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
SOURCES = {
    "start.h": "#ifndef START\n#define START 20\n#endif\n",
    "inner.pxd": 'cdef extern from "start.h":\n    int START\ncdef int twice(int value)\n',
    "inner.py": "def twice(value):\n    return 2 * value\n",
    "outer.py": "from cython.cimports.storage.kernels.inner import START, twice\n"
    "ANSWER = twice(START)\n",
}


@pytest.fixture
def kernels(tmp_path: Path) -> Path:
    """The kernels of a checkout; one calls the other and includes a header."""
    folder = tmp_path / "storage" / "kernels"
    folder.mkdir(parents=True)
    (folder.parent / "__init__.py").touch()
    for name in ("hatch_build.py", "storage/kernels/__init__.py"):
        shutil.copy(ROOT / name, tmp_path / name)
    for name, text in SOURCES.items():
        (folder / name).write_text(text)
    return folder


def python(kernels: Path, *arguments: str, **environment: str) -> str:
    done = subprocess.run(
        [sys.executable, *arguments],
        cwd=kernels.parents[1],
        env={**os.environ, **environment},
        capture_output=True,
        text=True,
        timeout=120,
    )
    return (done.stdout + done.stderr).strip()


def build(kernels: Path, **environment: str) -> str:
    return python(kernels, "hatch_build.py", **environment)


def answer(kernels: Path) -> str:
    return python(kernels, "-c", "from storage.kernels.outer import ANSWER; print(ANSWER)")


def test_only_what_has_changed_is_compiled_again(kernels: Path) -> None:
    assert (build(kernels), answer(kernels)) == ("compiling the kernels: inner, outer", "40")
    assert build(kernels) == ""
    (kernels / "inner.py").write_text("def twice(value):\n    return 3 * value\n")
    assert (build(kernels), answer(kernels)) == ("compiling the kernels: inner", "60")
    (kernels / "outer.py").unlink()
    assert (build(kernels), list(kernels.glob("outer*"))) == ("", [])


def test_headers_and_flags_count_as_sources(kernels: Path) -> None:
    build(kernels, CXXFLAGS="-DSTART=1")
    assert answer(kernels) == "2"
    build(kernels)
    assert answer(kernels) == "40"
    (kernels / "start.h").write_text("#define START 4\n")
    build(kernels)
    assert answer(kernels) == "8"


def test_a_kernel_that_does_not_compile_cannot_be_imported(kernels: Path) -> None:
    (kernels / "outer.py").write_text("ANSWER = unknown\n")
    assert "storage/kernels/outer.py could not be compiled" in build(kernels)
    assert "is not compiled for this Python" in answer(kernels)


def test_a_missing_compiler_is_named(kernels: Path) -> None:
    assert build(kernels, CXX="", PATH="").endswith("the package g++, or name a compiler in CXX")
