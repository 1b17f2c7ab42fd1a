"""Lets a received header arrive unchanged when the program passes it on.

A handler gets each header as text, also one that is bytes, a number or repeated. For those, the holdfast binary sends
the real value too. It goes back in a second header, from which the binary or the relay restores the first.
"""

from collections.abc import Iterable, Mapping
from contextvars import ContextVar

_CARRIER_PREFIX = "x-holdfast-typed-"


class ReceivedHeaders(dict[str, str]):
    """The headers of a message that has more than text in them."""

    def __init__(self, texts: Mapping[str, str] | Iterable[tuple[str, str]] = (), values: Mapping[str, str] | None = None) -> None:
        super().__init__(texts)
        self.originals = {name: (self[name], value) for name, value in (values or {}).items()}


# Those of the running handler's messages, by which a copy of them is recognised.
headers_of_call: ContextVar[tuple[Mapping[str, str], ...]] = ContextVar("headers_of_call", default=())


def with_received_values(headers: Mapping[str, object] | None) -> dict[str, object]:
    """Adds the values of the headers that still have the name and the text with which they were received."""
    outgoing = dict(headers or {})
    for received in (headers,) if isinstance(headers, ReceivedHeaders) else headers_of_call.get():
        for name, (text, value) in getattr(received, "originals", {}).items():
            if outgoing.get(name) == text:
                outgoing.setdefault(_CARRIER_PREFIX + name, value)
                if "\0" in text:  # which PostgreSQL cannot store
                    del outgoing[name]
    return outgoing
