"""The inbox and the outbox: calls of their SQL functions on PostgreSQL, or procedures on MySQL, in the program's transaction."""

import inspect
import json
from collections.abc import Mapping
from datetime import datetime
from typing import TYPE_CHECKING, Any, TypedDict
from uuid import UUID

from . import _deadlocks, _mysql
from ._body import encode
from ._message import Message
from ._text import BYTES, as_key, as_text, is_binary_key
from ._trace import with_trace
from ._verdicts import Park

if TYPE_CHECKING:
    from typing_extensions import Unpack

# A statement has a {name} for each of its parameters.
Statement = tuple[str, dict[str, Any]]

_TIMES = ("not_before", "expires_at")


class OutboxOptions(TypedDict, total=False):
    ordering_key: object
    type: str | None
    content_type: str | None
    headers: Mapping[str, object] | None
    id: str | UUID | None
    not_before: datetime | str | None
    expires_at: datetime | str | None
    leave: bool | None
    correlation_id: object
    reply_to: str | None


def once(transaction: Any, consumer: str, message: Message | str | bytes, *, schema: str = "holdfast") -> bool:
    """Records a message, or an id, and returns True if it is new.

    transaction is a connection of Django, psycopg or PyMySQL, or a session or connection of SQLAlchemy.
    """
    return bool(_select(transaction, _once(transaction, schema, consumer, message)))


async def once_async(transaction: Any, consumer: str, message: Message | str | bytes, *, schema: str = "holdfast") -> bool:
    """Like once, for asyncpg and the async classes of SQLAlchemy and psycopg."""
    return bool(await _select_async(transaction, _once(transaction, schema, consumer, message)))


def add_to_outbox(transaction: Any, destination: str, key: str, body: object, *, schema: str = "holdfast", **options: "Unpack[OutboxOptions]") -> str:
    """Adds a message for the relay, and returns its id. options are the named arguments of holdfast.add, such as ordering_key."""
    return _id_text(_select(transaction, _add(transaction, schema, destination, key, body, options)))


async def add_to_outbox_async(transaction: Any, destination: str, key: str, body: object, *, schema: str = "holdfast", **options: "Unpack[OutboxOptions]") -> str:
    """Like add_to_outbox, for asyncpg and the async classes of SQLAlchemy and psycopg."""
    return _id_text(await _select_async(transaction, _add(transaction, schema, destination, key, body, options)))


def _id_text(value: object) -> str:
    return value.decode() if isinstance(value, bytes) else str(value)


def _checked(name: str) -> str:
    if not name.isidentifier():
        raise ValueError(f"{name!r} is not a name in SQL")
    return name


def _quoted(name: str) -> str:
    return f'"{_checked(name)}"'


def _once(transaction: Any, schema: str, consumer: str, message: Message | str | bytes) -> Statement:
    message_id = message.id if isinstance(message, Message) else message
    id_text = as_key("the id", message_id)
    if not id_text:
        raise Park("the message has no id for the inbox: let its producer set one, or give once an id from the body")
    if _mysql.is_mysql(transaction):
        return _mysql.call(f"{_checked(schema)}_once", {"consumer": _argument("consumer", consumer), "id": id_text})
    if isinstance(message_id, BYTES):  # the driver spells any other id, as in the records that exist
        message_id = id_text
    # Without casts, because the function notices a missing transaction only in this plain form.
    return f"SELECT {_quoted(schema)}.once({{consumer}}, {{id}})", {"consumer": consumer, "id": message_id}


def _add(transaction: Any, schema: str, destination: str, key: str, body: object, options: Mapping[str, Any]) -> Statement:
    if is_binary_key(key):
        raise TypeError("key must be text: give the key of a Kafka record as ordering_key")
    content, content_type = encode(body)
    binary = content_type == "application/octet-stream"
    values = {
        "destination": _argument("destination", destination),
        "key": _argument("key", key),
        "payload": content if binary else content.decode(),
        "content_type": content_type,
    }
    values |= {name: _argument(name, value) for name, value in options.items() if value is not None and name != "headers"}
    if headers := with_trace(options.get("headers")):
        values["headers"] = json.dumps(headers, default=lambda value: as_text("a header", value))
    if _mysql.is_mysql(transaction):
        values |= {name: value.astimezone().isoformat() for name, value in options.items() if name in _TIMES and isinstance(value, datetime)}
        return _mysql.call(f"{_checked(schema)}_add", _mysql.add_arguments(values))
    types = {"headers": "jsonb", "id": "uuid", "not_before": "timestamptz", "expires_at": "timestamptz", "leave": "boolean"}
    arguments = []
    for name, value in values.items():
        sent_as = "bytea" if isinstance(value, bytes) else "text"  # which all drivers send alike
        arguments.append(f"{_quoted(name)} => CAST(CAST({{{name}}} AS {sent_as}) AS {types.get(name, sent_as)})")
    return f"SELECT {_quoted(schema)}.add({', '.join(arguments)})", values


def _argument(name: str, value: object) -> str | None:
    if value is None:
        return None
    return as_key(name, value) if name == "ordering_key" else as_text(name, value)


def _for_sqlalchemy(sql: str, values: dict[str, Any]) -> tuple[Any, dict[str, Any]]:
    from sqlalchemy import text

    return text(sql.format_map({name: f":{name}" for name in values})), values


def _for_cursor(sql: str, values: dict[str, Any]) -> tuple[str, list[Any]]:
    return sql.format_map(dict.fromkeys(values, "%s")), list(values.values())


def _first_column(row: Any) -> Any:
    return next(iter(row.values())) if isinstance(row, dict) else row[0]


def _select(transaction: Any, statement: Statement) -> Any:
    if hasattr(transaction, "fetchval") or any(inspect.iscoroutinefunction(getattr(transaction, name, None)) for name in ("execute", "commit")):
        raise TypeError("this connection is async: await once_async or add_to_outbox_async")
    if _mysql.is_mysql(transaction):
        _deadlocks.guard(transaction)
    if hasattr(transaction, "scalar"):
        return transaction.scalar(*_for_sqlalchemy(*statement))
    with transaction.cursor() as cursor:
        cursor.execute(*_for_cursor(*statement))
        return _first_column(cursor.fetchone())


async def _select_async(transaction: Any, statement: Statement) -> Any:
    if hasattr(transaction, "acquire"):
        raise TypeError("a pool commits each statement by itself: give the connection of your transaction")
    if _mysql.is_mysql(transaction):
        await _deadlocks.guard_async(transaction)
    if hasattr(transaction, "scalar"):
        return await transaction.scalar(*_for_sqlalchemy(*statement))
    if hasattr(transaction, "fetchval"):
        sql, values = statement
        return await transaction.fetchval(sql.format_map({name: f"${n}" for n, name in enumerate(values, 1)}), *values.values())
    async with transaction.cursor() as cursor:
        await cursor.execute(*_for_cursor(*statement))
        return _first_column(await cursor.fetchone())
