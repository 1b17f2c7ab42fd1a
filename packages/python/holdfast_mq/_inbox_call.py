"""Chooses the statements of one call of `once`.

`once` inserts a record with a message's id into the inbox table, to recognise duplicates. The record can also note
the message's place, which is its queue and type, so that an id from another place is not taken for a duplicate.
"""

import re

from . import _mysql
from ._clients import Statement
from ._errors import causes, error_text
from ._places import Place
from ._text import as_key, as_text
from ._verdicts import Hold, Outage

# The errors of a database that needs holdfast migrate. Each library wraps them in its own way, but keeps their text.
# PostgreSQL also misses the function for an id of another type, such as a float, which no migration would mend.
_UNMIGRATED = re.compile(
    r'schema "\w+" does not exist'
    r"|\.once\((unknown|text|character varying), (unknown|text|character varying|smallint|integer|bigint|uuid)[,)]"
    r"|_once(_from_v4)? does not exist"
)

# The database's error for an id from another place, within whatever a library adds to it.
_OTHER_PLACE = re.compile(r"the inbox has this id from another queue or type, so the message is kept\..*?(need a replay|says what to run)", re.DOTALL)

# MySQL's errors are too short for the commands that settle it, so the procedure leaves the whole text in a variable. It
# comes in hex, which no driver or character set changes.
WHOLE_ERROR: Statement = ("SELECT HEX(@holdfast_error)", {})


class InboxCall:
    """Makes the statements, and takes their results. The caller runs them, with or without await.

    If the statement of record fails, call raise_verdict. If that returns True, run WHOLE_ERROR, and raise what
    hold_for makes of its result.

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

    def raise_verdict(self, error: Exception) -> bool:
        """Raises the verdict that an error of the database stands for, if there is one. It returns True if that
        takes another query.

        Old tables are an Outage. The package first sees the database inside a handler, where a plain error would
        spend the attempts of good messages, and park some of them.
        """
        for text in map(error_text, causes(error)):
            if other_place := _OTHER_PLACE.search(text):
                if self._mysql:
                    return True
                raise Hold(other_place[0]) from None
            if _UNMIGRATED.search(text):
                raise Outage(f"the inbox's tables are missing or too old: run holdfast migrate, or check that the schema {self._schema!r} is the right one") from error
        return False

    def record(self) -> Statement:
        """Returns the statement that inserts the record. Its result says whether the message is new."""
        place = self._place
        place_values = place._asdict() if place else {}  # queue and type
        if self._mysql:
            procedure = "once_from_v4" if place else "once"
            return _mysql.call(f"{self._schema}_{procedure}", {"consumer": self._consumer_text(), "id": as_key("the id", self._id), **place_values})
        # No casts: the SQL function detects a call outside a transaction by matching the query's text to this form.
        # 9 is the version of the tables that compares places. Older ones have no function with that argument.
        arguments = "{consumer}, {id}, {queue}, {type}, 9" if place else "{consumer}, {id}"
        return f'SELECT "{self._schema}".once({arguments})', {"consumer": self._consumer, "id": self._id, **place_values}

    def _consumer_text(self) -> str | None:
        """Returns the consumer for MySQL, whose statements take only text. None stays NULL."""
        return None if self._consumer is None else as_text("consumer", self._consumer)

    def find_record(self, *, is_first: bool) -> Statement:
        """Returns a query that gives a row if the record exists. If this call has written it, the record must also
        have this call's place, because another place may have one for the same id.
        """
        place = self._place if is_first else None
        listed = f" {place.queue.encode().hex()}:{place.type.encode().hex()} " if place else " "  # as in the column later_places
        if self._mysql:
            return _mysql.find_record(f"{self._schema}_inbox", self._consumer_text(), as_key("the id", self._id), listed)
        first = " || ':' || ".join(f"encode(convert_to(coalesce({name}, ''), 'UTF8'), 'hex')" for name in ("first_queue", "first_type"))
        has_place = f"strpos(concat_ws(' ', '', {first}, later_places, ''), {{place}}) > 0"
        sql = f'SELECT 1 FROM "{self._schema}".inbox WHERE consumer = {{consumer}} AND id = CAST({{id}} AS text) AND {has_place}'
        return sql, {"consumer": self._consumer, "id": self._id, "place": listed}


def hold_for(whole_error: str | bytes) -> Hold:
    """Returns the verdict for the result of WHOLE_ERROR."""
    text = whole_error if isinstance(whole_error, str) else whole_error.decode()
    return Hold(bytes.fromhex(text).decode(errors="replace"))
