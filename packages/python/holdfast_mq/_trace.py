"""Continues traces, if the program has imported OpenTelemetry."""

import sys
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext


def continue_trace(fields: Mapping[str, str]) -> AbstractContextManager[None]:
    if not fields or "opentelemetry.trace" not in sys.modules:
        return nullcontext()
    return _attached(fields)


@contextmanager
def _attached(fields: Mapping[str, str]) -> Iterator[None]:
    from opentelemetry import context, propagate

    token = context.attach(propagate.extract(fields))
    try:
        yield
    finally:
        context.detach(token)


def with_trace(headers: Mapping[str, str] | None) -> dict[str, str]:
    """Returns the headers of an outgoing message."""
    fields: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:
        from opentelemetry import propagate

        propagate.inject(fields)
    return fields | dict(headers or {})
