"""Reports a call as a span of OpenTelemetry. Only a program that has imported that gets here.

Traces leave the machine and no erasure reaches them, so a span has only the names of operations,
fields and error codes, and counts. It has no message of an error, which may quote an argument.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import msgspec
from opentelemetry import trace

from mnemesh.client.exceptions import ClientError
from mnemesh.versions import VERSION

COUNTS: Final = ("tokens", "omitted")
"""The numbers that a span takes from a result, beside the lengths of its lists."""

_tracer: Final = trace.get_tracer("mnemesh", VERSION)  # it follows a provider that is set later


async def in_span(
    operation: str, fields: Mapping[str, Any], call: Callable[[], Awaitable[Any]]
) -> Any:
    """The result of `call`, in a child of the caller's current span."""
    with _tracer.start_span(
        f"mnemesh {operation}",
        kind=trace.SpanKind.CLIENT,
        attributes={"db.system.name": "mnemesh", "db.operation.name": operation},
        record_exception=False,
        set_status_on_exception=False,
    ) as span:
        if not span.is_recording():
            return await call()
        span.set_attributes(_counts_of_request(fields))
        try:
            result = await call()
        except Exception as error:
            code = error.code if isinstance(error, ClientError) else type(error).__name__
            span.set_attribute("error.type", code)
            span.set_status(trace.StatusCode.ERROR)
            raise
        span.set_attributes(_counts_of_result(result))
        return result


def _counts_of_request(fields: Mapping[str, Any]) -> dict[str, int]:
    lengths = _lengths_of_lists(fields)
    return {f"mnemesh.request.{name}": length for name, length in lengths.items() if length}


def _counts_of_result(result: object) -> dict[str, int]:
    if isinstance(result, list):
        return {"mnemesh.result.lines": len(result)}
    if not isinstance(result, msgspec.Struct):
        return {}
    values = msgspec.structs.astuple(result)
    fields = dict(zip(result.__struct_encode_fields__, values, strict=True))
    numbers = {name: fields[name] for name in COUNTS if isinstance(fields.get(name), int)}
    counts = numbers | _lengths_of_lists(fields)
    return {f"mnemesh.result.{name}": count for name, count in counts.items()}


def _lengths_of_lists(fields: Mapping[str, Any]) -> dict[str, int]:
    return {name: len(value) for name, value in fields.items() if isinstance(value, list | tuple)}
