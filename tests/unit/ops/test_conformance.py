"""What `ops/dev conformance` says before it can run."""

from __future__ import annotations

from pathlib import Path

import pytest

from ops.conformance.__main__ import main

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("version", "said"), [("v20.20.2", "found v20.20.2"), (None, "needs node and npm")]
)
def test_an_old_or_missing_node_js_is_named(
    version: str | None,
    said: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    for name in ("node", "npm") if version else ():
        program = tmp_path / name
        program.write_text(f"#!/bin/sh\necho {version}\n")
        program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert main(["mcp"]) == 2
    assert said in capsys.readouterr().err
