"""Alerts, dashboard, runbooks, unit file, container files and generated pages fit the product."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner

from node.cli.main import cli
from node.config.load import load_config
from node.version import VERSION
from ops.tooling import reference
from tests.support.documents import code_of, unknown_commands, unknown_keys, unknown_metrics

ROOT = Path(__file__).parents[3]
OPS = ROOT / "ops"
RULES = OPS / "prometheus" / "rules.yml"
UNIT = OPS / "systemd" / "mnemesh.service"
PAGES = sorted((OPS / "runbooks").glob("*.md"))
LIMIT_S = 300  # one of the programs compiles the kernels, on cores that other tests use too


def alerts() -> dict[str, Any]:
    """The alerts by name."""
    (group,) = yaml.safe_load(RULES.read_text("utf-8"))["groups"]
    return {rule["alert"]: rule for rule in group["rules"]}


def tool(name: str, *arguments: str, folder: Path = ROOT) -> subprocess.CompletedProcess[str]:
    """Run a program of the environment of the tests, else one on PATH."""
    own = Path(sys.executable).parent / name
    return subprocess.run(
        [own if own.exists() else name, *arguments],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )


def test_each_alert_fires_for_its_fault_and_for_no_short_one(optional_program) -> None:
    done = tool(optional_program("promtool"), "test", "rules", "ops/prometheus/rules_test.yml")
    assert done.returncode == 0, done.stdout + done.stderr
    cases = yaml.safe_load((OPS / "prometheus" / "rules_test.yml").read_text("utf-8"))["tests"]
    checks = [check for case in cases for check in case["alert_rule_test"]]
    assert {each["alertname"] for each in checks if each["exp_alerts"]} == set(alerts())
    assert {each["alertname"] for each in checks if not each["exp_alerts"]} == set(alerts())


def panel_queries() -> list[str]:
    dashboard = json.loads((OPS / "grafana" / "mnemesh.json").read_text("utf-8"))
    panels = dashboard["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    return [target["expr"] for panel in panels for target in panel["targets"]]


def test_alerts_and_dashboard_use_metrics_that_exist() -> None:
    assert unknown_metrics("\n".join([RULES.read_text("utf-8"), *panel_queries()])) == set()


def test_the_queries_of_the_dashboard_are_valid(tmp_path: Path, optional_program) -> None:
    rules = [{"record": f"panel:{n}", "expr": query} for n, query in enumerate(panel_queries())]
    written = tmp_path / "panels.yml"
    written.write_text(yaml.safe_dump({"groups": [{"name": "panels", "rules": rules}]}))
    done = tool(optional_program("promtool"), "check", "rules", str(written))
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


def test_the_units_run_commands_that_exist() -> None:
    for unit in (UNIT, UNIT.with_name("mnemesh-backup.service")):
        text = unit.read_text("utf-8")
        assert unknown_commands("\n".join(re.findall(r"^Exec.*", text, re.M))) == []
    assert re.findall(r"^Type=(.*)", UNIT.read_text("utf-8"), re.M) == ["notify"]


@pytest.mark.parametrize("name", [UNIT.name, "mnemesh-backup.timer"])
def test_a_unit_is_valid(name: str, tmp_path: Path, optional_program) -> None:
    for unit in UNIT.parent.glob("mnemesh*"):
        here = unit.read_text("utf-8").replace("/opt/mnemesh/bin/mnemesh", "/bin/true")
        (tmp_path / unit.name).write_text(here)
    done = tool(optional_program("systemd-analyze"), "verify", str(tmp_path / name))
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize("name", ["standby.conf", "reader.conf"])
def test_a_unit_of_a_cluster_reloads_its_own_process_without_a_token(name: str) -> None:
    reset, command = re.findall(r"^ExecReload=(.*)", (OPS / "ha" / name).read_text("utf-8"), re.M)
    assert reset == ""
    assert "kill -HUP ${MAINPID}" in command


def test_the_guide_gives_a_container_settings_with_which_it_starts(tmp_path: Path) -> None:
    guide = (ROOT / "docs/guides/operators/run.md").read_text("utf-8")
    assert CliRunner().invoke(cli, ["init", "--path", str(tmp_path)]).exit_code == 0
    for script in re.findall(r"^docker run .* sh -c '(.*)'$", guide, re.M):
        assert tool("sh", "-c", script, folder=tmp_path).returncode == 0
    assert load_config(tmp_path, {}).config.agent_port.reachable


def test_the_backup_unit_gets_the_variables_of_the_node() -> None:
    node, backup = (
        re.findall(r"^Environment.*", each.read_text("utf-8"), re.M)
        for each in (UNIT, UNIT.with_name("mnemesh-backup.service"))
    )
    assert node == backup
    assert any(line.startswith("EnvironmentFile=") for line in node)


def test_the_unit_may_read_the_state_of_the_clock_but_not_set_it() -> None:
    text = UNIT.read_text("utf-8")
    allowed = " ".join(re.findall(r"^SystemCallFilter=(.*)", text, re.M)).split()
    assert {"adjtimex", "clock_adjtime"} <= {*allowed}
    assert re.findall(r"^(ProtectClock|CapabilityBoundingSet)=(.*)", text, re.M) == [
        ("CapabilityBoundingSet", "")
    ]


@pytest.mark.slow
def test_the_image_passes_the_linter() -> None:
    done = tool("hadolint", "ops/Dockerfile")
    assert (done.returncode, done.stdout) == (0, "")


@pytest.mark.slow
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
            shutil.copy(source, tmp_path)
    built = tool("python", "-m", "hatchling", "build", "-t", "wheel", folder=tmp_path)
    assert built.returncode == 0, built.stderr
    (wheel,) = (tmp_path / "dist").iterdir()
    assert wheel.match(f"mnemesh-{VERSION}-cp3*-linux_*.whl")


def test_the_manual_has_the_images_arguments_and_extras_that_exist() -> None:
    defaults = dict(re.findall(r"^ARG (\w+)=(.+)", (OPS / "Dockerfile").read_text("utf-8"), re.M))
    page = (ROOT / "docs/reference/platforms.md").read_text("utf-8")
    assert dict(re.findall(r"^\| `([A-Z_]+)` \| `(\w+)` \|", page, re.M)) == defaults
    (row,) = re.findall(r"^\| `EXTRAS` (.*)", page, re.M)
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    assert set(re.findall(r"`(\w+)`", row)) <= project["optional-dependencies"].keys()
    assert "onnx" in defaults["EXTRAS"].split(",")


@pytest.mark.slow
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


@pytest.mark.slow
def test_generated_pages_are_those_of_the_code() -> None:
    """`ops/dev reference` writes them."""
    stale = [page.name for page, text in reference.pages().items() if page.read_text() != text]
    assert stale == []


def test_the_version_is_that_of_the_project() -> None:
    done = tool("mnemesh", "--version")
    declared = re.search(r'^version = "(.*)"', (ROOT / "pyproject.toml").read_text(), re.M)
    assert declared is not None
    assert done.stdout == f"mnemesh, version {declared[1]}\n"
