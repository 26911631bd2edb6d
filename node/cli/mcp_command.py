"""`mnemesh mcp`: memory tools for Claude, Cursor, VS Code and other MCP hosts."""

from __future__ import annotations

import sys
import threading
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote, urlencode

import click

from mnemesh.assistants.repository import off_marker, repository
from mnemesh.client.exceptions import ClientError
from mnemesh.lease import Lease
from mnemesh.local_days import NOW_HEADER
from node.cli.command_group import UNREACHABLE, Failure, find_workspace, node_options
from node.cli.command_help import Command
from node.cli.node_api import Node, error_text, open_node, read_json
from node.cli.times import local_now
from node.cli.transport import Response, TransportError
from node.cli.user_options import read_user_id
from node.mcp.catalog import HEADERS, REPOSITORY_HEADER, TOOLS
from node.mcp.host_config import HOSTS
from node.mcp.stdio_server import NoNode, serve
from storage.errors import MnemeshError

TIMEOUT_S: Final = 10.0
"""Seconds to wait for a starting node to publish its address."""
REPEATABLE_TOOLS: Final = [
    tool.name for tool in TOOLS if tool.idempotent and tool.name != "save_conversation"
]
"""Tools whose call may be repeated at another address after a failure.

`save_conversation` is idempotent only if no other turn is stored between the two attempts.
"""


class OnDemandNode:
    """The node of `--start`. Requests start it, so that the list of tools need not wait for it."""

    def __init__(self, workspace: Path) -> None:
        self._workspace = workspace
        self._lease: Lease | None = None
        self._lock = threading.Lock()

    def start(self) -> None:
        """Wait until a node serves the workspace, starting one if needed. Raises ClientError."""
        with self._lock:
            if self._lease is None:
                self._lease = Lease(self._workspace)
            else:
                self._lease.revive()

    def release(self) -> None:
        """Stop the node, unless it has other users. Raises Failure."""
        with self._lock:
            try:
                if self._lease is not None:
                    self._lease.release()
            except ClientError as error:
                raise Failure(str(error)) from error


class NodeLink:
    """Sends requests to `/mcp` of the selected node, also after it was restarted.

    Requests are limited to the memories of the repository of `folder`, unless `everywhere` is set.
    The root and the home folder set no limit, because desktop applications start servers there.
    """

    def __init__(
        self,
        path: str | None,
        url: str | None,
        token: str | None,
        agent: str | None,
        on_demand: OnDemandNode | None = None,
        user_id: str | None = None,
        *,
        folder: Path | None = None,
        everywhere: bool = False,
        any_user: bool = False,
        general: bool = False,
    ) -> None:
        self._folder = folder
        self._is_limited = not everywhere and folder not in (None, Path("/"), Path.home().resolve())
        self._on_demand = on_demand
        self._selected = path, url, token
        given = {"agent": agent, "user": user_id}
        bound = {name: value for name, value in given.items() if value is not None}
        if any_user:
            bound["any_user"] = "true"
        if general:
            bound["general"] = "true"
        self._endpoint = f"/mcp?{urlencode(bound, quote_via=quote)}" if bound else "/mcp"
        self._node: Node | None = None

    def ask(self, request: dict[str, Any]) -> dict[str, Any]:
        """The JSON-RPC response to a request. Raises NoNode. Blocking; any thread may call it."""
        if self._folder is not None and (marker := off_marker(str(self._folder))):
            raise NoNode("turned_off", f"memory is turned off in this folder by {marker}")
        try:
            response = self._response(request)
            body: dict[str, Any] = read_json(response)
        except Failure as error:
            code = "unavailable" if error.code == UNREACHABLE else "failed"
            raise NoNode(code, error.message) from error
        except (MnemeshError, ClientError) as error:
            raise NoNode(error.code, str(error)) from error
        if "jsonrpc" not in body:
            raise NoNode(str(body.get("code", "refused")), error_text(response))
        return body

    def _response(self, request: dict[str, Any]) -> Response:
        """Send a request; reconnects once, since a restart changes credential and maybe port.

        A request that may have reached the node is repeated only by `Failover`.
        """
        if self._node is not None:
            try:
                response = self._send(self._node, request)
                if response.status_code != HTTPStatus.UNAUTHORIZED:
                    return response
            except Failure as error:
                self._node = None
                cause = error.__cause__
                if not isinstance(cause, TransportError) or cause.was_sent:
                    raise
        if self._on_demand is not None:
            self._on_demand.start()
        self._node = open_node(*self._selected, timeout_s=TIMEOUT_S)
        return self._send(self._node, request)

    def _send(self, node: Node, request: dict[str, Any]) -> Response:
        is_tool = request.get("method") == "tools/call"
        may_repeat = not is_tool or _is_repeatable(request.get("params", {}))
        headers = {**HEADERS, NOW_HEADER: local_now()}
        if self._is_limited:
            headers[REPOSITORY_HEADER] = quote(repository(str(self._folder), keep=True))
        return node.request(
            "POST", self._endpoint, fields=request, headers=headers, is_repeatable=may_repeat
        )


def _is_repeatable(call: dict[str, Any]) -> bool:
    """The second attempt of an edit that states a version would conflict with the first."""
    states_version = (call.get("arguments") or {}).get("if_version")
    return call.get("name") in REPEATABLE_TOOLS and not states_version


@click.command("mcp", cls=Command)
@click.option("--agent", metavar="NAME", help="Act as this agent. Default: the node's own agent.")
@click.option(
    "--user",
    "--user-id",
    "user_id",
    callback=read_user_id,
    metavar="ID",
    help="Act for this end user.",
)
@click.option(
    "--any-user",
    is_flag=True,
    help="Let the model name the user of each call, and so read every user's memories.",
)
@click.option(
    "--general",
    is_flag=True,
    help="Let the model store memories without a user, although the agent serves users.",
)
@click.option("--read-only", is_flag=True, help="Offer only read-only tools.")
@click.option(
    "--everywhere",
    is_flag=True,
    help="Do not keep memories apart by the repository in which the client runs.",
)
@click.option(
    "--start",
    is_flag=True,
    help="Create the workspace and start its node if needed. A node started this way stops when "
    "its last user exits.",
)
@click.option(
    "--print",
    "host",
    type=click.Choice([*HOSTS]),
    help="Print the configuration for this MCP client and exit.",
)
@node_options
def mcp(
    agent: str | None,
    user_id: str | None,
    any_user: bool,
    general: bool,
    read_only: bool,
    everywhere: bool,
    start: bool,
    host: str | None,
    path: str | None,
    url: str | None,
    token: str | None,
) -> None:
    """Serve the node's memory to MCP clients as tools.

    The client launches this command and talks to it over standard input and output; --print shows
    the client configuration. With --start, a node is started if none is running. Otherwise the
    tools work once the node is up. Like the hooks, the tools store and find the memories of the
    repository in which the client runs, besides those that apply everywhere.

    Clients that support HTTP can connect directly to /mcp on the node with a token, adding
    ?agent=NAME to choose the agent, and &user=ID, &any_user=true or &general=true in place of the
    options with these names.

    \b
    Examples:
      mnemesh mcp --start --print claude-code | sh
      mnemesh mcp --print cursor --agent ann
      mnemesh mcp --print vscode --read-only
    """
    if start and url:
        raise Failure("--start and --url cannot be combined")
    if (user_id is not None) + any_user + general > 1:
        raise Failure("--user, --any-user and --general cannot be combined")
    if host is None:
        if sys.stdin.isatty():
            raise Failure(
                "this command is meant to be launched by an MCP client; use --print to show its "
                "configuration"
            )
        on_demand = None
        if start:
            path = str(find_workspace(path).root)
            on_demand = OnDemandNode(Path(path))
        link = NodeLink(
            path,
            url,
            token,
            agent,
            on_demand,
            user_id,
            folder=Path.cwd(),
            everywhere=everywhere,
            any_user=any_user,
            general=general,
        )
        try:
            serve(link.ask, read_only=read_only, any_user=any_user)
        finally:
            if on_demand is not None:
                on_demand.release()
        return
    destination, render = HOSTS[host]
    options = ["--agent", agent] if agent else []
    options += [] if user_id is None else [f"--user={user_id}"]
    options += ["--any-user"] if any_user else []
    options += ["--general"] if general else []
    options += ["--read-only"] if read_only else []
    options += ["--everywhere"] if everywhere else []
    options += ["--start"] if start else []
    environment = {"MNEMESH_WORKSPACE": str(find_workspace(path).root)}
    environment |= {"MNEMESH_URL": url} if url else {}
    environment |= {"MNEMESH_TOKEN": token} if token else {}
    click.echo(render([*program(), "mcp", *options], environment))
    click.echo(f"for {host}: {destination}", err=True)


def program() -> list[str]:
    """The command that starts this installation of mnemesh from any folder."""
    script = Path(sys.executable).with_name("mnemesh")
    return [str(script)] if script.is_file() else [sys.executable, "-m", "mnemesh"]


COMMANDS = (mcp,)
