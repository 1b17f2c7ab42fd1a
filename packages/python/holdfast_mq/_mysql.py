"""Writes the statements for MySQL and MariaDB, and knows which errors end a transaction there.

A statement is SQL with a {name} for each parameter, and the values by name. A record is a row of the inbox table,
which has the ids of handled messages.
"""

import json
from base64 import b64encode
from collections.abc import Mapping
from typing import Any

ENDED = "MySQL has ended this transaction, as it does after a deadlock: roll back, and run all of it again"

# The errors that roll back the whole transaction: a deadlock, a full lock table, and a conflict with MariaDB's
# snapshot.
_ROLLBACK_CODES = (1213, 1206, 1020)


def ends_transaction(error: BaseException) -> bool:
    return bool(error.args) and isinstance(error.args[0], int) and error.args[0] in _ROLLBACK_CODES


def call(procedure: str, arguments: Mapping[str, str | bytes | None]) -> tuple[str, dict[str, str | None]]:
    """Returns the statement that calls a procedure. The arguments go in Base64, which no driver, character set or
    SQL mode changes.
    """
    parameters = ", ".join(f"FROM_BASE64({{{name}}})" for name in arguments)
    return f"CALL `{procedure}`({parameters})", {name: _base64(value) for name, value in arguments.items()}


def find_record(table: str, consumer: str | None, message_id: str, place: str) -> tuple[str, dict[str, str | None]]:
    """Returns a query that gives a row if the record exists, and the list of its places has the text place."""
    places = "CONCAT_WS(' ', '', LOWER(CONCAT(HEX(COALESCE(first_queue, '')), ':', HEX(COALESCE(first_type, '')))), later_places, '')"
    sql = f"SELECT 1 FROM `{table}` WHERE consumer = FROM_BASE64({{consumer}}) AND id = FROM_BASE64({{id}}) AND LOCATE(FROM_BASE64({{place}}), CAST({places} AS BINARY))"
    return sql, {"consumer": _base64(consumer), "id": _base64(message_id), "place": _base64(place)}


def _base64(value: str | bytes | None) -> str | None:
    if value is None:
        return None
    return b64encode(value.encode() if isinstance(value, str) else value).decode()


def add_arguments(values: Mapping[str, Any]) -> dict[str, str | bytes | None]:
    """Returns the arguments of the outbox's procedure add, from values that are already text or bytes.

    A procedure has no named arguments, so all but the first four go into one JSON object.
    """
    options = dict(values)
    arguments = {name: options.pop(name, None) for name in ("destination", "key", "payload", "ordering_key")}
    if "headers" in options:
        options["headers"] = json.loads(options["headers"])
    if options.get("leave") in ("True", "False"):  # the one boolean option, which has been turned into text
        options["leave"] = options["leave"] == "True"
    return arguments | {"options": json.dumps(options)}
