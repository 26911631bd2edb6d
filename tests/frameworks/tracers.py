"""OpenInference for each framework. Its spans stay in the process."""

from __future__ import annotations

import os
from pkgutil import resolve_name

INSTRUMENTORS = {
    "crewai": "crewai:CrewAIInstrumentor",
    "google_adk": "google_adk:GoogleADKInstrumentor",
    "langgraph": "langchain:LangChainInstrumentor",
    "openai_agents": "openai_agents:OpenAIAgentsInstrumentor",
}


class Tracer:
    def __init__(self, framework):
        from opentelemetry import trace
        from opentelemetry.sdk.trace import TracerProvider
        from opentelemetry.sdk.trace.export import SimpleSpanProcessor
        from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

        del os.environ["OTEL_SDK_DISABLED"]  # each framework's telemetry has its own switch too
        self._framework = framework
        self._provider = TracerProvider()
        self._spans = InMemorySpanExporter()
        if framework == "agent_framework":  # it makes the spans, and OpenInference converts them
            module = "openinference.instrumentation.agent_framework"
            converter = resolve_name(f"{module}:AgentFrameworkToOpenInferenceProcessor")
            self._provider.add_span_processor(converter())
            trace.set_tracer_provider(self._provider)
        self._provider.add_span_processor(SimpleSpanProcessor(self._spans))

    def start(self):
        if self._framework == "agent_framework":
            resolve_name("agent_framework.observability:enable_instrumentation")(force=True)
            return
        self._instrumentor().instrument(tracer_provider=self._provider)
        if self._framework == "openai_agents":  # only now that the SDK's own exporter is replaced
            resolve_name("agents:set_tracing_disabled")(False)

    def stop(self):
        if self._framework == "agent_framework":
            resolve_name("agent_framework.observability:disable_instrumentation")()
            return
        if self._framework == "openai_agents":
            resolve_name("agents:set_tracing_disabled")(True)
        self._instrumentor().uninstrument()

    def take_kinds(self):
        """OpenInference's kinds of the framework's spans that have ended since the last call."""
        spans = [x for x in self._spans.get_finished_spans() if not x.name.startswith("mnemesh ")]
        self._spans.clear()
        return [each.attributes.get("openinference.span.kind") for each in spans]

    def _instrumentor(self):
        return resolve_name(f"openinference.instrumentation.{INSTRUMENTORS[self._framework]}")()
