"""The inbox and the outbox: calls of their SQL functions on PostgreSQL, or procedures on MySQL, in the program's
transaction.

The inbox is a table with a record for each handled message, by which `once` recognises duplicates. The outbox is a
table of messages that a relay publishes after the commit. Django and SQLAlchemy can hide a rollback from the
program, so each write is also registered with _django.py or _sqlalchemy.py, which watch how its transaction ends.
"""

import json
from collections.abc import Mapping
from datetime import datetime
from typing import Any, TypedDict, Unpack
from uuid import UUID

from . import _clients, _django, _mysql, _sqlalchemy
from ._body import encode
from ._clients import Statement
from ._commits import Record, Write
from ._inbox_call import WHOLE_ERROR, InboxCall, hold_for
from ._message import Message
from ._outer_transaction import outer_transaction_of, run_async
from ._passed_headers import with_received_values
from ._places import place_of
from ._text import BYTES, as_key, as_text, is_binary_key
from ._trace import with_trace
from ._verdicts import Park

_TIME_OPTIONS = ("not_before", "expires_at")  # the OutboxOptions that are times


class OutboxOptions(TypedDict, total=False):
    ordering_key: object
    type: str | None
    content_type: str | None
    headers: Mapping[str, object] | None
    id: str | UUID | None
    not_before: datetime | str | None
    expires_at: datetime | str | None
    leave: bool | None  # if it is unknown whether the broker has got the message, leave it to a person
    correlation_id: object
    reply_to: str | None


def once(transaction: Any, consumer: str, message: Message | str | bytes, *, schema: str = "holdfast", done_at_commit: bool = False) -> bool:
    """Records a message, or an id, in the inbox, and returns True if it is new. Prefer an Inbox, which ends the
    transaction itself and has none of the limits below.

    transaction is a connection of Django or of a driver, or a session or connection of SQLAlchemy. With
    SQLAlchemy, prefer the session of atomic_session.

    consumer is the name under which the ids are kept. Give each queue its own name. If you take the id from the
    body, add the event's type to it. If the inbox has the id from another queue or type, this raises Hold, with the
    commands that declare whether the two do the same work.

    If the handler fails or times out after the commit, and its retry finds only duplicates, the message is parked as
    possibly half done. It is not if publishing had failed, and the retry publishes. Pass done_at_commit=True if the work
    after the commit may be skipped, or is also done for a duplicate.

    Catch a database's error outside the transaction, or around a savepoint. With Django and SQLAlchemy, a call fails if
    it returns after its records were rolled back, even on purpose, or if its session has not committed. Raise Discard to
    drop a message. Import this package after SQLAlchemy, so that it sees earlier deadlocks too. With Django in an
    executor, pass the message and not an id, or a rollback is only logged. The package cannot see a plain driver's commit.

    On MySQL, schema is the tables' prefix without its "_". It raises Outage if the database needs holdfast migrate.
    """
    message_id = _inbox_id(message)
    mysql = _clients.is_mysql(transaction)
    call = InboxCall(mysql, _checked_identifier(schema), consumer, message_id, place_of(message))
    record = _new_record(schema, consumer, message, done_at_commit)
    if outer := outer_transaction_of(transaction):  # inside atomic_session, the insert bypasses the session
        is_new = outer.record(record, lambda connection: record.answer(_insert(connection, mysql, call)))
        return record.report(outer.watched() if is_new else None)
    watched = None
    is_first = _insert(transaction, mysql, call)
    is_new = record.answer(is_first)
    # Django can hide a rollback, so it is checked after the commit that the record exists.
    if is_new and _clients.is_django(transaction):
        lookup = _clients.for_cursor(call.find_record(is_first=is_first))
        _django.expect_commit(transaction, record, lookup)
        watched = _django.watched(transaction)
    if is_new and _clients.is_sqlalchemy(transaction):
        # This only learns whether the record commits. _insert has already guarded the transaction.
        watched = _sqlalchemy.follow_record(transaction, _sqlalchemy.connection_of(transaction), record)
    return record.report(watched)


async def once_async(transaction: Any, consumer: str, message: Message | str | bytes, *, schema: str = "holdfast", done_at_commit: bool = False) -> bool:
    """Like once, for asyncpg and the async classes of SQLAlchemy and psycopg."""
    message_id = _inbox_id(message)
    if outer := outer_transaction_of(transaction):  # inside atomic_session, whose code is not async
        return await run_async(lambda: once(outer.session, consumer, message, schema=schema, done_at_commit=done_at_commit))
    mysql = await _clients.is_mysql_async(transaction)
    call = InboxCall(mysql, _checked_identifier(schema), consumer, message_id, place_of(message))
    record = _new_record(schema, consumer, message, done_at_commit)
    watched = None
    if record.answer(await _insert_async(transaction, call)) and _clients.is_sqlalchemy(transaction):
        watched = _sqlalchemy.follow_record(transaction, await _sqlalchemy.connection_of_async(transaction), record)
    return record.report(watched)


def add_to_outbox(transaction: Any, destination: str, key: str, body: object, *, schema: str = "holdfast", **options: Unpack[OutboxOptions]) -> str:
    """Adds a message for the relay, and returns its id.

    destination is an exchange or a topic, and key the routing key. options are the named arguments of the SQL
    function holdfast.add, such as ordering_key. transaction is as for once.

    On MySQL it needs an open transaction, and a body can take up about 70 % of the server's max_allowed_packet.
    """
    mysql = _clients.is_mysql(transaction)
    statement = _add_statement(mysql, schema, destination, key, body, options)
    message_id = _id_text(_write(transaction, mysql, statement))
    if _clients.is_django(transaction):  # for SQLAlchemy, the guard in _write is enough
        _django.expect_commit(transaction, Write((destination, key)))
    return message_id


async def add_to_outbox_async(transaction: Any, destination: str, key: str, body: object, *, schema: str = "holdfast", **options: Unpack[OutboxOptions]) -> str:
    """Like add_to_outbox, for asyncpg and the async classes of SQLAlchemy and psycopg."""
    mysql = await _clients.is_mysql_async(transaction)
    statement = _add_statement(mysql, schema, destination, key, body, options)
    return _id_text(await _write_async(transaction, statement))


def _insert(transaction: Any, mysql: bool, call: InboxCall) -> bool:
    """Inserts the record, and returns True if it is new."""
    try:
        return _is_new(_write(transaction, mysql, call.record()))
    except Exception as error:
        if call.raise_verdict(error):
            raise hold_for(_clients.select(transaction, WHOLE_ERROR)) from None
        raise


async def _insert_async(transaction: Any, call: InboxCall) -> bool:
    """Like _insert, for async connections."""
    try:
        return _is_new(await _write_async(transaction, call.record()))
    except Exception as error:
        if call.raise_verdict(error):
            raise hold_for(await _clients.select_async(transaction, WHOLE_ERROR)) from None
        raise


def _is_new(answer: object) -> bool:
    """Reads the database's answer to once. An unreadable answer raises, since taking it for a duplicate would lose
    the message.
    """
    if answer in (1, b"1"):  # True equals 1, and some drivers give bytes
        return True
    if answer in (0, b"0"):
        return False
    raise TypeError(f"the connection has answered once with {answer!r}, not with true or false")


def _id_text(value: object) -> str:
    return value.decode() if isinstance(value, (bytes, bytearray)) else str(value)


def _checked_identifier(name: str) -> str:
    """Refuses a name that is not safe to put into the text of a statement."""
    if not name.isidentifier():
        raise ValueError(f"{name!r} is not a name in SQL")
    return name


def _quoted(name: str) -> str:
    return f'"{_checked_identifier(name)}"'


def _inbox_id(message: Message | str | bytes) -> Any:
    """Returns the id to record. A message without one is parked, which sets it aside for a person."""
    message_id = message.id if isinstance(message, Message) else message
    id_text = as_key("the id", message_id)
    if not id_text:
        raise Park("the message has no id for the inbox: let its producer set one, or take an id from the body")
    # Bytes are recorded as their text. The database driver converts any other type itself, so that the id is spelled as
    # in the existing records.
    return id_text if isinstance(message_id, BYTES) else message_id


def _new_record(schema: str, consumer: str, message: Message | str | bytes, done_at_commit: bool) -> Record:
    record = Record((schema, consumer, as_key("the id", _inbox_id(message))), message, done_at_commit=done_at_commit)
    if record.message is not None and record.message._inbox_record == record.name:
        raise RuntimeError("the handler's Inbox has already recorded this message, so once would call it a duplicate: remove the call of once")
    return record


def _add_statement(mysql: bool, schema: str, destination: str, key: str, body: object, options: Mapping[str, Any]) -> Statement:
    """Returns the statement that adds a message to the outbox. Its result is the message's id."""
    if is_binary_key(key):
        raise TypeError("key must be text: give the key of a Kafka record as ordering_key")
    content, content_type = encode(body)
    binary = content_type == "application/octet-stream"  # otherwise it is text or JSON
    values = {
        "destination": _argument("destination", destination),
        "key": _argument("key", key),
        "payload": content if binary else content.decode(),
        "content_type": content_type,
    }
    # An option may replace content_type. The headers follow below, because they get the current trace and become JSON.
    values |= {name: _argument(name, value) for name, value in options.items() if value is not None and name != "headers"}
    if headers := with_trace(with_received_values(options.get("headers"))):
        values["headers"] = json.dumps(headers, default=lambda value: as_text("a header", value))
    if mysql:
        # MySQL gets its times in ISO 8601 with an offset. astimezone gives a naive datetime that of the local zone.
        values |= {name: value.astimezone().isoformat() for name, value in options.items() if name in _TIME_OPTIONS and isinstance(value, datetime)}
        return _mysql.call(f"{_checked_identifier(schema)}_add", _mysql.add_arguments(values))
    types = {"headers": "jsonb", "id": "uuid", "not_before": "timestamptz", "expires_at": "timestamptz", "leave": "boolean"}
    arguments = []
    for name, value in values.items():
        # All drivers send text and bytea alike, so each value travels as one of those, and is then cast to its type.
        sent_as = "bytea" if isinstance(value, bytes) else "text"
        arguments.append(f"{_quoted(name)} => CAST(CAST({{{name}}} AS {sent_as}) AS {types.get(name, sent_as)})")
    return f"SELECT {_quoted(schema)}.add({', '.join(arguments)})", values


def _argument(name: str, value: object) -> str | None:
    """Converts an argument to text. None stays NULL, and only the ordering key may be binary."""
    if value is None:
        return None
    return as_key(name, value) if name == "ordering_key" else as_text(name, value)


def _write(transaction: Any, mysql: bool, statement: Statement) -> Any:
    """Runs a statement that writes, and guards its transaction against a commit after a hidden rollback."""
    # Django's guard must be in place before the statement. SQLAlchemy's follows it, because it needs the transaction
    # that the statement may have begun.
    if mysql and _clients.is_django(transaction):
        _django.guard(transaction)
    answer = _clients.select(transaction, statement)
    if _clients.is_sqlalchemy(transaction):
        _sqlalchemy.guard(_sqlalchemy.connection_of(transaction))
    return answer


async def _write_async(transaction: Any, statement: Statement) -> Any:
    """Like _write. It has no case for Django, whose connections are not async."""
    answer = await _clients.select_async(transaction, statement)
    if _clients.is_sqlalchemy(transaction):
        _sqlalchemy.guard(await _sqlalchemy.connection_of_async(transaction))
    return answer
