"""Incoming and outgoing messages."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from ._body import encode
from ._trace import with_trace


@dataclass(frozen=True, kw_only=True)
class Publication:
    """A message that a handler has published."""

    body: bytes = field(repr=False)
    exchange: str
    queue: str
    key: str
    headers: Mapping[str, str] = field(repr=False)
    id: str
    type: str
    ordering_key: str
    correlation_id: str
    content_type: str
    mandatory: bool


@dataclass(kw_only=True, eq=False)
class Message:
    """A received message. A text that it lacks is empty."""

    body: bytes = field(default=b"", repr=False)
    id: str = ""
    queue: str = ""
    exchange: str = ""
    key: str = ""
    type: str = ""
    ordering_key: str = ""
    correlation_id: str = ""
    reply_to: str = ""
    content_type: str = ""
    content_encoding: str = ""
    app_id: str = ""
    timestamp: str = ""
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    trace: Mapping[str, str] = field(default_factory=dict, repr=False)
    attempt: int = 1
    lap: int = 0
    redelivered: bool = False
    tombstone: bool = False
    _published: list[Publication] | None = field(default_factory=list, init=False, repr=False)

    def publish(
        self,
        body: object,
        *,
        exchange: str = "",
        queue: str = "",
        key: str = "",
        headers: Mapping[str, str] | None = None,
        id: str = "",
        type: str = "",
        ordering_key: str | int = "",
        correlation_id: str = "",
        content_type: str = "",
        mandatory: bool = True,
    ) -> None:
        """Sends body if the handler succeeds. The broker confirms it before this message is acknowledged.

        If no queue takes it, the attempt has failed. For an event that may have no subscriber, pass mandatory=False.
        """
        if self._published is None:
            raise RuntimeError("the handler of this message has ended, so it can publish no more")
        if bool(exchange) == bool(queue):
            raise TypeError("publish takes either an exchange or a queue")
        content, usual_type = encode(body)
        self._published.append(
            Publication(
                body=content,
                exchange=exchange,
                queue=queue,
                key=key,
                headers={name: str(value) for name, value in with_trace(headers).items()},
                id=id,
                type=type,
                ordering_key=str(ordering_key),
                correlation_id=correlation_id,
                content_type=content_type or usual_type,
                mandatory=bool(mandatory),
            )
        )

    def _take_published(self) -> list[Publication]:
        published = self._published or []
        self._published = None
        return published
