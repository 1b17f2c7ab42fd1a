"""Chooses the statements of one call of `once`.

`once` inserts a record with a message's id into the inbox table, to recognise duplicates. The record can also note
the message's place, which is its queue and type, so that an id from two places gets a warning.
"""

import re

from . import _mysql
from ._clients import Statement
from ._errors import causes, error_text
from ._places import Place, warn_of_two_places
from ._text import as_key, as_text
from ._verdicts import Outage

# The errors of a database that needs holdfast migrate. Each library wraps them in its own way, but keeps their text.
# PostgreSQL also misses the function for an id of another type, such as a float, which no migration would mend.
_UNMIGRATED = re.compile(
    r'schema "\w+" does not exist'
    r"|\.once\((unknown|text|character varying), (unknown|text|character varying|smallint|integer|bigint|uuid)[,)]"
    r"|_once(_from)? does not exist|Unknown column 'first_"
)


class InboxCall:
    """Makes the statements, and takes their results. The caller runs them, with or without await.

    1. record, the insert. If it fails, call raise_if_unmigrated.
    2. For a duplicate, first_place_query, whose result goes to compare_places.

    A statement is SQL with a {name} for each parameter, and the values by name.

    consumer is the name under which the ids are kept. schema goes into the SQL as it is, so the caller must have
    checked it.
    """

    def __init__(self, mysql: bool, schema: str, consumer: str, message_id: object, place: Place | None) -> None:
        self._mysql = mysql
        self._schema = schema
        self._consumer = consumer
        self._id = message_id
        self._place = place

    def raise_if_unmigrated(self, error: Exception) -> None:
        """Raises Outage if error says that the tables are missing or too old.

        The package first sees the database inside a handler, where a plain error would spend the attempts of good
        messages, and park some of them.
        """
        if any(_UNMIGRATED.search(error_text(cause)) for cause in causes(error)):
            raise Outage(f"the inbox's tables are missing or too old: run holdfast migrate, or check that the schema {self._schema!r} is the right one") from error

    def record(self) -> Statement:
        """Returns the statement that inserts the record. Its result says whether the message is new."""
        place = self._place
        place_values = place._asdict() if place else {}  # queue and type
        if self._mysql:
            procedure = "once_from" if place else "once"
            return _mysql.call(f"{self._schema}_{procedure}", {"consumer": self._consumer_text(), "id": as_key("the id", self._id), **place_values})
        # No casts: the SQL function detects a call outside a transaction by matching the query's text to this form.
        arguments = "{consumer}, {id}, {queue}, {type}" if place else "{consumer}, {id}"
        return f'SELECT "{self._schema}".once({arguments})', {"consumer": self._consumer, "id": self._id, **place_values}

    def _consumer_text(self) -> str | None:
        """Returns the consumer for MySQL, whose statements take only text. None stays NULL."""
        return None if self._consumer is None else as_text("consumer", self._consumer)

    def first_place_query(self) -> Statement | None:
        """Returns the query for the place in a duplicate's existing record, or None if there is nothing to compare."""
        if self._place is None:
            return None
        message_id = as_key("the id", self._id)  # as text, with Base64 for bytes that are none
        if self._mysql:
            return _mysql.first_place(f"{self._schema}_inbox", self._consumer_text(), message_id)
        # The result is "QUEUE TYPE", both in hex. The outer SELECT makes it NULL if there is no row.
        columns = " || ' ' || ".join(f"encode(convert_to(coalesce({name}, ''), 'UTF8'), 'hex')" for name in ("first_queue", "first_type"))
        sql = f'SELECT (SELECT {columns} FROM "{self._schema}".inbox WHERE consumer = {{consumer}} AND id = {{id}})'
        return sql, {"consumer": self._consumer, "id": message_id}

    def compare_places(self, result: object) -> None:
        """Warns if the result of first_place_query differs from this message's place.

        result has the queue and the type in hex, which no driver or character set changes.
        """
        text = result.decode() if isinstance(result, (bytes, bytearray)) else result
        if not isinstance(text, str) or self._place is None:  # it is None if the record is gone
            return
        queue, _, message_type = text.partition(" ")
        warn_of_two_places(self._consumer, Place(_from_hex(queue), _from_hex(message_type)), self._place)


def _from_hex(text: str) -> str:
    return bytes.fromhex(text).decode(errors="replace")
