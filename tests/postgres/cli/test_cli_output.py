"""Every command at 80 columns: what the next command needs is printed as a whole.

A new command fails `test_every_command_is_judged` until it has a line in PRINTS, or in ELSEWHERE
if it cannot run against a node that serves.
"""

from __future__ import annotations

import shlex
import ssl
from dataclasses import dataclass
from pathlib import Path

import click
import pytest
import trio
from click.testing import CliRunner, Result

from node.cli.knowledge.changes import CHANGE_COMMANDS
from node.cli.main import cli
from ops.tooling.reference import commands
from tests.support.commands import done
from tests.support.memory import other_identity
from tests.support.services import Edge, edge, served, write_config

__all__ = ["edge", "served"]

pytestmark = pytest.mark.postgres

AGENT, OTHER = f"agent-{'long-' * 12}name", f"other-{'long-' * 12}name"
PROJECT = f"project-{'long-' * 10}name"
PLACE = "host-with-a-long-name.example.org:3851"


@dataclass(frozen=True)
class Prints:
    """The arguments of a command, and what its output must name; words in braces are filled in."""

    arguments: str = ""
    whole: str = ""
    code: int = 0


PRINTS = {
    "init": Prints("--path {folder}/{other}", "{folder}/{other}/agent.yaml"),
    "remember": Prints("'to {other}' --agent {agent}", "remembered"),
    "get": Prints("{memory} --agent {agent}", "{memory} {agent} {project}"),
    "list": Prints("--agent {agent}", "{memory} {agent}"),
    "recall": Prints("'green tea' --agent {agent} --explain", "{memory} {agent} hot"),
    "overview": Prints("--agent {agent}", "{agent}"),
    "find": Prints("'green tea' --agent {agent}", "{memory})"),
    "diff": Prints("{other} --since 7d --agent {agent}", "thread;", code=1),
    "versions": Prints("{memory} --agent {agent}", "{memory})"),
    "news": Prints("--agent {agent}", "{memory})"),
    "subject search": Prints("'green tea'", "{memory} {agent} {project}"),
    "subject report": Prints("'green tea'", "{agent}"),
    "modify": Prints("{memory} --agent {agent} --add-tag hot", "{memory}"),
    "history": Prints("{memory} --agent {agent} --limit 1", "created --cursor"),
    "delete": Prints("--like 'green tea' --agent {agent}", "{memory} {agent}"),
    "forget": Prints("--like 'green tea' --agent {agent}", "{memory} {agent}"),
    "recover": Prints("{deleted} --agent {agent}", "{deleted}"),
    "export": Prints("--agent {agent}", '"{memory}"'),
    "import": Prints("{folder}/notes.txt --agent {agent}", "stored"),
    "session start": Prints("{other} --agent {agent}", "{other}"),
    "context": Prints("'green tea' --agent {agent}", "green </mnemesh-context>"),
    "profile": Prints("--agent {agent}"),
    "session end": Prints("{other} --agent {agent}", "{other}"),
    "session list": Prints("--agent {agent}", "{other}"),
    "user find": Prints("{other}"),
    "user list": Prints("--agent {agent}"),
    "session show": Prints("{other} --agent {agent}", "{other}"),
    "user report": Prints("{other} --agent {agent}", "{other}"),
    "ontology claim set": Prints("{other} run db 17 --agent {agent}", "set_claim_value applied"),
    "ontology claim versions": Prints("{other} run db --agent {agent}", "17 active"),
    "ontology claim explain": Prints("{other} run db --agent {agent}", "active"),
    "ontology proposals list": Prints("--agent {agent}", "applied set_claim_value"),
    "ontology contradictions": Prints("--agent {agent}"),
    "ontology assertion list": Prints("--agent {agent}"),
    "ontology extract": Prints("{memory} --agent {agent}", "possible"),
    "ontology consolidate": Prints("--agent {agent}"),
    "knowledge entities": Prints("--agent {agent}", "{other}"),
    "knowledge entity": Prints("{other} --agent {agent}", "{other}"),
    "knowledge tree": Prints("{other} --agent {agent}", "{other} run db"),
    "knowledge aspects": Prints("{other} --agent {agent}", "run"),
    "knowledge groups": Prints("{other} run --agent {agent}", "general"),
    "knowledge claims": Prints("{other} run general --agent {agent}", "db 17"),
    "knowledge attributes": Prints("{other} run general db --agent {agent}", "17 active"),
    "knowledge hygiene": Prints("--agent {agent}"),
    "knowledge communities": Prints("--agent {agent}"),
    "pipeline status": Prints("", "compares pending"),
    "pipeline list": Prints("--agent {agent}"),
    "pipeline retry": Prints("", "retried 0"),
    "telemetry usage": Prints("", "/api/memory/recall p95"),
    "telemetry errors": Prints(),
    "telemetry recalls": Prints("--agent {agent}"),
    "agent list": Prints("", "{agent} {agent_id} {project}"),
    "agent info": Prints("{agent}", "{agent} {agent_id} {project}"),
    "agent report": Prints("{agent}", "{agent} {agent_id} {project}"),
    "agent add": Prints("{other} --project {project}", "{other} {project}"),
    "project create": Prints("{project}2", "{project}2"),
    "project admit": Prints("{project} {folder}/peer.pem", '"project_key"'),
    "project address": Prints("{project} {peer} {place}", "{peer} {place}"),
    "project holder add": Prints("{project} {node}", "holders"),
    "project rotate-key": Prints("{project} --yes", "holders"),
    "project share": Prints("{project} --agent {agent}", "{agent} {project}"),
    "node rotate-key": Prints("--yes", "rotated"),
    "explain": Prints("{memory}"),
    "ticket list": Prints("", "none"),
    "project list": Prints("", "{project} {project_id} {peer}"),
    "members": Prints("", "{peer} {place} suspect {project}"),
    "node show": Prints("", "{node}"),
    "node certificate": Prints("--path {workspace}", "-----END"),
    "status": Prints("", "{node} {agent} {project}"),
    "ui": Prints("", "/ui/#key="),
    "doctor": Prints("--path {workspace}", "{workspace}"),
    "token create": Prints("--role agent --agent {agent} --label {other}", "valid"),
    "token list": Prints("", "{token} {agent} {other}"),
    "token revoke": Prints("{token}", "{token}"),
    "reload": Prints("", "unchanged"),
    "retention show": Prints("", "erasure.backup_window"),
    "retention recover": Prints("", "recovered"),
    "retention run": Prints("", "deferred"),
    "audit graph": Prints("--repair", "residents"),
    "request add": Prints("{other} --basis gdpr-15 --identity-checked", "{other} gdpr-15"),
    "request list": Prints("", "{other} gdpr-15"),
    "request show": Prints("1", "{other}"),
    "request identity": Prints("1", "{other}"),
    "request searched": Prints("1", "{other}"),
    "request letter": Prints("1", "{other} [name]"),
    "request answer": Prints("1 granted", "{other} granted"),
    "restriction list": Prints("", "none"),
    "hold agent": Prints("{agent} --ground law --by {other}", "{agent} {other}"),
    "hold list": Prints("", "{agent} {other}"),
    "hold release": Prints("1", "{agent} released"),
    "erase project": Prints("{project} --dry-run", "nothing"),
    "erase agent": Prints("{other} --yes", "er_ certified", 2),
    "erasure list": Prints("", "{erasure} finished rewrite {due}"),
    "erasure status": Prints("{erasure}", "{erasure} certified {due}", 2),
    "erasure certificate": Prints("{erasure} -o {folder}/a", "{folder}/a/certificate.json"),
    "certificate": Prints("{erasure} -o {folder}/b --with trust", "{folder}/b/trust.json"),
    "verify": Prints("{folder}/b/certificate.json --trust {folder}/b/trust.json", "{erasure}", 2),
    "erasure verify": Prints("{folder}/b/certificate.json --trust {folder}/b/trust.json", "", 2),
    "erase physical": Prints("{erasure} --yes", "{erasure} backup", 2),
    "ledger head": Prints("", "log_id size"),
    "ledger export": Prints("-o {folder}/ledger.jsonl", "{folder}/ledger.jsonl entries"),
    "ledger consistency": Prints("1", '"path":["'),
    "ledger check": Prints("", "intact"),
    "ledger settle": Prints("0" * 64, "no fork", 6),
    "erasure reopen": Prints("agent {erased_id}", "{erased_id}"),
    "project revoke": Prints("{project} {peer}", "{peer}"),
    "project wiped": Prints("{project} {peer}", "{peer}"),
    "agent remove": Prints("{agent}", "{agent} {agent_id}"),
}
ELSEWHERE = {
    "erasure opening": "needs the id of an erased memory, prints its file: test_openings.py",
    "ledger witness": "needs keys of a witness: test_cli_node.py",
    "agent adopt": "prints what `agent info` prints: test_cli_node.py",
    "agent move": "needs another member, prints a sentence: test_cli_node.py",
    "agent purge": "prints what `agent remove` prints",
    "agent retire": "prints a name, an id and a count: test_cli_node.py",
    **dict.fromkeys(("erase selection", "erase user"), "print what `erase agent` prints"),
    **dict.fromkeys(("session append", "session forget", "user restrict"), "print a number"),
    **dict.fromkeys(("hooks install", "hooks uninstall"), "change a file of the user's"),
    **dict.fromkeys(("hooks off", "hooks on"), "change a folder of the user's"),
    "user export": "prints what `export` prints",
    "subject copy": "writes a ZIP file: test_officer_reach.py",
    **dict.fromkeys(
        ("hold project", "hold selection", "hold memory", "hold user"),
        "prints what `hold agent` does",
    ),
    **dict.fromkeys(
        ("restriction place", "restriction lift", "restriction end"),
        "print a number: test_restriction.py",
    ),
    "restriction placed": "needs a restriction: test_restriction.py",
    "request extend": "prints what `request show` does: test_subject_requests.py",
    "backup": "needs a server of its own, prints facts: test_backup.py",
    "restore": "needs a stopped node, prints facts: test_backup.py",
    "restore-check": "needs a restored node: test_operated_mesh.py",
    "down": "stops a program: test_cli_up.py",
    "mcp": "is a program: test_mcp.py",
    "migrate": "needs a stopped node, prints a name on each line",
    "map": "waits for a worker: test_memory_map.py",
    "pipeline keep": "needs a decision, prints a sentence",
    "pipeline replace": "needs a decision, prints a sentence",
    "secrets get": "prints a secret: test_secret_store.py",
    "secrets list": "test_secret_store.py",
    "secrets remove": "test_secret_store.py",
    "secrets set": "test_secret_store.py",
    **dict.fromkeys(
        ("invite", "join", "ticket revoke"), "need a listener: tests/network/test_joining.py"
    ),
    "project holder remove": "prints what `project rotate-key` prints",
    "project join": "prints a name on a line",
    "reembed": "needs a stopped node, prints sentences",
    **dict.fromkeys(("model use", "model cancel"), "need a program: test_switching_models.py"),
    "model get": "downloads from a hub: test_model_files.py",
    "up": "is a program: test_cli_up.py",
    "watch": "prints memories as lines: test_cli_node.py",
    "ontology claim undo": "prints what `ontology claim set` prints",
    "ontology stream apply": "prints a sentence: test_http_knowledge.py",
    "ontology proposals show": "prints facts: test_http_knowledge.py",
    "ontology proposals apply": "prints what `ontology claim set` prints",
    "ontology proposals reject": "prints what `ontology claim set` prints",
} | {
    f"ontology {group} {row.name}": "prints what `ontology claim set` prints"
    for group, (_, rows) in CHANGE_COMMANDS.items()
    for row in rows
    if row.operation != "set_claim_value"
}


def test_every_command_is_judged() -> None:
    leaves = {name for name, one in commands(cli).items() if not isinstance(one, click.Group)}
    assert leaves == {*PRINTS, *ELSEWHERE}


@pytest.mark.slow
async def test_no_command_cuts_what_the_next_one_needs(served: Edge, tmp_path: Path) -> None:
    known = await filled(served, tmp_path)
    faults: list[str] = []
    for command, prints in PRINTS.items():
        arguments = shlex.split(prints.arguments.format_map(known))
        result = await narrow(served, *command.split(), *arguments)
        wanted = prints.whole.format_map(known).split()
        missing = [one for one in wanted if one not in result.output]
        if missing or result.exit_code != prints.code:
            faults.append(f"{command}: {result.exit_code}, lacks {missing}:\n{result.output}")
        if command == "erase agent":
            (row,) = (await done(served, "erasure", "list"))["erasures"]
            known |= {"erasure": row["erasure_id"], "due": row["due_by"][:10]}
    assert not faults, "\n".join(faults)


async def narrow(edge: Edge, *args: str) -> Result:
    """One command through a pipe with 80 columns whose encoding lacks most characters."""

    def invoke() -> Result:
        runner = CliRunner(env=edge.environment | {"COLUMNS": "80"}, charset="latin-1")
        return runner.invoke(cli, list(args))

    return await trio.to_thread.run_sync(invoke)


async def filled(edge: Edge, folder: Path) -> dict[str, str]:
    """A node with long names and ids, and what they are."""
    peer = other_identity(folder / "peer").node()
    (folder / "peer.pem").write_text(ssl.DER_cert_to_PEM_cert(peer.certificate_der))
    (folder / "notes.txt").write_text("a note\n")
    write_config(edge.services.workspace.root, network={"port": 0})
    project = await done(edge, "project", "create", PROJECT)
    agent = await done(edge, "agent", "add", AGENT, "--project", PROJECT)
    erased = await done(edge, "agent", "add", OTHER)
    stored = [
        await done(edge, "remember", text, "--agent", AGENT)
        for text in (f"green tea 漢字 {'x' * 90}", "to delete")
    ]
    await done(edge, "delete", stored[1]["id"], "--agent", AGENT)
    token = await done(edge, "token", "create", "--role", "readonly", "--all")
    return {
        "agent": AGENT,
        "agent_id": agent["id"],
        "other": OTHER,
        "erased_id": erased["id"],
        "project": PROJECT,
        "project_id": project["id"],
        "place": PLACE,
        "peer": peer.node_id.hex(),
        "node": edge.services.local.node_id.hex(),
        "memory": stored[0]["id"],
        "deleted": stored[1]["id"],
        "token": token["id"],
        "folder": str(folder),
        "workspace": str(edge.services.workspace.root),
    }
