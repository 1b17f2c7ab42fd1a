"""Writes the statements for MySQL and MariaDB, and knows which errors end a transaction there."""

import json
from base64 import b64encode
from collections.abc import Mapping
from typing import Any

ENDED = "MySQL has ended this transaction, as it does after a deadlock: roll back, and run all of it again"

# A deadlock, a full lock table, and a conflict with MariaDB's snapshot.
_ROLLBACK_CODES = (1213, 1206, 1020)


def ends_transaction(error: BaseException) -> bool:
    return bool(error.args) and isinstance(error.args[0], int) and error.args[0] in _ROLLBACK_CODES


def call(procedure: str, arguments: Mapping[str, str | bytes | None]) -> tuple[str, dict[str, str | None]]:
    """Sends the arguments in Base64, which no driver, character set or SQL mode changes."""
    parameters = ", ".join(f"FROM_BASE64({{{name}}})" for name in arguments)
    return f"CALL `{procedure}`({parameters})", {name: _base64(value) for name, value in arguments.items()}


def find_record(table: str, consumer: str | None, message_id: str, column: str = "1") -> tuple[str, dict[str, str | None]]:
    sql = f"SELECT {column} FROM `{table}` WHERE consumer = FROM_BASE64({{consumer}}) AND id = FROM_BASE64({{id}})"
    return sql, {"consumer": _base64(consumer), "id": _base64(message_id)}


def first_place(table: str, consumer: str | None, message_id: str) -> tuple[str, dict[str, str | None]]:
    """Its result has the record's queue and type in hex, with a space between them."""
    sql, values = find_record(table, consumer, message_id, "CONCAT(HEX(COALESCE(first_queue, '')), ' ', HEX(COALESCE(first_type, '')))")
    return f"SELECT ({sql})", values


def notes_places(prefix: str) -> tuple[str, dict[str, str | None]]:
    """A dump may have restored the columns without the procedure. A user sees neither without a grant."""
    column = f"SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = '{prefix}_inbox' AND column_name = 'first_queue'"
    procedure = f"SELECT 1 FROM information_schema.routines WHERE routine_schema = DATABASE() AND routine_name = '{prefix}_once_from'"
    return f"SELECT EXISTS ({column}) AND EXISTS ({procedure})", {}


def _base64(value: str | bytes | None) -> str | None:
    if value is None:
        return None
    return b64encode(value.encode() if isinstance(value, str) else value).decode()


def add_arguments(values: Mapping[str, Any]) -> dict[str, str | bytes | None]:
    """A procedure has no named arguments, so all but the first four go into one JSON object."""
    options = dict(values)
    arguments = {name: options.pop(name, None) for name in ("destination", "key", "payload", "ordering_key")}
    if "headers" in options:
        options["headers"] = json.loads(options["headers"])
    if options.get("leave") in ("True", "False"):
        options["leave"] = options["leave"] == "True"
    return arguments | {"options": json.dumps(options)}
