"""The remote embedder against a server with limits, a private certificate or a proxy."""

from __future__ import annotations

import base64
import ipaddress
import json
import ssl
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import httpx
import numpy as np
import pytest
import trio
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from node.config.load import parse_config
from node.embed.choose import open_embedder
from node.embed.embedder import EmbeddingFailed, EmbeddingUnavailable, embed_each
from storage.errors import StartRefused
from tests.support.embedding_server import EmbeddingServer, embedding_server, vector_of

NOTES = [f"note {number}" for number in range(70)]


@pytest.mark.slow
@pytest.mark.parametrize(
    "limits",
    [
        {},
        {"max_texts": 32, "max_tokens": 512, "status": 413, "message": ""},
        {"max_texts": 10, "max_tokens": 128, "status": 422, "message": "more than 128 tokens"},
        {"max_tokens": 512, "status": 500, "message": "input is too large to process"},
        {"max_texts": 1, "message": "bad request"},
        {"max_request_tokens": 100},
    ],
)
async def test_every_text_gets_a_vector_within_the_limits_of_the_server(
    limits: dict[str, Any],
) -> None:
    texts = [*NOTES[:40], "harbour " * 5_400, *NOTES[40:], "東京都 " * 100_000]
    with embedding_server(**limits) as server:
        async with server.embedder() as embedder:
            vectors = await embedder.embed(texts)
    expected = np.array([vector_of(text, 64) for text in texts])
    np.testing.assert_allclose(
        np.delete(vectors, [40, 71], 0), np.delete(expected, [40, 71], 0), 1e-6
    )
    assert ((vectors * expected).sum(axis=1) > 0.2).all()
    assert len(server.requests) < 3 * len(texts)


async def test_a_text_that_fits_is_sent_whole_and_a_longer_one_is_sampled_to_its_end() -> None:
    fits, long = "tea " * 8_000, "passage: " + "tea " * 10_000 + "biscuits"
    with embedding_server() as server:
        async with server.embedder() as embedder:
            await embedder.embed([fits])
            await embedder.embed([long])
    first, *_, last = (each.body["input"][0] for each in server.requests)
    assert first == fits
    assert (last[:9], last[-8:]) == ("passage: ", "biscuits")


async def test_a_refused_text_fails_alone_and_is_not_quoted() -> None:
    texts = dict(enumerate(NOTES)) | {17: "a secret", 66: "another secret"}
    with embedding_server(forbidden="secret") as server:
        async with server.embedder() as embedder:
            vectors, errors = await embed_each(embedder, texts)
    assert {at: str(error) for at, error in errors.items()} == dict.fromkeys(
        (17, 66), "the embedding server refused this text with status 400"
    )
    assert vectors.keys() == texts.keys() - errors.keys()
    np.testing.assert_allclose(vectors[67], vector_of(texts[67], 64), 1e-6)


async def test_a_server_that_refuses_everything_is_at_fault_and_not_the_texts() -> None:
    with embedding_server(max_texts=0) as server:
        async with server.embedder() as embedder:
            with pytest.raises(EmbeddingFailed, match=r"400 even to one short word"):
                await embedder.embed(NOTES)
    assert len(server.requests) == 3


async def test_a_model_of_variable_size_is_asked_for_the_configured_one() -> None:
    with embedding_server(dimension=3_072) as server:
        async with server.embedder(dimension=256) as embedder:
            assert (await embedder.embed(NOTES)).shape == (70, 256)


@pytest.mark.parametrize("status", [400, 422, 500])
async def test_a_model_of_fixed_size_is_not_asked_again(status: int) -> None:
    with embedding_server(takes_dimensions=False, status=status) as server:
        async with server.embedder() as embedder:
            await embedder.embed(["first"])
            server.requests.clear()
            await embedder.embed(["second"])
        assert ["dimensions" in each.body for each in server.requests] == [False]
        async with server.embedder(dimension=8) as embedder:
            with pytest.raises(EmbeddingFailed, match="sent 64 dimensions"):
                await embedder.embed(["third"])


@pytest.mark.parametrize("end", ["", "/", "/embeddings"])
async def test_an_azure_address_keeps_its_query_and_gets_its_key_header(end: str) -> None:
    path, query = "/openai/deployments/my%2Fmodel", "?api-version=2024-10-21&x=a%20b"
    with embedding_server() as server:
        async with server.embedder(
            base_url=server.url + path + end + query, api_key_env="KEY", environ={"KEY": "s3cret"}
        ) as embedder:
            await embedder.embed(["tea"])
    (request,) = server.requests
    assert (request.target, request.headers["api-key"]) == (f"{path}/embeddings{query}", "s3cret")


def private_tls(folder: Path) -> ssl.SSLContext:
    """A server context whose self-signed certificate is `folder`/ca.pem."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string("CN=company")
    address = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
    certificate = (
        x509.CertificateBuilder(name, name, key.public_key(), 1, now, now + timedelta(days=1))
        .add_extension(address, critical=False)
        .sign(key, hashes.SHA256())
    )
    pem, plain = serialization.Encoding.PEM, serialization.NoEncryption()
    (folder / "ca.pem").write_bytes(certificate.public_bytes(pem))
    (folder / "key.pem").write_bytes(
        key.private_bytes(pem, serialization.PrivateFormat.PKCS8, plain)
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "ca.pem", folder / "key.pem")
    return context


async def embed_with(**keys: str) -> np.ndarray:
    """Embed a text with these keys in the section `embedding`."""
    section = {"provider": "remote", "model": "m", "dimensions": 64, **keys}
    settings = parse_config({"embedding": section}, {}).config.embedding.settings()
    with trio.fail_after(60):
        async with open_embedder(settings, {}) as embedder:
            return await embedder.embed(["tea"])


async def test_a_private_authority_is_trusted_only_when_it_is_configured(tmp_path: Path) -> None:
    with embedding_server(private_tls(tmp_path)) as server:
        with pytest.raises(EmbeddingUnavailable, match=r"not trusted: .*embedding\.ca_file"):
            await embed_with(base_url=server.url)
        assert (await embed_with(base_url=server.url, ca_file=f"{tmp_path}/ca.pem")).shape == (
            1,
            64,
        )


async def test_requests_go_through_the_configured_proxy(tmp_path: Path) -> None:
    heads: list[bytes] = []

    async def copy(source: trio.SocketStream, target: trio.SocketStream) -> None:
        with suppress(trio.BrokenResourceError):
            async for data in source:
                await target.send_all(data)

    async def tunnel(client: trio.SocketStream) -> None:
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            head += await client.receive_some()
        heads.append(head)
        async with await trio.open_tcp_stream("127.0.0.1", int(address.split(":")[1])) as upstream:
            await client.send_all(b"HTTP/1.1 200 OK\r\n\r\n")
            async with trio.open_nursery() as both:
                both.start_soon(copy, client, upstream)
                both.start_soon(copy, upstream, client)

    with embedding_server(private_tls(tmp_path)) as server:
        address = server.url.removeprefix("https://")
        async with trio.open_nursery() as nursery:
            listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
            await nursery.start(trio.serve_listeners, tunnel, listeners)
            proxy = f"http://ann:pw@127.0.0.1:{listeners[0].socket.getsockname()[1]}"
            await embed_with(base_url=server.url, ca_file=f"{tmp_path}/ca.pem", proxy=proxy)
            nursery.cancel_scope.cancel()
    (head,) = heads
    assert head.startswith(f"CONNECT {address} ".encode())
    assert base64.b64encode(b"ann:pw") in head


@pytest.mark.parametrize(
    ("key", "value", "reason"),
    [
        ("ca_file", "{}/none.pem", "No such file"),
        ("ca_file", "{}/text.pem", "has no PEM certificate"),
        ("proxy", "ftp://ann:hunter2@127.0.0.1", "must start with http"),
        ("proxy", "http://ann:hunter2/x@127.0.0.1", "not a valid URL"),
    ],
)
async def test_an_unusable_setting_is_named(
    tmp_path: Path, key: str, value: str, reason: str
) -> None:
    (tmp_path / "text.pem").write_text("text")
    with (
        embedding_server() as server,
        pytest.raises(StartRefused, match=rf"^embedding\.{key}.*{reason}") as caught,
    ):
        await embed_with(base_url=server.url, **{key: value.format(tmp_path)})
    assert "hunter2" not in str(caught.value)


async def embed_at_once(texts, answer):
    """Each caller's result from a server that takes a second, and the requests in each second."""
    results, sizes = {}, {}

    async def respond(request):
        body = json.loads(request.content)
        sizes.setdefault(trio.current_time(), []).append(len(body["input"]))
        await trio.sleep(1)
        status, value = answer(body)
        return httpx.Response(status, json=value)

    async def call(text):
        try:
            vectors, errors = await embed_each(embedder, {text: text})
            results.update(vectors | errors)
        except EmbeddingUnavailable as error:
            results[text] = error

    opened = EmbeddingServer(url="http://127.0.0.1").embedder(
        transport=httpx.MockTransport(respond)
    )
    async with opened as embedder, trio.open_nursery() as nursery:
        for text in texts:
            nursery.start_soon(call, text)
    return results, [*sizes.values()]


async def test_concurrent_callers_share_requests(autojump_clock) -> None:
    results, rounds = await embed_at_once(NOTES, EmbeddingServer().answer)
    assert len(rounds) <= 2
    assert sum(map(len, rounds)) <= 9
    for text in NOTES:
        np.testing.assert_allclose(results[text], vector_of(text, 64), 1e-6)


async def test_a_refused_text_does_not_fail_those_who_share_its_request(autojump_clock) -> None:
    results, _ = await embed_at_once(NOTES, EmbeddingServer(forbidden="note 33").answer)
    assert [text for text in NOTES if isinstance(results[text], Exception)] == ["note 33"]


async def test_those_who_share_a_request_share_its_outage(autojump_clock) -> None:
    results, rounds = await embed_at_once(NOTES, lambda _: (503, {}))
    assert {str(results[text]) for text in NOTES} == {"the embedding server answered 503"}
    assert sum(map(len, rounds)) < len(NOTES)
