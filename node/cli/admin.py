"""`mnemesh token`, `reload` and `audit`: administration of a node."""

from __future__ import annotations

import json
import os
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal

import click

from node.cli.calls import Answer, argument, calls, calls_long
from node.cli.command_group import (
    ERROR,
    CommandGroup,
    Failure,
    find_workspace,
    json_option,
    node_options,
    read_config,
)
from node.cli.command_help import Command
from node.cli.node_api import Api, Node, open_node, read_json, with_node
from node.cli.output_file import output_options, write_document
from node.cli.terminal import print_json, print_pairs, safe, table
from node.cli.times import up_to_a_year
from node.cli.user_options import read_user_id

OFFLINE_TTL_S: Final = 86_400


@click.group(cls=CommandGroup)
def token() -> None:
    """Manage bearer tokens, which clients need when auth.mode is team or hybrid.

    \b
    Example:
      mnemesh token create --role agent --agent bob
    """


@token.command(
    "create", common=("--role", "--agent", "--user-id", "--project", "--all", "--ttl", "--label")
)
@click.option(
    "--role",
    required=True,
    type=click.Choice(["admin", "operator", "agent", "readonly", "officer"]),
    help="admin: everything; operator: everything except administration and erasures; agent: its "
    "own memories; readonly: recall; officer: erasures and their certificates.",
)
@click.option("--all", "everything", is_flag=True, help="Valid for the whole node.")
@click.option("--agent", "agent_name", metavar="NAME", help="Valid for this agent only.")
@click.option("--project", "project_name", metavar="NAME", help="Valid for this project only.")
@click.option(
    "--user-id",
    callback=read_user_id,
    metavar="ID",
    help="Valid for this end user only; for the roles agent and readonly.",
)
@click.option("--all-users", is_flag=True, help="May also list and search across end users.")
@click.option(
    "--label",
    metavar="TEXT",
    help="A note on the token's purpose, shown by `mnemesh token list`.",
)
@click.option(
    "--ttl",
    callback=up_to_a_year,
    metavar="TIME",
    help="Lifetime, such as 30m, 12h or 7d (at most 365d). Default: auth.default_token_ttl.",
)
@click.option(
    "--offline",
    is_flag=True,
    help="Sign with the workspace's secret; no running node or token is needed. Requires --role "
    "admin --all. The token lasts at most a day, is not listed and cannot be revoked.",
)
@json_option
@output_options
@node_options
def token_create(
    role: Literal["admin", "operator", "agent", "readonly", "officer"],
    everything: bool,
    agent_name: str | None,
    project_name: str | None,
    user_id: str | None,
    all_users: bool,
    label: str | None,
    ttl: int | None,
    offline: bool,
    as_json: bool,
    output: Path | None,
    force: bool,
    path: str | None,
    url: str | None,
    token: str | None,
) -> None:
    """Issue a bearer token for the whole node, one project or one agent.

    Requires an admin token, or --offline when run by the workspace's owner. Admin tokens always
    cover the whole node.

    \b
    Examples:
      mnemesh token create --role admin --all --offline
      mnemesh token create --role agent --agent bob --ttl 12h --label "bob's laptop"
      mnemesh token create --role agent --agent bob --user-id ada
    """
    bounds = {"agent": agent_name, "project": project_name}
    scope = {name: value for name, value in bounds.items() if value is not None}
    if len(scope) + everything != 1:
        raise Failure("specify the token's scope: --all, --agent NAME or --project NAME")
    if offline:
        if user_id is not None:
            raise Failure("--offline and --user-id cannot be combined")
        if role != "admin" or not everything:
            raise Failure("--offline requires --role admin --all")
        answer = _sign_offline(path, ttl)
    else:
        answer = open_node(path, url, token).call(
            Api.issue_token,
            role=role,
            scope="all" if everything else scope,
            ttl_seconds=ttl,
            label=label,
            user_id=user_id,
            all_users=all_users or None,
        )
    if as_json and output is None:
        print_json(answer)
    else:
        document = json.dumps(answer) if as_json else str(answer["token"])
        write_document(document, output, force=force)
        click.echo(safe(f"{answer['id']}, valid until {answer['expiresAt']}"), err=True)


def _sign_offline(path: str | None, ttl_s: int | None) -> dict[str, str | None]:
    import trio

    from node.access.authority import Authority
    from node.access.cluster_keys import cluster_key, read_shared
    from node.access.tokens import ALL, TokenSecret
    from storage.identity.keyring import KeyStore
    from storage.model import iso_time

    if ttl_s is not None and ttl_s > OFFLINE_TTL_S:
        raise Failure("--ttl must be at most 24h with --offline")
    workspace = find_workspace(path)
    config = read_config(workspace)
    workspace.prepare()
    shared = None
    if KeyStore(workspace.keys).is_moved or (config.database.dsn and cluster_key(os.environ)):
        shared = trio.run(read_shared, workspace, os.environ)
    secret = TokenSecret(workspace.auth_secret, shared if shared and shared.names() else None)
    wall = partial(datetime.now, UTC)
    authority = Authority(secret, lambda: config.auth, wall)
    claims, text = authority.issue("admin", ALL, ttl_s or OFFLINE_TTL_S)
    expires = datetime.fromtimestamp(claims.exp, UTC)
    return {"token": text, "id": claims.id, "expiresAt": iso_time(expires)}


@token.command("list")
@calls(Api.list_tokens)
def token_list(answer: Answer) -> None:
    """List the tokens this node has issued, newest first, including expired and revoked ones.

    \b
    Example:
      mnemesh token list
    """
    table(
        ("id", "role", "scope", "expires", "revoked", "label"),
        [
            (
                one["id"],
                one["role"],
                _scope_text(one["scope"])
                + (f", user {one['user_id']}" if "user_id" in one else ""),
                one["expires"],
                one["revoked"],
                one["label"],
            )
            for one in answer["tokens"]
        ],
    )


@token.command("revoke")
@calls_long(Api.revoke_token, id=argument("token_id", metavar="ID"))
def token_revoke(answer: Answer) -> None:
    """Revoke a token by its id. Connections that use it are closed within 5 seconds.

    To revoke all tokens at once, delete `.daemon/auth-secret` in the workspace. With a cluster
    key, write 32 random bytes to that file on the active node instead.

    \b
    Example:
      mnemesh token revoke tok_5f1c0a9be2d34876
    """
    click.echo(f"revoked  {answer['revoked']}")


def _scope_text(scope: str | dict[str, str | None]) -> str:
    if isinstance(scope, str):
        return scope
    ((kind, name),) = scope.items()
    return f"{kind} {name or '(erased)'}"


@click.command(cls=Command)
@click.option("--dry-run", is_flag=True, help="Only show what would change and be deleted.")
@json_option
@with_node
def reload(node: Node, dry_run: bool, as_json: bool) -> None:
    """Apply changes in agent.yaml to the running node.

    Prints the old and new value of each setting that changed or needs a restart. A shortened TTL
    or a new retention rule deletes data after a minute, and the command says how much. If the file
    is empty or has an error, nothing is applied and the command exits with status 1.

    \b
    Examples:
      mnemesh reload --dry-run
      mnemesh reload
    """
    response = node.send(Api.reload, dry_run=dry_run or None)
    answer = read_json(response)
    if "status" not in answer:
        raise Failure(str(answer.get("error", f"HTTP {response.status_code}")))
    if as_json:
        print_json(answer)
    else:
        _print_reload(answer, dry_run=dry_run)
    if answer["status"] == "rejected":
        click.get_current_context().exit(ERROR)


def _print_reload(answer: Answer, *, dry_run: bool) -> None:
    click.echo(safe(answer["status"]))
    values = {
        one["key"]: f" from {one['old']} to {one['new']}" for one in answer.get("settings", ())
    }
    for kind in ("changed", "restart", "warnings", "problems"):
        for one in answer[kind]:
            click.echo(safe(f"  {kind}: {one}{values.get(one, '')}"), err=kind == "problems")
    for due in answer.get("due", ()):
        at = datetime.fromisoformat(due["at"])
        when = "" if dry_run else f", to be deleted at {at:%H:%M:%S} UTC"
        click.echo(safe(f"  due: {_due_text(due)}{when}"))
        if "rule" in due:
            held = f"; {due['held']:,} more are held" if due["held"] else ""
            click.echo(safe(f"       {due['category']}, older than {due['ttl']}{held}"))
    if dry_run:
        click.echo("This was a dry run, so nothing has changed.")
    elif answer.get("due"):
        click.echo("To take a shortened TTL back, restore its value and reload before that time.")


def _due_text(due: Answer) -> str:
    count = "an unknown number of" if due["rows"] is None else f"{due['rows']:,}"
    if "rule" in due:
        return f"{count} {'memory' if due['rows'] == 1 else 'memories'} by {due['rule']}"
    return f"{count} {'row' if due['rows'] == 1 else 'rows'} of {due['category']}"


@click.group(cls=CommandGroup)
def audit() -> None:
    """Check the node's data for inconsistencies.

    \b
    Example:
      mnemesh audit graph
    """


@audit.command("graph")
@click.option("--repair", is_flag=True, help="Repair the graph and the vectors to match the rows.")
@json_option
@with_node
def audit_graph(node: Node, repair: bool, as_json: bool) -> None:
    """Compare the in-memory HNSW graph and the vectors with the rows in PostgreSQL.

    Reads every row once while the node keeps serving. Rows are never changed: --repair reloads
    memories into the graph, computes missing vectors and deletes orphaned vectors. Exits with
    status 1 if a difference remains.

    \b
    Examples:
      mnemesh audit graph
      mnemesh audit graph --repair
    """
    answer: dict[str, Any] = node.call(Api.audit_graph, repair=repair)
    if as_json:
        print_json(answer)
    else:
        # Residents are in the hot graph (in-memory HNSW index), cold memories only in PostgreSQL.
        print_pairs((name, answer[name]) for name in ("residents", "rows", "cold"))
        if answer["drift"]:
            table(
                ("what differs", "found", "repaired", "for example"),
                [
                    (
                        kind.replace("_", " "),
                        count,
                        answer["repaired"].get(kind, 0),
                        safe(", ".join(answer["examples"].get(kind, [])[:2])),
                    )
                    for kind, count in answer["drift"].items()
                ],
            )
        else:
            click.echo("no drift")
    if answer["left"]:  # differences that remain
        click.get_current_context().exit(ERROR)


COMMANDS = (token, reload, audit)
