"""Runs a statement through any client of a database, and finds out which database that is.

A "transaction" here is whatever the program has passed to `once` or `add_to_outbox`, which write to Holdfast's
tables: a connection of Django or of a driver, or a session or connection of SQLAlchemy. Each is recognised by its
methods: SQLAlchemy has scalar, asyncpg has fetchval, and the others have cursor.
"""

import inspect
import re
from collections.abc import Callable
from contextlib import closing, suppress
from typing import Any
from weakref import WeakKeyDictionary

from . import _sqlalchemy

# A statement is SQL with a {name} for each parameter, and the values by name. Some clients take the values by position,
# so they must be in the order of their names in the SQL.
Statement = tuple[str, dict[str, Any]]

_VERSION: Statement = ("SELECT version()", {})
_TRIVIAL_QUERY: Statement = ("SELECT 1", {})
_TRUE = (1, b"1")  # True equals 1, and some drivers give bytes

# By Django's vendor, or the name of SQLAlchemy's dialect.
_is_mysql_by_name = {"mysql": True, "mariadb": True, "postgresql": False}
# By connection, for those that had to be asked for their version.
_is_mysql_by_answer: WeakKeyDictionary[Any, bool] = WeakKeyDictionary()


def is_django(transaction: Any) -> bool:
    return hasattr(transaction, "vendor") and hasattr(transaction, "on_commit")


def is_sqlalchemy(transaction: Any) -> bool:
    return hasattr(transaction, "scalar")


def is_async(transaction: Any) -> bool:
    # SQLAlchemy's async classes have an async execute. Some drivers execute only on a cursor, but have an async commit.
    if hasattr(transaction, "fetchval"):  # asyncpg
        return True
    return any(inspect.iscoroutinefunction(getattr(transaction, name, None)) for name in ("execute", "commit"))


def is_mysql(transaction: Any) -> bool:
    """Returns True for MySQL and MariaDB, and False for PostgreSQL. It raises TypeError for an async connection, and
    for a database without version().
    """
    if is_async(transaction):
        raise TypeError("this connection is async: await once_async or add_to_outbox_async")
    known = _is_mysql_if_known(transaction)
    if known is not None:
        return known
    try:
        version = select(transaction, _VERSION)
    except Exception as error:
        # If a trivial statement still works, the database has no version(), and so is not a supported one.
        try:
            select(transaction, _TRIVIAL_QUERY)
        except Exception:  # noqa: BLE001 (the connection or its transaction is broken, which the first error says)
            raise error from None
        raise _unsupported_database_error(transaction) from error
    return _is_mysql_version(transaction, version)


async def is_mysql_async(transaction: Any) -> bool:
    """Like is_mysql, for an async client."""
    if hasattr(transaction, "acquire"):  # a pool; that of asyncpg has fetchval, and would pass for a connection
        raise TypeError("a pool commits each statement by itself: give the connection of your transaction")
    if is_django(transaction):
        raise TypeError("Django's transactions are not async: call once or add_to_outbox in a plain function")
    known = _is_mysql_if_known(transaction)
    if known is not None:
        return known
    try:
        version = await select_async(transaction, _VERSION)
    except Exception as error:
        try:
            await select_async(transaction, _TRIVIAL_QUERY)
        except Exception:  # noqa: BLE001 (as in is_mysql)
            raise error from None
        raise _unsupported_database_error(transaction) from error
    return _is_mysql_version(transaction, version)


def _is_mysql_if_known(transaction: Any) -> bool | None:
    """Reports whether the database is MySQL, or returns None if only a query can tell."""
    if not any(hasattr(transaction, method) for method in ("scalar", "fetchval", "cursor")):
        raise TypeError(f"{_type_name(transaction)} is no connection: give one of Django or of a driver, or a session of SQLAlchemy")
    known = _is_mysql_by_name.get(_database_name(transaction))
    with suppress(TypeError):  # not each object can be a weak key
        return _is_mysql_by_answer.get(transaction, known)
    return known


def _database_name(transaction: Any) -> str:
    """Returns the name that Django or SQLAlchemy has for the database, or "" for a driver's connection."""
    if is_sqlalchemy(transaction):
        return str(getattr(_sqlalchemy.dialect_of(transaction), "name", ""))
    return str(getattr(transaction, "vendor", ""))


def _is_mysql_version(transaction: Any, version: object) -> bool:
    """Reports whether version is that of MySQL or MariaDB, and remembers the answer.

    Their version begins with its number. That of PostgreSQL, and of compatible databases, begins with a name.
    """
    text = version.decode() if isinstance(version, (bytes, bytearray)) else str(version)
    mysql = re.match(r"\d+\.\d", text) is not None  # "8.4.0", but not "PostgreSQL 16.2"
    with suppress(TypeError):  # not each object can be a weak key
        _is_mysql_by_answer[transaction] = mysql
    return mysql


def _type_name(transaction: Any) -> str:
    return f"{type(transaction).__module__}.{type(transaction).__qualname__}"


def _unsupported_database_error(transaction: Any) -> TypeError:
    return TypeError(f"the inbox and the outbox need PostgreSQL, MySQL or MariaDB, not {_database_name(transaction) or _type_name(transaction)}")


def _fill(statement: Statement, placeholder: Callable[[int, str], str]) -> str:
    """Replaces each {name} with the client's placeholder, which is made from the position (from 1) and the name."""
    sql, values = statement
    return sql.format_map({name: placeholder(n, name) for n, name in enumerate(values, 1)})


def _for_sqlalchemy(statement: Statement) -> tuple[Any, dict[str, Any]]:
    from sqlalchemy import text

    _, values = statement
    return text(_fill(statement, lambda _, name: f":{name}")), values


def for_cursor(statement: Statement) -> tuple[str, list[Any]]:
    """Returns the arguments for cursor.execute. The supported drivers that have a cursor all take %s."""
    _, values = statement
    return _fill(statement, lambda *_: "%s"), list(values.values())


def _calls_procedure(statement: Statement) -> bool:
    return statement[0].startswith("CALL ")


def _first_column(row: Any) -> Any:
    return next(iter(row.values())) if isinstance(row, dict) else row[0]  # a connection can be set to return dicts


def select(transaction: Any, statement: Statement) -> Any:
    """Runs the statement, and returns the first column of its first row."""
    if is_sqlalchemy(transaction):
        if _calls_procedure(statement) and getattr(_sqlalchemy.dialect_of(transaction), "driver", "") == "mysqlconnector":
            # This driver runs nothing else until the status that follows a procedure's rows has been read.
            return _sqlalchemy.scalar_of_call(transaction.execute(*_for_sqlalchemy(statement)))
        return transaction.scalar(*_for_sqlalchemy(statement))
    opened = transaction.cursor()
    manager = opened if hasattr(opened, "__enter__") else closing(opened)  # some cursors are no context managers
    with manager as cursor:
        cursor.execute(*for_cursor(statement))
        row = cursor.fetchone()
        if _calls_procedure(statement):  # MySQL sends a status after a procedure's rows, which must be read too
            cursor.fetchall()
            while cursor.nextset():
                pass
        return _first_column(row)


async def select_async(transaction: Any, statement: Statement) -> Any:
    """Like select, for an async client."""
    if is_sqlalchemy(transaction):
        return await transaction.scalar(*_for_sqlalchemy(statement))
    if hasattr(transaction, "fetchval"):  # asyncpg
        return await transaction.fetchval(_fill(statement, lambda n, _: f"${n}"), *statement[1].values())
    opened = transaction.cursor()  # depending on the driver, a context manager or an awaitable
    manager = opened if hasattr(opened, "__aenter__") else await opened
    async with manager as cursor:
        await cursor.execute(*for_cursor(statement))
        row = await cursor.fetchone()
        if _calls_procedure(statement):
            await cursor.fetchall()
            while await cursor.nextset():
                pass
        return _first_column(row)


def execute(transaction: Any, sql: str) -> None:
    """Runs a statement without parameters and without rows."""
    if is_sqlalchemy(transaction):
        transaction.execute(*_for_sqlalchemy((sql, {}))).close()
        return
    with closing(transaction.cursor()) as cursor:
        cursor.execute(sql)


async def execute_async(transaction: Any, sql: str) -> None:
    """Like execute, for an async client."""
    if is_sqlalchemy(transaction):
        await transaction.execute(*_for_sqlalchemy((sql, {})))
    elif hasattr(transaction, "fetchval"):  # asyncpg
        await transaction.execute(sql)
    else:
        opened = transaction.cursor()
        async with opened if hasattr(opened, "__aenter__") else await opened as cursor:
            await cursor.execute(sql)


def has_row(transaction: Any, query: Statement) -> bool:
    return select(transaction, _exists(query)) in _TRUE


async def has_row_async(transaction: Any, query: Statement) -> bool:
    return await select_async(transaction, _exists(query)) in _TRUE


def _exists(query: Statement) -> Statement:
    sql, values = query
    return f"SELECT EXISTS ({sql}) AS found", values
