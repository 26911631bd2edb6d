"""Embedders: shapes, ids, refusals, and no network access of the local ones."""

from __future__ import annotations

import ctypes
import json
import shutil
import socket
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import httpx
import numpy as np
import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st
from hypothesis.extra.numpy import arrays

from node.embed.choose import PrecomputedEmbedder, open_embedder
from node.embed.embedder import (
    BATCH_CHARACTERS,
    LONG_CHARACTERS,
    MAX_TEXTS,
    BundledEmbedder,
    EmbeddingFailed,
    EmbeddingUnavailable,
    batches,
    bundled_tokenizer,
    check_texts,
    client_vector,
    load_bundled,
    make_model_id,
    unit_rows,
)
from node.embed.remote import RemoteEmbedder, open_remote
from node.embed.settings import EmbeddingSettings
from storage.errors import InvalidInput, StartRefused


@pytest.fixture(scope="module")
def bundled() -> BundledEmbedder:
    return load_bundled()


# the bundled model


def test_bundled_model_id_is_stable(bundled: BundledEmbedder) -> None:
    assert bundled.model_id == "wordllama-l2-supercat@256#d074a04937a68e8f"


async def test_bundled_vectors_are_unit_rows(bundled: BundledEmbedder) -> None:
    with trio.fail_after(60):
        vectors = await bundled.embed(["a cat sat", "東京", "!"])
    assert (vectors.shape, vectors.dtype) == ((3, 256), np.dtype(np.float32))
    np.testing.assert_allclose(np.linalg.norm(vectors, axis=1), 1, atol=1e-6)


async def test_bundled_no_texts_give_no_rows(bundled: BundledEmbedder) -> None:
    assert (await bundled.embed([])).shape == (0, 256)


async def test_bundled_near_meaning_is_nearer(bundled: BundledEmbedder) -> None:
    with trio.fail_after(60):
        cat, kitten, tax = await bundled.embed(
            ["the cat sleeps", "a kitten is sleeping", "quarterly tax report"]
        )
    assert cat @ kitten > cat @ tax + 0.2


async def test_bundled_result_does_not_depend_on_the_batch(bundled: BundledEmbedder) -> None:
    texts = [f"sentence number {n} about gossip" for n in range(9)]
    with trio.fail_after(60):
        together = await load_bundled(batch_size=4).embed(texts)
        alone = np.concatenate([await bundled.embed([text]) for text in texts])
    np.testing.assert_array_equal(together, alone)


async def test_bundled_represents_a_long_text_by_its_parts(bundled: BundledEmbedder) -> None:
    sentence = "The train to Hamburg leaves at nine. "
    long = (sentence * 5_000)[:-1]
    assert len(long) > LONG_CHARACTERS
    once, often = await bundled.embed([sentence.strip(), long])
    assert once @ often == pytest.approx(1, abs=1e-3)


async def test_parts_of_a_long_text_are_near_the_whole(bundled: BundledEmbedder) -> None:
    """A text of 1 MB takes no longer than one of 64 KiB."""
    pages = [file.read_text("utf-8") for file in sorted(Path(__file__).parents[1].rglob("*.py"))]
    long = " ".join(pages)[: 4 * LONG_CHARACTERS]
    pieces = [long[at : at + 4_096] for at in range(0, len(long), 4_096)]
    whole = (await bundled.embed(pieces)).mean(axis=0)
    (parts,) = await bundled.embed([long])
    assert len(long) > 2 * LONG_CHARACTERS
    assert parts @ whole / np.linalg.norm(whole) > 0.97


@pytest.mark.slow
async def test_bundled_vectors_equal_the_packages_own(bundled: BundledEmbedder) -> None:
    texts = ["a cat sat on the mat", "forget what I said", "東京 v1.2.3"]
    script = (
        "import json, pathlib, sys, wordllama;"
        "folder = pathlib.Path(wordllama.__file__).parent;"
        "model = wordllama.WordLlama.load(cache_dir=folder, disable_download=True);"
        "print(json.dumps(model.embed(json.loads(sys.argv[1]), norm=True).tolist()))"
    )
    with trio.fail_after(60):
        done = await trio.run_process(
            [sys.executable, "-c", script, json.dumps(texts)],
            capture_stdout=True,
            stderr=subprocess.DEVNULL,
        )
        vectors = await bundled.embed(texts)
    np.testing.assert_allclose(vectors, np.asarray(json.loads(done.stdout)), atol=1e-5)


async def test_bundled_loads_and_embeds_without_a_socket(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_args: object, **_kwargs: object) -> None:
        raise AssertionError("a socket was opened")

    monkeypatch.setattr(socket, "socket", refuse)
    monkeypatch.setattr(socket, "create_connection", refuse)
    monkeypatch.setattr(socket, "getaddrinfo", refuse)
    with trio.fail_after(60):
        vectors = await load_bundled().embed(["offline"])
    assert vectors.shape == (1, 256)


@pytest.mark.slow
def test_bundled_imports_no_http_client_and_no_package_code() -> None:
    script = (
        "import sys; from node.embed.embedder import load_bundled; load_bundled();"
        "print(sorted({'requests', 'wordllama', 'huggingface_hub'} & set(sys.modules)))"
    )
    done = subprocess.run(
        [sys.executable, "-c", script],
        capture_output=True,
        text=True,
        check=True,
        timeout=60,
        cwd=Path(__file__).parents[3],
    )
    assert done.stdout.strip() == "[]"


def test_bundled_names_a_missing_file(tmp_path: Path) -> None:
    with pytest.raises(StartRefused, match=r"l2_supercat_256\.safetensors is missing.*0\.3\.9"):
        load_bundled(folder=tmp_path)


def test_bundled_refuses_damaged_weights(tmp_path: Path) -> None:
    (tmp_path / "weights").mkdir()
    (tmp_path / "tokenizers").mkdir()
    (tmp_path / "weights" / "l2_supercat_256.safetensors").write_bytes(b"\xff" * 64)
    (tmp_path / "tokenizers" / "l2_supercat_tokenizer_config.json").write_text("{}")
    with pytest.raises(StartRefused, match="is damaged"):
        load_bundled(folder=tmp_path)


@pytest.mark.parametrize("text", ["", "  \n"])
async def test_a_blank_text_is_named_by_position(bundled: BundledEmbedder, text: str) -> None:
    with pytest.raises(InvalidInput, match=r"^texts\[1\] "):
        await bundled.embed(["fine", text])


# shared checks


def test_texts_above_the_limit_are_refused() -> None:
    with pytest.raises(InvalidInput, match=f"at most {MAX_TEXTS}"):
        check_texts(["x"] * (MAX_TEXTS + 1))


def test_one_bare_text_is_no_list() -> None:
    with pytest.raises(InvalidInput, match="list of strings"):
        check_texts("abc")


@given(st.lists(st.text(max_size=20), max_size=30), st.integers(1, 7))
def test_always_batches_keep_order_and_size(texts: list[str], size: int) -> None:
    cut = list(batches(texts, size))
    assert [text for batch in cut for text in batch] == texts
    assert all(1 <= len(batch) <= size for batch in cut)


def test_long_texts_get_batches_of_their_own() -> None:
    long = "x" * BATCH_CHARACTERS
    assert [len(batch) for batch in batches([long, "a", "b", long], 10)] == [1, 2, 1]


@given(arrays(np.float32, (3, 5), elements=st.floats(-(2.0**126), 2.0**126, width=32)))
def test_always_unit_rows_are_unit_or_refused(raw: Any) -> None:
    if (raw == 0).all(axis=1).any():
        with pytest.raises(EmbeddingFailed):
            unit_rows(raw, (3, 5))
    else:
        rows = unit_rows(raw, (3, 5))
        np.testing.assert_allclose(np.linalg.norm(rows, axis=1), 1, atol=1e-5)


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ([1.0, 2.0], "vector has 2 dimensions, but model mine@3#precomputed has 3"),
        ([[1.0], [2.0], [3.0]], "vector has 3 dimensions"),
        ([1.0, 2.0, float("nan")], "vector must be finite and not zero"),
        ([1.0, 2.0, float("inf")], "vector must be finite and not zero"),
        ([0.0, 0.0, 0.0], "vector must be finite and not zero"),
    ],
)
def test_a_bad_client_vector_is_refused(value: object, reason: str) -> None:
    with pytest.raises(InvalidInput, match=reason):
        client_vector(PrecomputedEmbedder("mine", 3), np.asarray(value, np.float32))


def test_a_client_vector_gets_length_1() -> None:
    vector = client_vector(PrecomputedEmbedder("mine", 3), np.asarray([3, 0, 4], np.float32))
    np.testing.assert_allclose(vector, [0.6, 0.0, 0.8], atol=1e-7)


@pytest.mark.parametrize("name", ["", "a b", "a@b", "a#b", "x" * 129, "-a"])
def test_unusable_model_name_is_refused(name: str) -> None:
    with pytest.raises(StartRefused, match=r"embedding\.model"):
        make_model_id(name, 3, "d")


# precomputed


async def test_precomputed_has_no_model_to_embed_with() -> None:
    embedder = PrecomputedEmbedder("mine", 12)
    assert embedder.model_id == "mine@12#precomputed"
    with pytest.raises(
        InvalidInput, match=r"embedding is required: .* send a 12-dimensional vector"
    ):
        await embedder.embed(["text"])


# remote

Handler = Callable[[httpx.Request], httpx.Response]


def answer(vectors: list[list[float]], order: Sequence[int] | None = None) -> httpx.Response:
    places = order or range(len(vectors))
    data = [{"index": at, "embedding": vectors[at]} for at in places]
    return httpx.Response(200, json={"data": data, "model": "m"})


async def ask(
    handler: Handler, texts: Sequence[str], *, environ: dict[str, str] | None = None, **options: Any
) -> Any:
    settings: dict[str, Any] = {
        "base_url": "http://embed.test/v1",
        "model": "m",
        "dimension": 2,
        "api_key_env": None,
        "environ": environ or {},
        "transport": httpx.MockTransport(handler),
    }
    async with open_remote(**(settings | options)) as embedder:
        return await embedder.embed(texts)


async def test_remote_asks_in_the_expected_form() -> None:
    seen: list[httpx.Request] = []

    def handler(request: httpx.Request) -> httpx.Response:
        seen.append(request)
        return answer([[1, 0]])

    await ask(handler, ["hello"], environ={"KEY": "s3cret"}, api_key_env="KEY")
    assert str(seen[0].url) == "http://embed.test/v1/embeddings"
    assert seen[0].headers["authorization"] == "Bearer s3cret"
    assert json.loads(seen[0].content) == {
        "model": "m",
        "input": ["hello"],
        "encoding_format": "float",
        "dimensions": 2,
    }


async def test_remote_restores_the_order_and_normalises() -> None:
    vectors = await ask(lambda _: answer([[3, 0], [0, 5]], order=[1, 0]), ["a", "b"])
    np.testing.assert_allclose(vectors, [[1, 0], [0, 1]])


async def test_remote_cuts_batches() -> None:
    sizes: list[int] = []

    def handler(request: httpx.Request) -> httpx.Response:
        count = len(json.loads(request.content)["input"])
        sizes.append(count)
        return answer([[1, 0]] * count)

    vectors = await ask(handler, list("abcde"), batch_size=2)
    assert (sizes, vectors.shape) == ([2, 2, 1], (5, 2))


@pytest.mark.parametrize("status", [429, 500, 503])
async def test_remote_tries_again_and_succeeds(status: int, autojump_clock: object) -> None:
    answers = [httpx.Response(status), httpx.Response(status), answer([[1, 0]])]
    assert (await ask(lambda _: answers.pop(0), ["a"])).shape == (1, 2)


async def test_remote_gives_up_after_four_tries(autojump_clock: object) -> None:
    calls: list[int] = []

    def handler(_: httpx.Request) -> httpx.Response:
        calls.append(1)
        raise httpx.ConnectError("no")

    with pytest.raises(EmbeddingUnavailable, match="could not be reached"):
        await ask(handler, ["a"])
    assert len(calls) == 4


async def test_remote_waits_as_long_as_the_server_asks(autojump_clock: object) -> None:
    answers = [httpx.Response(429, headers={"retry-after": "7"}), answer([[1, 0]])]
    before = trio.current_time()
    await ask(lambda _: answers.pop(0), ["a"])
    assert 7 <= trio.current_time() - before < 8


@pytest.mark.parametrize("status", [301, 401, 403, 404, 407])
async def test_remote_does_not_repeat_a_refusal_nor_its_text(status: int) -> None:
    calls: list[int] = []

    def handler(_: httpx.Request) -> httpx.Response:
        calls.append(1)
        return httpx.Response(status, text="you sent: secret memory")

    with pytest.raises(EmbeddingFailed) as caught:
        await ask(handler, ["secret memory"])
    assert len(calls) == 1
    assert "secret" not in str(caught.value)


async def test_remote_names_the_settings_that_cause_a_404() -> None:
    with pytest.raises(EmbeddingFailed, match=r"embedding\.base_url and embedding\.model"):
        await ask(lambda _: httpx.Response(404), ["a"])


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"[]",
        b"{}",
        b'{"data": 3}',
        b'{"data": [null]}',
        b'{"data": [{"embedding": "AAAA"}]}',
        b'{"data": [{"embedding": [1]}]}',
        b'{"data": [{"embedding": [1, 0, 0]}]}',
        b'{"data": [{"embedding": [0, 0]}]}',
        b'{"data": [{"embedding": [NaN, 0]}]}',
        b'{"data": [{"embedding": [1, 0], "index": 1}]}',
        b'{"data": [{"embedding": [1, 0], "index": true}]}',
        b'{"data": [{"embedding": [%d, 0]}]}' % 10**400,
        b'{"data": []}',
        b"[" * 60_000,
        b" " * 100_000,
    ],
)
async def test_remote_refuses_a_malformed_answer(body: bytes) -> None:
    with pytest.raises(EmbeddingFailed):
        await ask(lambda _: httpx.Response(200, content=body), ["a"])


async def test_remote_names_both_dimensions() -> None:
    with pytest.raises(EmbeddingFailed, match=r"sent 3 dimensions, but embedding\.dimensions is 2"):
        await ask(lambda _: answer([[1, 0, 0]]), ["a"])


@pytest.mark.parametrize("environ", [{}, {"KEY": " "}, {"KEY": "a\nb"}, {"KEY": "ключ"}])
async def test_remote_names_the_key_variable(environ: dict[str, str]) -> None:
    with pytest.raises(StartRefused, match=r"embedding\.api_key_env: KEY"):
        await ask(lambda _: answer([[1, 0]]), ["a"], environ=environ, api_key_env="KEY")


@pytest.mark.parametrize("url", ["ftp://x/v1", "embed.test", "http://", "http://u:p@x/v1"])
async def test_remote_refuses_an_unusable_url(url: str) -> None:
    with pytest.raises(StartRefused, match=r"embedding\.base_url"):
        await ask(lambda _: answer([[1, 0]]), ["a"], base_url=url)


async def test_remote_speaks_to_a_real_server() -> None:
    async def serve(stream: trio.SocketStream) -> None:
        request = b""
        while b"\r\n\r\n" not in request or not request.endswith(b"}"):
            request += await stream.receive_some(65536)
        body = json.dumps({"data": [{"index": 0, "embedding": [0.0, 2.0]}]}).encode()
        head = b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\nconnection: close\r\n\r\n" % len(body)
        await stream.send_all(head + body)

    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            listeners = await nursery.start(
                trio.serve_listeners, serve, await trio.open_tcp_listeners(0, host="127.0.0.1")
            )
            port = listeners[0].socket.getsockname()[1]
            async with open_remote(
                base_url=f"http://127.0.0.1:{port}/v1/",
                model="m",
                dimension=2,
                api_key_env=None,
                environ={},
            ) as embedder:
                np.testing.assert_allclose(await embedder.embed(["a"]), [[0, 1]])
            nursery.cancel_scope.cancel()


# choosing


async def test_default_is_bundled() -> None:
    with trio.fail_after(60):
        async with open_embedder(EmbeddingSettings(), {}) as embedder:
            assert isinstance(embedder, BundledEmbedder)


async def test_remote_is_chosen() -> None:
    settings = EmbeddingSettings(
        provider="remote", model="m", dimensions=2, base_url="http://embed.test/v1"
    )
    async with open_embedder(settings, {}) as embedder:
        assert isinstance(embedder, RemoteEmbedder)
        assert embedder.model_id == "m@2#remote"


@pytest.mark.parametrize(
    "settings, key",
    [
        (EmbeddingSettings(provider="remote", model="m", dimensions=2), "base_url"),
        (EmbeddingSettings(provider="remote", base_url="http://x", dimensions=2), "model"),
        (EmbeddingSettings(provider="remote", base_url="http://x", model="m"), "dimensions"),
        (EmbeddingSettings(provider="precomputed", model="m"), "dimensions"),
        (EmbeddingSettings(provider="precomputed", dimensions=3), "model"),
        (EmbeddingSettings(provider="onnx"), "model"),
    ],
)
async def test_missing_key_is_named(settings: EmbeddingSettings, key: str) -> None:
    with pytest.raises(StartRefused, match=rf"^embedding\.{key} is required for provider"):
        async with open_embedder(settings, {}):
            pytest.fail("it opened")


async def test_contradicting_dimension_is_refused() -> None:
    with pytest.raises(
        StartRefused, match=r"^embedding\.dimensions is 64, but the bundled model has 256$"
    ):
        async with open_embedder(EmbeddingSettings(dimensions=64), {}):
            pytest.fail("it opened")


async def test_onnx_folder_is_chosen(tmp_path: Path) -> None:
    shutil.rmtree(tmp_path)
    settings = EmbeddingSettings(provider="onnx", model=str(tmp_path))
    with pytest.raises(StartRefused, match=r"model\.onnx is missing"):
        async with open_embedder(settings, {}):
            pytest.fail("it opened")


class HeapState(ctypes.Structure):
    """`struct mallinfo2` of glibc."""

    _fields_ = tuple((f"field{number}", ctypes.c_size_t) for number in range(10))


def heap_bytes() -> int:
    """Bytes that are allocated outside of Python's own heap."""
    read = ctypes.CDLL(None).mallinfo2
    read.restype = HeapState
    state = read()
    return int(state.field7 + state.field4)


def test_no_text_stays_in_the_tokenizer() -> None:
    """It kept the first 10,000 texts, 2.8 KiB each, also after their erasure."""
    embedder = load_bundled()
    texts = [
        f"kettle {number} whistles at noon in the kitchen of house {number}"
        for number in range(2_000)
    ]
    embedder._encode(["the first use of the library"])
    before = heap_bytes()
    for start in range(0, len(texts), 100):
        embedder._encode(texts[start : start + 100])
    assert heap_bytes() - before < 1 << 20


@given(st.lists(st.sampled_from([*" \n\t<>▁é東.", "  ", " " * 17, "owl", "<s>"]), min_size=1))
def test_the_tokens_of_cached_words_are_those_of_the_whole_text(parts: list[str]) -> None:
    text = "".join(parts)
    whole = bundled_tokenizer().encode(text, add_special_tokens=False)
    assert load_bundled()._tokens(text) == whole.ids
