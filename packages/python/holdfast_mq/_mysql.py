"""Recognizes a connection to MySQL or MariaDB, and writes the calls of the procedures there."""

import json
from base64 import b64encode
from collections.abc import Mapping
from typing import Any

_DRIVERS = {"MySQLdb", "aiomysql", "asyncmy", "pymysql"}


def is_mysql(transaction: Any) -> bool:
    if hasattr(transaction, "scalar"):
        return _dialect_name(transaction) in ("mysql", "mariadb")
    if hasattr(transaction, "vendor"):
        return bool(transaction.vendor == "mysql")
    return any(kind.__module__.partition(".")[0] in _DRIVERS for kind in transaction.__class__.__mro__)


def _dialect_name(transaction: Any) -> str:
    try:
        from sqlalchemy import text

        bind = transaction.get_bind(clause=text("")) if hasattr(transaction, "get_bind") else transaction
        return str(bind.dialect.name)
    except Exception:  # noqa: BLE001 (a wrapper or a sharded session can run a statement without naming its database)
        return ""


def call(procedure: str, arguments: Mapping[str, str | bytes | None]) -> tuple[str, dict[str, str | None]]:
    """Sends the arguments in Base64, which no driver, character set or SQL mode changes."""
    parameters = ", ".join(f"FROM_BASE64({{{name}}})" for name in arguments)
    return f"CALL `{procedure}`({parameters})", {name: _base64(value) for name, value in arguments.items()}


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
