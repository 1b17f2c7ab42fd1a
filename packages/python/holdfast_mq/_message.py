"""Incoming and outgoing messages."""

from collections.abc import Hashable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Unpack

from ._body import encode
from ._passed_headers import with_received_values
from ._settings import Declaration
from ._text import as_key, as_text, is_binary_key
from ._trace import with_trace


@dataclass(frozen=True, kw_only=True)
class Publication:
    """A message that the program has published.

    Messages that must stay in order share an ordering_key. With mandatory, publishing fails if no queue takes the
    message. declare creates a missing destination. One of exchange and queue is set, and the other is empty.
    """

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
    declare: bool = False
    # True if the key was bytes that are no text. The field key then has "base64:" and their Base64 form.
    _binary_key: bool = field(default=False, repr=False)
    _declaration: Mapping[str, object] = field(default_factory=dict, repr=False)  # the settings for declare


@dataclass(kw_only=True, eq=False)
class Message:
    """A received message. A text field that it lacks is empty.

    attempt counts from 1. `lap` is how often the message was held, which is a long wait that spends no attempt.
    tombstone marks a Kafka record without a value. On Kafka, partition and offset say where the record was first
    read. trace has the headers of its distributed trace, such as traceparent.
    """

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
    partition: int | None = None
    offset: int | None = None
    # What publish has collected. None once the handler has ended.
    _published: list[Publication] | None = field(default_factory=list, init=False, repr=False)
    # While its handler runs, this is that call's _commits.CallWrites. Through it, `once` finds the call even from
    # another thread.
    _writes: Any = field(default=None, init=False, repr=False)
    # A person wants its work repeated, so `once` calls it new although it has a record.
    _run_again: bool = field(default=False, init=False, repr=False)
    # The type that the inbox compares, which the binary chooses. None if a test has made the message.
    _inbox_type: str | None = field(default=None, init=False, repr=False)
    # While it is inside an Inbox, this is the name of its record there.
    _inbox_record: Hashable = field(default=None, init=False, repr=False)
    # It comes from app.test, which may have got the test's own transaction for the Inbox.
    _in_test: bool = field(default=False, init=False, repr=False)
    _test_transaction: Any = field(default=None, init=False, repr=False)

    def publish(
        self,
        body: object,
        *,
        exchange: str = "",
        queue: str = "",
        key: object = "",
        headers: Mapping[str, object] | None = None,
        id: object = "",
        type: str = "",
        ordering_key: object = "",
        correlation_id: object = "",
        content_type: str = "",
        mandatory: bool = True,
        declare: bool = False,
        **declaration: Unpack[Declaration],
    ) -> None:
        """Sends body if the handler succeeds. The broker confirms it before this message is acknowledged.

        Give either an exchange, with a routing key, or a queue. With declare, a missing destination is created as the
        further keywords say.

        If no queue takes it, the attempt has failed. For an event that may have no subscriber, pass mandatory=False.

        Bytes and text go as they are, and other bodies as JSON. Keys, ids and headers travel as text, but on Kafka a key
        may be any bytes, and a received header that you pass on keeps its bytes or its type.

        If another client declares the same RabbitMQ queue, pass exact=True, and for a queue that is not
        durable, such as pika's by default, also transient_queue=True. A consumer on NestJS's own transport drops a message
        unless its body is {"pattern": …, "data": …}.

        In a handler with an Inbox, and inside a transaction in which `once` has called the message new, use add_to_outbox instead.
        """
        if self._published is None:
            raise RuntimeError("the handler of this message has ended, so it can publish no more")
        if self._inbox_record is not None:
            raise RuntimeError(
                "message.publish would send only after the inbox's commit, and if that failed, the retry would be skipped as a duplicate: "
                "call add_to_outbox with the handler's transaction"
            )
        if self._writes is not None and self._writes.inbox.has_open_record(self):
            raise RuntimeError(
                "message.publish would send only after the commit of the inbox's record, and if that failed, the retry would be a duplicate: "
                "add the message to the outbox with add_to_outbox, or publish after the transaction, also for a duplicate, "
                "and give once done_at_commit=True"
            )
        publication = new_publication(
            body,
            exchange=exchange,
            queue=queue,
            key=key,
            headers=headers,
            id=id,
            type=type,
            ordering_key=ordering_key,
            correlation_id=correlation_id,
            content_type=content_type,
            mandatory=mandatory,
            declare=declare,
            **declaration,
        )
        self._published.append(publication)

    @contextmanager
    def _inside_inbox(self, record: Hashable) -> Iterator[None]:
        self._inbox_record = record
        try:
            yield
        finally:
            self._inbox_record = None

    def _take_published(self) -> list[Publication]:
        """Returns what publish has collected, and makes further calls of publish fail."""
        published = self._published or []
        self._published = None
        return published


@dataclass(frozen=True, kw_only=True)
class Parked:
    """A message that has failed for good, and waits for a person. reason is a word such as exhausted or malformed."""

    message: Message
    reason: str
    error: str = field(repr=False)


def new_publication(
    body: object,
    *,
    exchange: str = "",
    queue: str = "",
    key: object = "",
    headers: Mapping[str, object] | None = None,
    id: object = "",
    type: str = "",
    ordering_key: object = "",
    correlation_id: object = "",
    content_type: str = "",
    mandatory: bool = True,
    declare: bool = False,
    **declaration: Unpack[Declaration],
) -> Publication:
    """Checks the options of publish, encodes the body, and adds the current trace to the headers."""
    if bool(exchange) == bool(queue):
        raise TypeError("publish takes either an exchange or a queue")
    ordering_key = as_key("ordering_key", ordering_key)  # like as_text, but it also takes binary keys
    # Only the key of a Kafka record can be binary. If there is an ordering key, that becomes the record's key.
    if ordering_key and is_binary_key(key):
        raise TypeError("beside an ordering_key, key must be text")
    content, default_content_type = encode(body)
    # The value None leaves a header out.
    given = {name: value for name, value in with_trace(with_received_values(headers)).items() if value is not None}
    return Publication(
        body=content,
        exchange=as_text("exchange", exchange),
        queue=as_text("queue", queue),
        key=as_key("key", key),
        headers={as_text("a header's name", name): as_text(f"header {name}", value) for name, value in given.items()},
        id=as_text("id", id),
        type=as_text("type", type),
        ordering_key=ordering_key,
        correlation_id=as_text("correlation_id", correlation_id),
        content_type=as_text("content_type", content_type) or default_content_type,
        mandatory=bool(mandatory),
        declare=bool(declare),
        _binary_key=is_binary_key(key),
        _declaration={name: _checked_setting(name, value) for name, value in declaration.items()},
    )


def _checked_setting(name: str, value: object) -> object:
    """Checks the type of a setting of Declaration, and returns the value to send. The holdfast binary checks the
    value itself.
    """
    # The settings arrive as **keywords, so Python has not refused unknown ones.
    if name not in Declaration.__annotations__:
        raise TypeError(f"publish got an unexpected keyword argument {name!r}")
    if value is None:
        return None
    if name in ("bind", "queue_arg"):
        if not isinstance(value, (list, tuple)):
            raise TypeError(f"{name} must be a list")
        return [as_text(name, entry) for entry in value]
    if name in ("exchange_type", "queue_type"):
        return as_text(name, value)
    if not isinstance(value, bool):  # all other settings are switches
        raise TypeError(f"{name} must be True or False")
    return value
