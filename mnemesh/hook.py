"""The program that Claude Code and Codex run at each hook event; see `mnemesh hooks install`.

The user waits for it before each prompt, so it runs as a script with `python -I -S` and imports
little. It writes each turn to the spool folder of the workspace, from which the node stores it, now
or after its next start. Then it asks the node for a context.

It always exits with status 0: the harness takes 2 as an order to block the prompt.
"""

# Without pathlib, which takes several milliseconds to import.
# ruff: noqa: PTH100, PTH103, PTH104, PTH112, PTH113, PTH118, PTH120, PTH123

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
    from typing import Any

SPOOL = os.path.join("memory", "spool")
WAIT_S = 1.0
"""The longest time that a prompt waits for the node."""
SEARCH_MS = 500
QUERY = 1_000
"""Characters from each end of a long prompt that are searched for."""
MAX_TOKENS = 2_500
"""Harnesses cut a context at 10,000 characters, and a token counts for at most four."""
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
            return {}
        record("user", prompt)
        query = prompt if len(prompt) <= 2 * QUERY else f"{prompt[:QUERY]} {prompt[-QUERY:]}"
        asked |= {"query": query, "sections": AT_PROMPTS}
    elif name == "Stop":
        if answer := cleaned(event.get("last_assistant_message")):
            record("assistant", answer)
        return {}
    elif name == "PostCompact":
        is_private = has_private_text(event.get("transcript_path"))
        record("summary", "" if is_private else cleaned(event.get("compact_summary")))
        return {}
    else:
        if name == "SessionEnd":
            record("end")
        return {}
    return inject(name, asked, options)


def cleaned(text: str | None) -> str:
    """What may be stored of a text, without the characters that PostgreSQL refuses."""
    return scrub((text or "").replace("\x00", "").encode(errors="replace").decode())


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


def inject(name: str, asked: dict[str, Any], options: dict[str, str]) -> dict[str, Any]:
    """The output with the context. A problem is shown once, when the session starts."""
    asked = asked | {
        "max_tokens": min(int(options.get("max-tokens", 1_000)), MAX_TOKENS),
        "reach": options.get("reach"),
        "deadline_ms": SEARCH_MS,
        "now": time.strftime("%Y-%m-%dT%H:%M:%S%z"),
    }
    try:
        answer = post(options["path"], {key: one for key, one in asked.items() if one is not None})
    except OSError as error:
        answer = {"error": f"the node did not answer ({error.strerror or error})"}
    if answer.get("text"):
        return {"hookSpecificOutput": {"hookEventName": name, "additionalContext": answer["text"]}}
    if "error" in answer and name == "SessionStart":
        return {"systemMessage": f"mnemesh has no context for this session: {answer['error']}"}
    return {}


def post(workspace: str, body: dict[str, Any]) -> dict[str, Any]:
    """The answer of the workspace's node to a request for a context. Raises OSError."""
    daemon = os.path.join(workspace, ".daemon")

    def read(name: str) -> str:
        with open(os.path.join(daemon, name), encoding="ascii") as file:
            return file.read().strip()

    if not is_locked(os.path.join(daemon, "lock")):  # another program may have its port by now
        return {"error": "the node is not running; turns are stored after `mnemesh up`"}
    scheme, _, address = read("http").partition("://")
    host, _, port = address.rpartition(":")
    token = os.environ.get("MNEMESH_TOKEN") or read("credential")
    content = json.dumps(body).encode()
    head = (
        f"POST /api/context HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n"
        f"Content-Type: application/json\r\nContent-Length: {len(content)}\r\n\r\n"
    )
    deadline = time.monotonic() + WAIT_S
    # As bytes, the host needs no IDNA codec, which takes 2 ms to import.
    connection = socket.create_connection((host.strip("[]").encode(), int(port)), WAIT_S)  # type: ignore[arg-type]
    try:
        if scheme == "https":
            connection = with_tls(connection, read("http.crt"))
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


def with_tls(connection: socket.socket, certificate: str) -> socket.socket:
    """The connection with TLS that trusts only the node's certificate."""
    import ssl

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
