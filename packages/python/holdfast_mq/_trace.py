"""Continues traces, if the program has imported OpenTelemetry."""

import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ._message import Message


def continue_trace(messages: Sequence[Message]) -> AbstractContextManager[None]:
    """Makes the message's trace the current one. A batch has no single trace, and gets none.

    The headers are passed too, for other propagators than W3C's, such as B3.
    """
    if "opentelemetry.trace" not in sys.modules:
        return nullcontext()
    return _attached({**messages[0].headers, **messages[0].trace} if len(messages) == 1 else {})


@contextmanager
def _attached(fields: Mapping[str, str]) -> Iterator[None]:
    from opentelemetry import context, propagate

    token = context.attach(propagate.extract(fields))
    try:
        yield
    finally:
        context.detach(token)


def with_trace(headers: Mapping[str, object] | None) -> dict[str, object]:
    """Returns the headers of an outgoing message, with those of the current trace added."""
    fields: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:
        from opentelemetry import propagate

        propagate.inject(fields)
    return {**fields, **(headers or {})}
