"""Translates the parameters of a DSN between libpq and asyncpg.

asyncpg sends every unknown parameter to the server as a setting, whereas libpq refuses it. For
asyncpg, libpq's tuning parameters are dropped. A parameter that asks for a protection which asyncpg
lacks is refused, never ignored.
"""

from __future__ import annotations

import os
import re
import ssl
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import parse_qsl, quote, urlencode

IGNORED: Final = frozenset(
    {
        "client_encoding",
        "fallback_application_name",
        "gssdelegation",
        "keepalives",
        "keepalives_count",
        "keepalives_idle",
        "keepalives_interval",
        "load_balance_hosts",
        "sslcompression",
        "sslsni",
        "tcp_user_timeout",
    }
)
"""The node chooses these itself."""
_VERIFY: Final = "remove it, and authenticate the server with sslmode=verify-full and sslrootcert"
LIMITED: Final = {
    "channel_binding": (("disable", "prefer"), f"{_VERIFY} (a file, or `system`)"),
    "gssencmode": (("disable", "prefer"), "remove it, and encrypt with sslmode"),
    "hostaddr": ((), "give the address as the host"),
    "require_auth": ((), _VERIFY),
    "requirepeer": ((), "remove it, and protect the folder of the socket"),
    "requiressl": (("0",), "use sslmode=require"),
    "sslcertmode": (("allow",), "remove it"),
    "sslcrldir": ((), "use sslcrl"),
}
"""The values of a parameter that ask for nothing, and the remedy for all others."""
FILES: Final = ("sslrootcert", "sslcert", "sslkey", "sslcrl")
OF_LIBPQ: Final = frozenset(
    {
        *IGNORED,
        *LIMITED,
        *FILES,
        "application_name",
        "connect_timeout",
        "dbname",
        "gsslib",
        "host",
        "krbsrvname",
        "options",
        "passfile",
        "password",
        "port",
        "service",
        "ssl_max_protocol_version",
        "ssl_min_protocol_version",
        "sslmode",
        "sslnegotiation",
        "sslpassword",
        "target_session_attrs",
        "user",
    }
)
"""The parameters that libpq reads itself."""


class UnusableParameter(ValueError):
    """A parameter of the DSN cannot be used; the text names it and contains no password."""


def connect_arguments(dsn: str) -> dict[str, Any]:
    """The arguments of asyncpg.connect for a DSN. Raises UnusableParameter, ValueError."""
    address, _, query = dsn.partition("?")
    given = dict(parse_qsl(query, strict_parsing=bool(query)))
    for name, (harmless, remedy) in LIMITED.items():
        if name in given and given.pop(name) not in harmless:
            raise UnusableParameter(f"{name} in database.dsn is not supported: {remedy}")
    arguments: dict[str, Any] = {}
    timeout = given.pop("connect_timeout", "0")
    if not timeout.isdecimal():
        raise UnusableParameter("connect_timeout in database.dsn must be a whole number of seconds")
    if int(timeout):
        arguments["timeout"] = int(timeout)
    if given.get("sslrootcert", os.environ.get("PGSSLROOTCERT")) == "system":
        given |= _system_roots(given.get("sslmode"))
    for name in FILES:
        if name in given and not os.access(given[name], os.R_OK):
            raise UnusableParameter(f"{name} in database.dsn: cannot read the file {given[name]}")
    kept = urlencode({key: given[key] for key in given.keys() - IGNORED}, quote_via=quote)
    return arguments | {"dsn": f"{address}?{kept}" if kept else address}


def libpq_parameters(given: Mapping[str, str]) -> dict[str, str]:
    """The parameters of a DSN for PostgreSQL's tools, which take server settings in `options`."""
    parameters = {name: value for name, value in given.items() if name in OF_LIBPQ}
    settings = {name: value for name, value in given.items() if name not in OF_LIBPQ}
    if "database" in settings:  # asyncpg's other name for it
        parameters.setdefault("dbname", settings.pop("database"))
    if settings:
        options = [parameters["options"]] if "options" in parameters else []
        options += [f"-c {_escaped(name)}={_escaped(value)}" for name, value in settings.items()]
        parameters["options"] = " ".join(options)
    return parameters


def _escaped(text: str) -> str:
    return re.sub(r"[\s\\]", r"\\\g<0>", text)


def _system_roots(sslmode: str | None) -> dict[str, str]:
    """As in libpq, the host name must be verified: anybody can get a public certificate."""
    if sslmode not in (None, "verify-full"):
        raise UnusableParameter("sslrootcert=system in database.dsn requires sslmode=verify-full")
    bundle = ssl.get_default_verify_paths().cafile
    if bundle is None:
        raise UnusableParameter(
            "sslrootcert=system in database.dsn: this machine has no bundle of root certificates; "
            "install ca-certificates or set SSL_CERT_FILE"
        )
    return {"sslmode": "verify-full", "sslrootcert": bundle}
