"""The calls of the clients as spans of OpenTelemetry."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator

import pytest
import trio
from opentelemetry import trace
from opentelemetry.sdk.trace import ReadableSpan, TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from mnemesh.client import AsyncClient, BlockingClient, ClientError, spans
from tests.support.port import Port, port
from tests.support.services import edge

__all__ = ["edge", "port"]

pytestmark = [pytest.mark.postgres, pytest.mark.slow]  # the default tier lacks the SDK

WITHOUT_TRACING = """
import sys
from mnemesh import BlockingClient

BlockingClient(sys.argv[1]).ping()
print([name for name in sys.modules if "opentelemetry" in name or name.endswith(".spans")])
"""


class Traces:
    def __init__(self) -> None:
        self._exporter = InMemorySpanExporter()
        self.provider = TracerProvider()
        self.provider.add_span_processor(SimpleSpanProcessor(self._exporter))
        self.tracer = self.provider.get_tracer("shop")

    @property
    def spans(self) -> tuple[ReadableSpan, ...]:
        return self._exporter.get_finished_spans()

    def of(self, operation: str) -> ReadableSpan:
        (span,) = (each for each in self.spans if each.name == f"mnemesh {operation}")
        return span


@pytest.fixture
def traces(monkeypatch: pytest.MonkeyPatch) -> Iterator[Traces]:
    """A process can set its provider only once, so the guide's example tests that."""
    monkeypatch.delenv("OTEL_SDK_DISABLED", raising=False)
    found = Traces()
    monkeypatch.setattr(spans, "_tracer", found.tracer)
    yield found
    found.provider.shutdown()


async def test_a_call_of_each_client_is_a_child_of_the_current_span(
    port: Port, traces: Traces
) -> None:
    address = f"unix:{port.path}"

    async def with_asyncio() -> None:
        async with AsyncClient(address) as client:
            await client.recall("tides")

    def without_trio() -> None:
        with BlockingClient(address) as client:
            client.api.list_agents()
            client.run(lambda each: each.list())
        asyncio.run(with_asyncio())

    with traces.tracer.start_as_current_span("answer") as parent:
        async with port.client() as client:
            await client.ping()
        await trio.to_thread.run_sync(without_trio)

    for operation in ("health", "list_agents", "list", "recall"):
        assert traces.of(operation).parent == parent.get_span_context()
        assert traces.of(operation).kind == trace.SpanKind.CLIENT


async def test_spans_have_counts_and_neither_texts_nor_users(port: Port, traces: Traces) -> None:
    async with port.client() as client:
        ann = client.for_user("ann-4711")
        await ann.remember("Ann avoids walnuts", tags=["walnuts"], metadata={"walnuts": [1]})
        await ann.remember_batch(["Ann sails", "Ann rows"])
        found = await ann.recall("walnuts")
        context = await ann.context("walnuts", session="walnuts")

    assert (traces.of("remember_batch").attributes or {})["mnemesh.request.memories"] == 2
    assert (traces.of("recall").attributes or {})["mnemesh.result.results"] == len(found.hits) > 0
    assert (traces.of("context").attributes or {})["mnemesh.result.tokens"] == context.tokens > 0
    exported = "".join(each.to_json() for each in traces.spans)
    assert "walnuts" not in exported
    assert "ann-4711" not in exported


async def test_a_failed_call_has_the_code_of_its_error_and_no_message(
    port: Port, traces: Traces
) -> None:
    async with port.client() as client:
        with pytest.raises(ClientError, match="walnuts") as refused:
            await client.api.get_agent("walnuts")

    span = traces.of("get_agent")
    assert span.status.status_code == trace.StatusCode.ERROR
    assert (span.attributes or {})["error.type"] == refused.value.code
    assert "walnuts" not in span.to_json()
    assert not span.events


async def test_a_cancelled_call_ends_its_span_without_an_error(port: Port, traces: Traces) -> None:
    async with port.client() as client:
        with trio.move_on_after(0):
            await client.recall("tides")

    assert traces.of("recall").status.status_code == trace.StatusCode.UNSET


async def test_a_program_without_opentelemetry_imports_nothing_for_it(port: Port) -> None:
    command = [sys.executable, "-c", WITHOUT_TRACING, f"unix:{port.path}"]
    done = await trio.run_process(command, capture_stdout=True)
    assert done.stdout == b"[]\n"
