"""Alerts, dashboard, runbooks, unit file, container files and generated pages fit the product."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import yaml

from node.version import VERSION
from ops import reference
from tests.support.documents import code_of, unknown_commands, unknown_keys, unknown_metrics

ROOT = Path(__file__).parents[3]
OPS = ROOT / "ops"
RULES = OPS / "prometheus" / "rules.yml"
UNIT = OPS / "systemd" / "mnemesh.service"
PAGES = sorted((OPS / "runbooks").glob("*.md"))
LIMIT_S = 90


def alerts() -> dict[str, Any]:
    """The alerts by name."""
    (group,) = yaml.safe_load(RULES.read_text("utf-8"))["groups"]
    return {rule["alert"]: rule for rule in group["rules"]}


def tool(name: str, *arguments: str, folder: Path = ROOT) -> subprocess.CompletedProcess[str]:
    """Run a program of the environment of the tests, else one on PATH."""
    own = Path(sys.executable).with_name(name)
    return subprocess.run(
        [own if own.exists() else name, *arguments],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )


def promtool(*arguments: str) -> subprocess.CompletedProcess[str]:
    return tool("python", str(OPS / "dev"), "promtool", *arguments)


def test_each_alert_fires_for_its_fault_and_for_no_short_one() -> None:
    done = promtool("test", "rules", "ops/prometheus/rules_test.yml")
    assert done.returncode == 0, done.stdout + done.stderr
    cases = yaml.safe_load((OPS / "prometheus" / "rules_test.yml").read_text("utf-8"))["tests"]
    checks = [check for case in cases for check in case["alert_rule_test"]]
    assert {each["alertname"] for each in checks if each["exp_alerts"]} == set(alerts())
    assert {each["alertname"] for each in checks if not each["exp_alerts"]} == set(alerts())


def test_alerts_and_dashboard_use_metrics_that_exist(tmp_path: Path) -> None:
    dashboard = json.loads((OPS / "grafana" / "mnemesh.json").read_text("utf-8"))
    panels = dashboard["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    queries = [target["expr"] for panel in panels for target in panel["targets"]]
    assert unknown_metrics("\n".join([RULES.read_text("utf-8"), *queries])) == set()
    rules = [{"record": f"panel:{n}", "expr": query} for n, query in enumerate(queries)]
    written = tmp_path / "panels.yml"
    written.write_text(yaml.safe_dump({"groups": [{"name": "panels", "rules": rules}]}))
    done = promtool("check", "rules", str(written))
    assert done.returncode == 0, done.stdout + done.stderr


def test_each_alert_has_a_runbook_and_each_runbook_an_alert() -> None:
    linked = {rule["annotations"]["runbook"] for rule in alerts().values()}
    written = {str(page.relative_to(ROOT)) for page in PAGES if page.stem.startswith("Mnemesh")}
    assert linked == written == {f"ops/runbooks/{name}.md" for name in alerts()}


def test_commands_that_do_not_exist_are_found() -> None:
    page = (
        "Run `mnemesh heal` or\n\n    mnemesh status --colour | grep mnemesh\n\nand `gossip.glue`."
    )
    assert len(unknown_commands(code_of(page))) == 2
    assert unknown_keys(page) == {"gossip.glue"}


def test_the_unit_is_valid_and_runs_commands_that_exist(tmp_path: Path) -> None:
    text = UNIT.read_text("utf-8")
    assert unknown_commands("\n".join(re.findall(r"^Exec.*", text, re.M))) == []
    assert re.findall(r"^Type=(.*)", text, re.M) == ["notify"]
    if shutil.which("systemd-analyze"):
        here = text.replace("/opt/mnemesh/bin/mnemesh", "/bin/true")
        (tmp_path / UNIT.name).write_text(here)
        done = tool("systemd-analyze", "verify", str(tmp_path / UNIT.name))
        assert (done.returncode, done.stderr) == (0, "")


def test_the_backup_timer_is_valid_and_runs_a_command_that_exists(tmp_path: Path) -> None:
    timer, service = (UNIT.with_name(f"mnemesh-backup.{kind}") for kind in ("timer", "service"))
    text = service.read_text("utf-8")
    assert unknown_commands("\n".join(re.findall(r"^Exec.*", text, re.M))) == []
    if shutil.which("systemd-analyze"):
        (tmp_path / service.name).write_text(text.replace("/opt/mnemesh/bin/mnemesh", "/bin/true"))
        done = tool("systemd-analyze", "verify", str(shutil.copy(timer, tmp_path)))
        assert (done.returncode, done.stderr) == (0, "")


def test_the_image_passes_the_linter() -> None:
    done = tool("hadolint", "ops/Dockerfile")
    assert (done.returncode, done.stdout) == (0, "")


def test_the_image_is_built_from_files_that_suffice(tmp_path: Path) -> None:
    text = (OPS / "Dockerfile").read_text("utf-8")
    admitted = re.findall(r"^!(.*)$", (OPS / "Dockerfile.dockerignore").read_text("utf-8"), re.M)
    copied = [
        name for line in re.findall(r"^COPY ([^-].*)$", text, re.M) for name in line.split()[:-1]
    ]
    assert sorted(copied) == sorted(admitted)
    for name in copied:
        source = ROOT / name
        if source.is_dir():
            shutil.copytree(source, tmp_path / name)
        else:
            shutil.copy(source, tmp_path / name)
    built = tool("python", "-m", "hatchling", "build", "-t", "wheel", folder=tmp_path)
    assert built.returncode == 0, built.stderr
    assert [file.name for file in (tmp_path / "dist").iterdir()] == [
        f"mnemesh-{VERSION}-py3-none-any.whl"
    ]


def test_the_compose_file_is_valid_and_names_what_exists() -> None:
    file = OPS / "compose.yaml"
    done = tool("check-jsonschema", "--builtin-schema", "vendor.compose-spec", str(file))
    assert done.returncode == 0, done.stdout
    text = file.read_text("utf-8")
    assert unknown_commands(text) == []
    content = yaml.safe_load(text)
    build = content["services"]["node1"]["build"]
    assert (OPS / build["context"] / build["dockerfile"]).resolve() == OPS / "Dockerfile"
    volumes = [volume for each in content["services"].values() for volume in each["volumes"]]
    assert volumes == [f"{name}:/data" for name in content["volumes"]]


def test_generated_pages_are_those_of_the_code() -> None:
    """`ops/dev reference` writes them."""
    stale = [page.name for page, text in reference.pages().items() if page.read_text() != text]
    assert stale == []


def test_the_version_is_that_of_the_project() -> None:
    done = tool("mnemesh", "--version")
    declared = re.search(r'^version = "(.*)"', (ROOT / "pyproject.toml").read_text(), re.M)
    assert declared is not None
    assert done.stdout == f"mnemesh, version {declared[1]}\n"
