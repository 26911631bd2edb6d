"""The program that Claude Code and Codex run at each hook event; see `mnemesh hooks install`.

The user waits for it before each prompt, so it runs as a script with `python -I -S` and imports
little. It writes each turn to the spool folder of the workspace, from which the node stores it, now
or after its next start. Then it asks the node for a context.

With `--url` the node is on other machines. The spool is then a private folder, which the hook
empties itself, oldest event first, through whichever address is ready.

It always exits with status 0: the harness takes 2 as an order to block the prompt.
"""

# Without pathlib, which takes several milliseconds to import.
# ruff: noqa: PTH100, PTH103, PTH104, PTH108, PTH112, PTH113, PTH118, PTH120, PTH123, PTH208

from __future__ import annotations

import fcntl
import json
import os
import socket
import sys
import time

if __name__ == "__main__":
    sys.path.append(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from mnemesh.scrub import scrub

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

SPOOL = os.path.join("memory", "spool")
WAIT_S = 1.0
"""The longest time that a prompt waits for the node."""
SEARCH_MS = 500
QUERY = 1_000
"""Characters from each end of a long prompt that are searched for."""
MAX_TOKENS = 2_500
"""Harnesses cut a context at 10,000 characters, and a token counts for at most four."""
PIECE = 2_000
"""Characters above which a message is stored as several turns, so that each fits a context."""
READY_S = 0.5
FORWARD_S = 1.0
"""With `--url`: the longest waits for an address, and for storing the spooled events."""
REJECTED = ("invalid", "content_too_large", "content_suppressed", "scope_erased", "tombstoned")
"""Error codes with which the node will never accept an event."""
AT_PROMPTS = ["constraints", "profile", "memories"]


def main(arguments: list[str]) -> None:
    """Handle the event on standard input. `arguments` have the form `--name=value`."""
    try:
        options = dict(each.removeprefix("--").partition("=")[::2] for each in arguments)
        answer = handle(json.loads(sys.stdin.buffer.read().decode(errors="replace")), options)
    except Exception as error:  # noqa: BLE001 - shown to the user, whose prompt must go on
        cause = error if isinstance(error, OSError) else type(error).__name__
        answer = {"systemMessage": f"mnemesh: the hook failed: {cause}"}
    if answer:
        sys.stdout.write(json.dumps(answer) + "\n")


def handle(event: dict[str, Any], options: dict[str, str]) -> dict[str, Any]:
    """Record an event; returns the output for the harness."""
    asked = record_event(event, options)
    name, url = event["hook_event_name"], None
    if "url" in options:
        try:
            url = first_ready(options["url"].split(","))
            problem = forward(options["path"], url)
        except OSError as error:
            problem = f"{error.strerror or error}; turns are stored later"
        if problem and (url is None or name == "SessionStart"):
            return {"systemMessage": f"mnemesh: {problem}"} if name == "SessionStart" else {}
    return {} if asked is None else inject(name, asked, options, url)


def record_event(event: dict[str, Any], options: dict[str, str]) -> dict[str, Any] | None:
    """Write an event to the spool; returns the request for its context, if it gets one."""
    name, session = event["hook_event_name"], event["session_id"]
    owner = {"session": session, "agent_id": options.get("agent"), "user_id": options.get("user")}

    def record(kind: str, text: str = "") -> None:
        more = {"harness": options["harness"], "share": "share" in options}
        spool(options["path"], owner | more | {"kind": kind, "text": text})

    asked = owner | {"folder": event.get("cwd") or "", "own_turns": False}
    if name == "SessionStart":
        record("summary" if event.get("source") == "compact" else "start")
    elif name == "UserPromptSubmit":
        if not (prompt := cleaned(event["prompt"])):
            return None
        record("user", prompt)
        query = prompt if len(prompt) <= 2 * QUERY else f"{prompt[:QUERY]} {prompt[-QUERY:]}"
        asked |= {"query": query, "sections": AT_PROMPTS}
    elif name == "Stop":
        if answer := cleaned(event.get("last_assistant_message")):
            record("assistant", answer)
        return None
    elif name == "PostCompact":
        is_private = has_private_text(event.get("transcript_path"))
        record("summary", "" if is_private else cleaned(event.get("compact_summary")))
        return None
    else:
        if name == "SessionEnd":
            record("end")
        return None
    return asked


def cleaned(text: str | None) -> str:
    """What may be stored of a text, without the characters that PostgreSQL refuses."""
    return scrub((text or "").replace("\x00", "").encode(errors="replace").decode())


def pieces(text: str) -> Iterator[str]:
    """A text in parts of at most PIECE characters, divided between paragraphs where possible."""
    start = 0
    while len(text) - start > PIECE:
        ends = (
            text.rfind(mark, start + PIECE // 4, start + PIECE)
            for mark in ("\n\n", "\n", ". ", " ")
        )
        end = next((each + 1 for each in ends if each > 0), start + PIECE)
        yield text[start:end].strip("\n")
        start = end
    yield text[start:].strip("\n")


def has_private_text(transcript: str | None) -> bool:
    """Whether a summary of the conversation could repeat text that the user marked as private."""
    if not transcript or not os.path.isfile(transcript):
        return False
    with open(transcript, "rb") as file:
        return any(b"<private" in line.lower() for line in file)


def spool(workspace: str, event: dict[str, Any]) -> None:
    """Write an event durably. The names of the files sort by time."""
    folder = os.path.join(workspace, SPOOL)
    if not os.path.isdir(workspace):
        raise FileNotFoundError(f"there is no workspace at {workspace}")
    os.makedirs(folder, 0o700, exist_ok=True)
    name = os.path.join(folder, f"{time.time_ns():020}-{os.getpid()}")
    with open(os.open(f"{name}.part", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(json.dumps(event).encode())
        file.flush()
        os.fsync(file.fileno())
    os.rename(f"{name}.part", f"{name}.json")


def inject(
    name: str, asked: dict[str, Any], options: dict[str, str], url: str | None
) -> dict[str, Any]:
    """The output with the context. A problem is shown once, when the session starts."""
    asked = asked | {
        "max_tokens": min(int(options.get("max-tokens", 1_000)), MAX_TOKENS),
        "reach": options.get("reach"),
        "deadline_ms": SEARCH_MS,
        "now": time.strftime("%Y-%m-%dT%H:%M:%S%z"),
    }
    try:
        if url is None:
            answer = ask_workspace(options["path"], asked)
        else:
            answer = request(url, "/api/context", asked, time.monotonic() + WAIT_S)
    except OSError as error:
        answer = {"error": f"the node did not answer ({error.strerror or error})"}
    if answer.get("text"):
        return {"hookSpecificOutput": {"hookEventName": name, "additionalContext": answer["text"]}}
    if "error" in answer and name == "SessionStart":
        return {"systemMessage": f"mnemesh has no context for this session: {answer['error']}"}
    return {}


def ask_workspace(workspace: str, body: dict[str, Any]) -> dict[str, Any]:
    """The answer of the workspace's node to a request for a context. Raises OSError."""
    daemon = os.path.join(workspace, ".daemon")

    def read(name: str) -> str:
        with open(os.path.join(daemon, name), encoding="ascii") as file:
            return file.read().strip()

    if not is_locked(os.path.join(daemon, "lock")):  # another program may have its port by now
        return {"error": "the node is not running; turns are stored after `mnemesh up`"}
    url = read("http")
    token = os.environ.get("MNEMESH_TOKEN") or read("credential")
    certificate = read("http.crt") if url.startswith("https:") else None
    return request(url, "/api/context", body, time.monotonic() + WAIT_S, token, certificate)


def first_ready(urls: list[str]) -> str:
    """The address that first says it is ready; all are asked at once. Raises OSError."""
    import queue
    import threading

    answers: queue.SimpleQueue[tuple[str, object]] = queue.SimpleQueue()
    deadline = time.monotonic() + READY_S

    def ask(url: str) -> None:
        try:
            answer = request(url, "/ready", None, deadline)
            answers.put((url, None if answer.get("ready") else answer.get("error", "not ready")))
        except OSError as error:
            answers.put((url, error.strerror or error))

    for url in urls:
        threading.Thread(target=ask, args=(url,), daemon=True).start()
    faults: dict[str, object] = dict.fromkeys(urls, "no answer")
    for _ in urls:
        try:
            url, fault = answers.get(timeout=max(deadline - time.monotonic(), 0))
        except queue.Empty:
            break
        if fault is None:
            return url
        faults[url] = fault
    reasons = "; ".join(f"{url}: {fault}" for url, fault in faults.items())
    raise ConnectionError(f"no node is ready ({reasons})")


def forward(state: str, url: str) -> str:
    """Store the spooled events; returns why some have to wait, if so. Raises OSError.

    One hook at a time sends them, in order and each with its time, so the node recognises a turn
    that is sent again after a lost answer.
    """
    folder, deadline = os.path.join(state, SPOOL), time.monotonic() + FORWARD_S
    waiting: dict[str, str] = {}  # why, by session
    with open(os.path.join(state, "lock"), "wb") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return ""
        for name in sorted(os.listdir(folder)) if os.path.isdir(folder) else ():
            if not name.endswith(".json") or time.monotonic() > deadline:
                continue
            with open(os.path.join(folder, name), "rb") as file:
                event = json.load(file)
            if event["session"] in waiting:
                continue
            answer = store(url, event, int(name[:20]) // 1_000_000, deadline)
            is_unknown = event["kind"] == "end" and answer.get("code") == "not_found"
            if "error" in answer and not (is_unknown or answer.get("code") in REJECTED):
                waiting[event["session"]] = f"turns wait in {folder}: {answer['error']}"
            else:
                os.unlink(os.path.join(folder, name))
    return next(iter(waiting.values()), "")


def store(url: str, event: dict[str, Any], at_ms: int, deadline: float) -> dict[str, Any]:
    """Send one spooled event; of a compaction, only the session's start."""
    kind = event["kind"]
    body = {name: event[name] for name in ("session", "agent_id", "user_id")}
    if kind == "end":
        return request(url, "/api/sessions/end", body, deadline)
    body["harness"] = event["harness"]
    if kind not in ("user", "assistant"):
        return request(url, "/api/sessions/start", body, deadline)
    at = time.strftime(f"%Y-%m-%dT%H:%M:%S.{at_ms % 1000:03}Z", time.gmtime(at_ms // 1000))
    body["visibility"] = "global" if event["share"] else "private"
    body["messages"] = [
        {"role": kind, "content": piece, "created_at": at} for piece in pieces(event["text"])
    ]
    return request(url, "/api/sessions/append", body, deadline)


def request(
    url: str,
    path: str,
    body: dict[str, Any] | None,
    deadline: float,
    token: str | None = None,
    certificate: str | None = None,
) -> dict[str, Any]:
    """The answer to a POST, or to a GET without a `body`. Raises OSError."""
    scheme, _, rest = url.partition("://")
    address, slash, prefix = rest.partition("/")
    host, _, port = address.rpartition(":")
    if not (host and port.isdigit()):
        host, port = address, "443" if scheme == "https" else "80"
    host, token = host.strip("[]"), token or os.environ.get("MNEMESH_TOKEN")
    head = f"{'GET' if body is None else 'POST'} {slash}{prefix}{path} HTTP/1.0\r\n"
    head += f"Host: {address}\r\n" + (f"Authorization: Bearer {token}\r\n" if token else "")
    content = b""
    if body is not None:
        content = json.dumps({key: one for key, one in body.items() if one is not None}).encode()
        head += f"Content-Type: application/json\r\nContent-Length: {len(content)}\r\n"
    head += "\r\n"
    wait_s = max(deadline - time.monotonic(), 0.001)
    # As bytes, the host needs no IDNA codec, which takes 2 ms to import.
    connection = socket.create_connection((host.encode(), int(port)), wait_s)  # type: ignore[arg-type]
    try:
        if scheme == "https":
            connection = with_tls(connection, host, certificate)
        connection.sendall(head.encode() + content)
        response = b""
        while part := connection.recv(1 << 16):
            response += part
            connection.settimeout(max(deadline - time.monotonic(), 0.001))
    finally:
        connection.close()
    try:
        answer: dict[str, Any] = json.loads(response.partition(b"\r\n\r\n")[2])
    except ValueError:
        raise ConnectionError("the response was cut off") from None
    return answer


def with_tls(connection: socket.socket, host: str, certificate: str | None) -> socket.socket:
    """The connection with TLS that trusts only the node's certificate, or else the system's CAs."""
    import ssl

    if certificate is None:
        return ssl.create_default_context().wrap_socket(connection, server_hostname=host)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    context.load_verify_locations(cadata=certificate)
    return context.wrap_socket(connection)


def is_locked(path: str) -> bool:
    """Whether a process holds the lock of the workspace."""
    try:
        with open(path, "rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        return False
    return False


if __name__ == "__main__":
    main(sys.argv[1:])
