"""HTTP client of the command line: finds a node, sends requests, turns refusals into errors.

A command names a method of the typed client, as in `node.call(Api.get_agent, "bob")`, so mypy
checks its arguments. The result stays plain JSON: `--json` prints exactly what the node sent, and
a node of an older version lacks fields that the typed results require.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, closing, contextmanager
from functools import partial, wraps
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Concatenate, Final, ParamSpec, TypeAlias
from urllib.parse import quote, urlencode

import click

from mnemesh.assistants.http import loopback_url
from mnemesh.generated.operations import BlockingApi
from mnemesh.generated.routes import ROUTES
from mnemesh.local_days import LOCAL, in_callers_zone
from mnemesh.versions import VERSION, restart_notice, upgrade_notice
from node.cli.command_group import (
    ERASURE_UNREACHABLE,
    ERROR,
    NOT_UTF8,
    UNREACHABLE,
    Failure,
    find_workspace,
    is_erasure_command,
    no_workspace,
    node_options,
    with_path,
)
from node.cli.transport import (
    CONNECT_S,
    URL_SIGNS,
    Address,
    NoneServed,
    Request,
    Response,
    TransportError,
)
from node.cli.user_options import user_fields
from node.process.workspace import Workspace
from storage.paths import exists, is_folder

if TYPE_CHECKING:
    from node.cli.failover import Failover

TIMEOUT_S: Final = 60.0
LONG_TIMEOUT_S: Final = 3_600.0
"""Timeout of requests that work on any number of memories."""
DEFAULT_URL: Final = "http://127.0.0.1:3850"
LIMITED: Final = 429  # HTTP status: too many requests
BUSY: Final = (LIMITED, 503)
RETRY_S: Final = 600.0
"""Seconds for which a request is retried after a BUSY status or a timeout."""
MAX_PAUSE_S: Final = 60.0
START_S: Final = 30.0
"""Seconds to wait for a starting node to publish its address."""
POLL_S: Final = 0.1
MAX_DAEMON_FILE: Final = 1 << 16  # bytes
WARNED: Final = "mnemesh.restart_notice"
"""Set in the context's `meta` to suppress the warning that the node needs a restart."""

P = ParamSpec("P")
Api: TypeAlias = BlockingApi
Method: TypeAlias = Callable[Concatenate[Api, P], Any]


class Node:
    """HTTP client for one node. A redirect or a refusal is raised as Failure.

    `url` may have the addresses of several processes of the node, separated by commas.
    `certificate` pins the node's certificate (PEM); without it, normal HTTPS verification applies.
    `unreachable` is the exit code for a node that does not answer. `read_credential` gives the
    node's current local credential, which replaces a token that the node refuses.
    """

    def __init__(
        self,
        url: str,
        token: str | None,
        *,
        unreachable: int = UNREACHABLE,
        certificate: str | None = None,
        read_credential: Callable[[], str | None] | None = None,
    ) -> None:
        if token and not (token.isascii() and token.isprintable()):
            raise Failure("the token contains invalid characters")
        self._address = _address_for(url, certificate)
        self._bearer = token
        self._read_credential = read_credential
        self.token = token
        self.restart_notice: str | None = None
        """Set for the node of a workspace if its version is not the installed one."""
        self.missing_workspace: Path | None = None
        """Set if the default port is tried without a token, because this folder does not exist."""
        self._unreachable = unreachable

    @property
    def url(self) -> str:
        """The address in use."""
        return self._address.url

    def call[**P](self, method: Method[P], /, *args: P.args, **fields: P.kwargs) -> Any:
        """Run an operation and return its JSON."""
        return read_json(self.checked(self.send(method, *args, **fields)))

    def call_long[**P](self, method: Method[P], /, *args: P.args, **fields: P.kwargs) -> Any:
        """As `call`, for an operation that works on any number of memories."""
        request = method(_REQUESTS, *args, **fields)
        return read_json(self.checked(self.request(**request, timeout=LONG_TIMEOUT_S)))

    def send[**P](self, method: Method[P], /, *args: P.args, **fields: P.kwargs) -> Response:
        """Run an operation and return the response, even a refusal."""
        return self.request(**method(_REQUESTS, *args, **fields))

    def stream[**P](
        self, method: Method[P], /, *args: P.args, **fields: P.kwargs
    ) -> AbstractContextManager[Iterator[str]]:
        """Run an operation that answers with JSON Lines; see `stream_request`."""
        return self.stream_request(**method(_REQUESTS, *args, **fields))

    def download[**P](
        self, method: Method[P], /, *args: P.args, **fields: P.kwargs
    ) -> AbstractContextManager[Iterator[bytes]]:
        """Run an operation that answers with a file, which comes in pieces."""
        return self._stream_bytes(**method(_REQUESTS, *args, **fields))

    def get(self, path: str, **filters: Any) -> Any:
        """Send a GET and return its JSON. Query parameters that are None are left out."""
        return read_json(self.checked(self.request("GET", path, params=_sent_fields(filters))))

    def post(
        self, path: str, body: Mapping[str, Any] | None = None, *, timeout: float = TIMEOUT_S
    ) -> Any:
        """Send a POST and return its JSON. None fields are left out; `timeout` is in seconds."""
        response = self.request("POST", path, fields=_sent_fields(body or {}), timeout=timeout)
        return read_json(self.checked(response))

    def post_lines(self, path: str, lines: Iterable[Mapping[str, Any]]) -> Any:
        """As `post`, for an idempotent request with a JSON Lines body.

        After a 429 (rate limit) it waits for the Retry-After time. A request that gets a 503, or no
        answer in time, is repeated for up to 10 minutes: after its Retry-After, else after
        1, 2, 4 ... 60 s.
        """
        body = "".join(f"{json.dumps(line)}\n" for line in lines)
        return self.post_with_retry(path, body, "application/x-ndjson")

    def post_with_retry(self, path: str, body: str, media: str = "application/json") -> Any:
        """As `post_lines`, with the body as text."""
        headers = {"Content-Type": media}
        deadline = time.monotonic() + RETRY_S
        pause = 1.0
        while True:
            wait = pause
            try:
                response = self.request("POST", path, content=body, headers=headers)
                if response.status_code not in BUSY:
                    return read_json(self.checked(response))
                after = response.headers.get("retry-after", "")
                wait = float(after) if after.strip("0").isdecimal() else pause
                failure: Failure = NodeBusy(error_text(response))
                if response.status_code == LIMITED:
                    deadline = max(deadline, time.monotonic() + wait + RETRY_S)
                else:
                    wait = min(wait, MAX_PAUSE_S)
            except NoAnswer as error:
                failure = error
            if time.monotonic() + wait > deadline:
                raise failure
            click.echo(f"{failure.message.rstrip('.')}; retrying in {wait:.0f} s", err=True)
            time.sleep(wait)
            pause = min(2 * pause, MAX_PAUSE_S)

    @contextmanager
    def stream_request(self, method: str, path: str, **content: Any) -> Iterator[Iterator[str]]:
        """Stream a response as lines split at `\\n` only.

        Raises Failure when the connection breaks.
        """
        with self._stream_bytes(method, path, **content) as pieces:
            yield _lines(pieces)

    @contextmanager
    def _stream_bytes(self, method: str, path: str, **content: Any) -> Iterator[Iterator[bytes]]:
        # A stream pauses while the node waits for another node, which may take minutes.
        request = _request(method, path, timeout=LONG_TIMEOUT_S, **content)
        started = False
        try:
            with closing(self._send(request)) as response:
                if response.status_code >= 400:
                    response.read()
                started = True
                yield self.checked(response).pieces()
        except UnicodeEncodeError as error:
            raise Failure(NOT_UTF8) from error
        except TransportError as error:
            if not started:
                raise self._not_reachable(error) from error
            raise Failure(f"{self.url}: the connection was lost", self._unreachable) from error

    def request(self, method: str, path: str, **content: Any) -> Response:
        """Send a request and return the response, even a refusal. Raises Failure if none."""
        try:
            response = self._send(_request(method, path, **content))
            response.read()
        except TransportError as error:
            if error.is_timeout:
                raise NoAnswer(f"{self.url} did not respond in time", self._unreachable) from error
            raise self._not_reachable(error) from error
        return response

    def _send(self, request: Request) -> Response:
        """Repeats a refused request if the node has a new credential, as after each start."""
        bearer = self._bearer
        response = self._send_with(bearer, request)
        if response.status_code != HTTPStatus.UNAUTHORIZED or self._read_credential is None:
            return response
        credential = self._read_credential()
        if credential in (None, bearer):
            return response
        response.read()
        self._bearer = credential
        return self._send_with(credential, request)

    def _send_with(self, bearer: str | None, request: Request) -> Response:
        headers = {"Authorization": f"Bearer {bearer}"} if bearer else {}
        try:
            response = self._address.send(request._replace(headers={**request.headers, **headers}))
        except NoneServed as error:
            raise Failure(str(error), self._unreachable) from error
        if response.redirect:
            response.read()
            raise Failure(f"{self.url}: {response.redirect}; give the node's address with --url")
        return response

    def _not_reachable(self, error: TransportError) -> Failure:
        if error.is_untrusted:
            return Failure(f"{self.url}: {error}", self._unreachable)
        return Failure(
            f"no node is responding at {self.url}; start one with `mnemesh up`, or specify one "
            "with --url or --path",
            self._unreachable,
        )

    def checked(self, response: Response) -> Response:
        """The response, unless it is a refusal, which is raised as Failure."""
        if response.status_code < 400:
            return response
        if response.status_code == HTTPStatus.UNAUTHORIZED and self.missing_workspace:
            raise NotAdmitted(
                f"there is no workspace at {self.missing_workspace}, and the node at {self.url} "
                "requires authentication: run the command as that node's user with --path, or pass "
                "a token with --token or MNEMESH_TOKEN"
            )
        kind = _FAILURES.get(response.status_code, Failure)
        raise kind(error_text(response) + self._version_hint(response))

    def _version_hint(self, response: Response) -> str:
        """What to upgrade, if a node of another version has refused the request as unknown."""
        is_unknown = response.status_code in (404, 405) or b"unknown field" in response.read()
        if not is_unknown or self.restart_notice is not None:
            return ""
        try:
            health = read_json(self.request("GET", "/health", timeout=CONNECT_S))
        except Failure:  # then report only the refusal
            return ""
        if not isinstance(health, dict) or "uptimeSeconds" not in health:
            return ""
        notice = upgrade_notice(health.get("version"))
        return "" if notice is None else f" ({notice})"


def _address_for(url: str, certificate: str | None) -> Address | Failover:
    """One address, or several that are separated by commas. Raises Failure."""
    try:
        addresses = [Address(each.rstrip("/"), certificate) for each in url.split(",")]
    except ValueError as error:
        raise Failure(f"{url} is not a valid node URL: {error}") from error
    if len(addresses) == 1:
        return addresses[0]
    from node.cli.failover import Failover

    return Failover(addresses)


def _request(
    method: str,
    path: str,
    *,
    params: Mapping[str, Any] | None = None,
    fields: Mapping[str, Any] | None = None,
    content: str | None = None,
    headers: Mapping[str, str] | None = None,
    timeout: float | None = None,
    is_repeatable: bool | None = None,
) -> Request:
    """`params` are sent in the query, and `fields` as a JSON body. Raises Failure."""
    headers = {"User-Agent": f"mnemesh/{VERSION}", **(headers or {})}
    if fields is not None:
        content = json.dumps(fields, ensure_ascii=False, separators=(",", ":"))
        headers["Content-Type"] = "application/json"
    try:
        if params:
            texts = {
                name: json.dumps(x) if isinstance(x, bool) else x for name, x in params.items()
            }
            path += f"?{urlencode(texts, doseq=True)}"
        path = quote(path, safe=URL_SIGNS)
        body = None if content is None else content.encode()
    except UnicodeEncodeError as error:
        raise Failure(NOT_UTF8) from error
    return Request(method, path, headers, body, timeout or TIMEOUT_S, is_repeatable)


class NoAnswer(Failure):
    """The node did not answer in time; it may have done what was asked."""


class NodeBusy(Failure):
    """The node is starting, stopping or over a limit (429, 503); the request can be repeated."""


class NotAdmitted(Failure):
    """The node answers, but the request has no credential that allows it (401, 403)."""


_FAILURES: Final[Mapping[int, type[Failure]]] = {
    **dict.fromkeys(BUSY, NodeBusy),
    HTTPStatus.UNAUTHORIZED: NotAdmitted,
    HTTPStatus.FORBIDDEN: NotAdmitted,
}


def is_away(error: Failure) -> bool:
    """Whether the node is unreachable or busy, as it is while it restarts."""
    return error.code == UNREACHABLE or isinstance(error, NodeBusy)


def unless_refused(request: Callable[[], Any]) -> Any:
    """The answer to a request, or None if the node refuses it. An unreachable node still raises."""
    try:
        return request()
    except Failure as failure:
        if failure.code != ERROR:
            raise
        return None


def problem_of(response: Response) -> dict[str, Any]:
    """The JSON object of a refusal; empty if it has none."""
    try:
        body = json.loads(response.read())
    except ValueError:
        return {}
    return body if isinstance(body, dict) else {}


def error_text(response: Response) -> str:
    """The error of a refused request, with a hint for a missing token or agent."""
    problem = problem_of(response)
    text = str(problem.get("error") or problem.get("status") or f"HTTP {response.status_code}")
    if response.status_code == 401:
        text += (
            " (pass a token with --token or MNEMESH_TOKEN; create one with `mnemesh token create`)"
        )
    context = click.get_current_context(silent=True)
    if text == "memory not found" and context and context.params.get("agent", "") is None:
        text += " (for another agent's memory, use --agent NAME; for a user's, --user ID)"
    if text == "agent_id is required":
        text += " (name the agent with --agent)"
    if choices := problem.get("choices"):
        text += f" ({', '.join(_scope_options(choices))})"
    if problem.get("requestId"):
        text += f" (request {problem['requestId']}, see the node's log)"
    return text


def _scope_options(choices: list[dict[str, Any]]) -> Iterator[str]:
    """The options that choose among the agents and projects that have a user's id."""
    for each in choices:
        yield f"--{each['kind']} {shlex.quote(each['key'])}"
    context = click.get_current_context(silent=True)
    if context is not None and "all_agents" in context.params:
        yield "--all-agents"


def _lines(parts: Iterable[bytes]) -> Iterator[str]:
    """Split UTF-8 chunks of any size into lines, without their `\\n`."""
    rest = b""
    for part in parts:
        *lines, rest = (rest + part).split(b"\n")
        for line in lines:
            yield line.decode("utf-8", "replace")
    if rest:
        yield rest.decode("utf-8", "replace")


def read_json(response: Response) -> Any:
    """The parsed body. Raises Failure when it is not JSON."""
    try:
        return json.loads(response.read())
    except ValueError as error:
        raise Failure(f"the server at {response.host} is not a mnemesh node") from error


def open_node(
    path: str | None, url: str | None, token: str | None, *, timeout_s: float = START_S
) -> Node:
    """A client for the node at `--url`, else for that of the workspace (a node's folder).

    Waits up to `timeout_s` seconds for a starting node to publish its address in the workspace. The
    default port is used only if no option or environment variable names a workspace. Without a
    token the workspace's credential file is used, but only for the node's own address, and it is
    read again if the node refuses it.
    """
    context = click.get_current_context(silent=True)
    unreachable = ERASURE_UNREACHABLE if is_erasure_command(context) else UNREACHABLE
    address = given_url(path, url)
    token = token or os.environ.get("MNEMESH_TOKEN") or None
    workspace = find_workspace(path)
    published = _address_of(workspace, 0 if address else timeout_s)
    is_named = path or os.environ.get("MNEMESH_WORKSPACE") or exists(workspace.root)
    if not address and published is None and is_named:
        raise Failure(_not_running_text(workspace), unreachable)
    is_guessed = not (address or published)
    address = base_urls(address or published or DEFAULT_URL)
    is_own = address == published
    if is_own and token is None:
        address = loopback_url(str(workspace.daemon)) or address
    read_credential = None if token else partial(_credential_for, workspace, address)
    if not is_own:
        node = Node(address, token, unreachable=unreachable, read_credential=read_credential)
        if is_guessed and token is None:
            node.missing_workspace = workspace.root
        return node
    node = Node(
        address,
        token or _read_daemon_file(workspace, workspace.credential),
        unreachable=unreachable,
        certificate=_read_daemon_file(workspace, workspace.url_certificate),
        read_credential=read_credential,
    )
    node.restart_notice = restart_notice(str(workspace.daemon), VERSION)
    if node.restart_notice and context is not None and not context.meta.get(WARNED):
        context.meta[WARNED] = True
        click.echo(f"warning: {node.restart_notice}", err=True)
    return node


def await_ready(path: str | None, url: str | None, token: str | None, seconds: float) -> Node:
    """Wait until the node is ready. Raises Failure with the last reason after `seconds`."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            node = open_node(path, url, token, timeout_s=max(0.0, deadline - time.monotonic()))
            answer = node.request("GET", "/ready")
            if answer.status_code == 200:
                return node
            failure = Failure(f"the node is not ready: {error_text(answer)}", UNREACHABLE)
        except Failure as error:
            if error.code != UNREACHABLE:
                raise
            failure = error
        if time.monotonic() >= deadline:
            raise failure
        time.sleep(POLL_S)


def given_url(path: str | None, url: str | None) -> str | None:
    """The address that `--url` or MNEMESH_URL names; `--path` overrides the variable."""
    return url or (os.environ.get("MNEMESH_URL") if path is None else None)


def base_urls(given: str) -> str:
    """The value of `--url` with each address in its normal form. Raises Failure."""
    urls = [each.strip() for each in given.split(",")]
    if not all(urls):
        raise Failure(f"{given} is not a valid list of node URLs: one of them is empty")
    return ",".join(dict.fromkeys(map(_base_url, urls)))


def _base_url(address: str) -> str:
    """The address with its scheme in lower case, by default `http`. Raises Failure for others."""
    scheme, rest = address.split("://", 1) if "://" in address else ("http", address)
    if scheme.lower() not in ("http", "https"):
        raise Failure(f"{address} is not a valid node URL: the scheme must be http or https")
    return f"{scheme.lower()}://{rest.rstrip('/')}"


def with_node(command: Callable[..., None]) -> Callable[..., None]:
    """Adds `node_options` and calls the command with the client that they select, as `node`."""

    @wraps(command)
    def call(path: str | None, url: str | None, token: str | None, **options: Any) -> None:
        command(node=open_node(path, url, token), **options)

    return node_options(call)


def _read_daemon_file(workspace: Workspace, file: Path) -> str | None:
    """The text of a file that the running node wrote; None without it.

    Raises StartRefused for a workspace that another user owns or can change.
    """
    try:
        with file.open(encoding="ascii") as opened:
            workspace.check_owner()
            return opened.read(MAX_DAEMON_FILE).strip() or None
    except (OSError, UnicodeDecodeError):
        return None


def _credential_for(workspace: Workspace, address: str) -> str | None:
    """The local credential, if the workspace's running node has this address."""
    published = _address_of(workspace, 0)
    if published is None or address not in (published, loopback_url(str(workspace.daemon))):
        return None
    return _read_daemon_file(workspace, workspace.credential)


def _address_of(workspace: Workspace, timeout_s: float) -> str | None:
    """The address of the running node; waits up to `timeout_s` seconds for a starting one.

    None if no node runs: a stale address file may name a port that another program now uses.
    """
    deadline = time.monotonic() + timeout_s
    while True:
        published = _read_daemon_file(workspace, workspace.url_file)
        if not _is_running(workspace):
            return None
        if published is not None or time.monotonic() >= deadline:
            return published
        time.sleep(POLL_S)


def _is_running(workspace: Workspace) -> bool:
    try:
        return workspace.running_pid() is not None
    except OSError:
        return False


def _not_running_text(workspace: Workspace) -> str:
    """The error text that explains why no running node was found in the workspace."""
    try:
        workspace.running_pid()
    except PermissionError:
        return (
            f"{workspace.root} is not accessible to this user: run the command as the node's user, "
            "or pass --url and --token"
        )
    except OSError as error:
        return f"{workspace.root} cannot be read: {error.strerror}"
    if not is_folder(workspace.root):
        return no_workspace(workspace)
    command = with_path("mnemesh up", workspace)
    return f"the node of {workspace.root} is not running; start it with `{command}`"


def _sent_fields(fields: Mapping[str, Any]) -> dict[str, Any]:
    """The fields that are set, with a zone for each time.

    A request that acts as an agent also names the command's user.
    """
    chosen = dict(user_fields()) if "agent_id" in fields else {}
    if "general" not in fields:
        chosen.pop("general", None)
    sent = in_callers_zone({**fields, **chosen}, LOCAL)
    return {name: value for name, value in sent.items() if value is not None}


def http_request(operation: str, fields: Mapping[str, Any]) -> dict[str, Any]:
    """The arguments of `Node.request` for an operation."""
    method, path = ROUTES[operation]
    sent = _sent_fields(fields)
    try:
        path = re.sub(r"\{(\w+)\}", lambda name: quote(str(sent.pop(name[1])), safe=""), path)
    except UnicodeEncodeError as error:
        raise Failure(NOT_UTF8) from error
    return {"method": method, "path": path, "fields" if method == "POST" else "params": sent}


_REQUESTS: Final = Api(lambda operation, kind, fields, is_read: http_request(operation, fields))
"""A client whose methods return their request instead of sending it."""
