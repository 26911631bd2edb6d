"""An address that redirects, or whose certificate is not trusted, gives an error that says so."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest
from click.testing import CliRunner

from node.cli import failover
from node.cli.main import cli
from tests.support.https import make_certificate
from tests.support.scripted_node import a_node_that_says

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def no_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failover.time, "sleep", lambda _: pytest.fail("the request was retried"))


@pytest.mark.parametrize("urls", ["{0}", "{0},{0}/other"])
@pytest.mark.parametrize(("command", "status"), [("export", 301), ("export", 308), ("list", 302)])
def test_a_redirect_is_an_error(command: str, status: int, urls: str) -> None:
    with a_node_that_says([(status, [{"moved": True}])] * 2) as (url, _):
        done = CliRunner().invoke(cli, [command, "--url", urls.format(url)])
    assert done.exit_code != 0
    assert done.stdout == ""
    assert f"{url}: it redirects to /moved (HTTP {status})" in done.stderr


@pytest.mark.parametrize("urls", ["{0}", "{0},{0}/other"])
@pytest.mark.parametrize("command", ["export", "list"])
def test_an_untrusted_certificate_is_named(tmp_path: Path, command: str, urls: str) -> None:
    make_certificate(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "web.pem", tmp_path / "web.key")
    with a_node_that_says([], tls) as (url, _):
        done = CliRunner().invoke(cli, [command, "--url", urls.format(url)])
    assert done.exit_code != 0
    assert f"{url}: its certificate is not trusted: self-signed certificate" in done.stderr
