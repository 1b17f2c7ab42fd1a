"""Begins and ends the transaction of a handler with an Inbox on a plain driver, such as psycopg, asyncpg or PyMySQL.

is_borrowed says that the connection is that of a test, which has begun a transaction and will end it. is_given says
that the source is the Inbox's own argument, and not the result of a function, so that all calls have the same one.
"""

import inspect
from collections.abc import AsyncIterator, Iterator
from contextlib import (
    AsyncExitStack,
    ExitStack,
    asynccontextmanager,
    contextmanager,
    suppress,
)
from typing import Any

from . import _clients
from ._owned_transaction import (
    NEEDS_ASYNC_HANDLER,
    NEEDS_PLAIN_HANDLER,
    SHARED_CONNECTION,
    OwnedTransaction,
)

_AUTOCOMMIT: _clients.Statement = ("SELECT @@autocommit", {})


def is_connection(source: Any) -> bool:
    return hasattr(source, "cursor") and not hasattr(source, "acquire")


class LentConnection:
    """Stands in for a driver's connection while the handler runs.

    A helper's commit would save the record with half of the work, and its rollback would drop the record. So both are
    refused, and the call fails even if the helper catches that. Afterwards it refuses everything, because another call
    may have the connection.
    """

    # Of psycopg, psycopg2, asyncpg and the drivers for MySQL, where beginning a transaction commits the open one.
    _ENDING = frozenset({"commit", "rollback", "close", "begin", "start_transaction", "reset", "reset_session", "reconnect", "ensure_closed"})

    def __init__(self, connection: Any) -> None:
        vars(self).update(_connection=connection, _refusal=None, _has_ended=False)

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # so that it passes a helper's isinstance
        return type(self._connection)

    def __eq__(self, other: object) -> bool:  # so that it finds what is cached for the connection
        return other is self or other is self._connection

    def __hash__(self) -> int:
        return hash(self._connection)

    def __getattr__(self, name: str) -> Any:
        if self._has_ended:
            raise RuntimeError("the handler of this transaction has ended")
        value = getattr(self._connection, name)
        is_ending = name in self._ENDING or (name == "autocommit" and callable(value))
        return (lambda *_, **__: self._refuse(f"call {name}")) if is_ending else value

    def __setattr__(self, name: str, value: Any) -> None:
        if name == "autocommit":
            self._refuse("set autocommit")
        setattr(self._connection, name, value)

    def __enter__(self) -> None:
        self._refuse("use the connection in a with statement")

    def __exit__(self, *_: object) -> None:
        """Is never reached, but a with statement looks for it first."""

    async def __aenter__(self) -> None:
        self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        """Is never reached either."""

    def _refuse(self, action: str) -> None:
        error = RuntimeError(f"the inbox ends this transaction, so the handler must not {action}: return to commit, and raise to roll back")
        vars(self)["_refusal"] = error
        raise error


class _DriverTransaction(OwnedTransaction):
    def __init__(self, connection: Any, is_mysql: bool) -> None:
        super().__init__(connection, LentConnection(connection), is_mysql)

    def finish_handler(self) -> None:
        self.take_back()
        if self.for_handler._refusal is not None:
            raise self.for_handler._refusal

    def take_back(self) -> None:
        vars(self.for_handler)["_has_ended"] = True


@contextmanager
def in_driver(source: Any, *, is_borrowed: bool, is_given: bool) -> Iterator[OwnedTransaction]:
    if _is_async_source(source):
        if inspect.iscoroutine(source):
            source.close()
        raise TypeError(NEEDS_ASYNC_HANDLER)
    with ExitStack() as stack:
        connection = source if is_borrowed else _connect(source, stack, is_given)
        is_mysql = _clients.is_mysql(connection) if is_borrowed else stack.enter_context(_committing(connection))
        transaction = _DriverTransaction(connection, is_mysql)
        stack.callback(transaction.take_back)
        yield transaction


def _is_async_source(source: Any) -> bool:
    is_async_pool = hasattr(source, "acquire") or inspect.iscoroutinefunction(getattr(source, "getconn", None))
    is_async_manager = hasattr(source, "__aenter__") and not hasattr(source, "__enter__")
    return is_async_pool or is_async_manager or inspect.isawaitable(source) or _clients.is_async(source)


def _connect(source: Any, stack: ExitStack, is_given: bool) -> Any:
    """Returns a connection for one call, which stack gives back. is_given says that no function has made source."""
    if hasattr(source, "getconn"):  # a pool of psycopg or psycopg2
        connection = source.getconn()
        stack.callback(source.putconn, connection)
    elif hasattr(source, "get_connection"):  # a pool of mysql-connector-python, to which close returns it
        connection = source.get_connection()
        stack.callback(_quietly, connection.close)
    elif is_connection(source) and not is_given:
        connection = source
        stack.callback(_quietly, connection.close)
    elif hasattr(source, "__enter__") and not is_given:
        connection = stack.enter_context(source)
    else:
        raise _unknown_source(source)
    return connection


def _unknown_source(source: Any) -> TypeError:
    if is_connection(source):
        return TypeError(SHARED_CONNECTION)
    return TypeError(f"Inbox cannot use a {type(source).__name__}: give it an engine, a pool, Django's connection, or a function that opens a connection")


def _quietly(cleanup: Any, *arguments: Any) -> None:
    """Ignores an error, which means that the connection is lost. The server has rolled back then."""
    with suppress(Exception):
        cleanup(*arguments)


@contextmanager
def _committing(connection: Any) -> Iterator[bool]:
    """Runs the block in a transaction, and yields whether the database is MySQL.

    With autocommit, the statements after a caught deadlock would commit by themselves. So it is off meanwhile.
    """
    restores_autocommit = False
    try:
        is_mysql = _clients.is_mysql(connection)
        if int(_clients.select(connection, _AUTOCOMMIT) if is_mysql else connection.autocommit):
            restores_autocommit = True
            _set_autocommit(connection, is_mysql, False)
        yield is_mysql
        connection.commit()
    except BaseException:
        try:
            connection.rollback()
        except Exception:  # noqa: BLE001 (the first error says more)
            restores_autocommit = False  # that would commit
            _quietly(connection.close)
        raise
    finally:
        if restores_autocommit:
            _quietly(_set_autocommit, connection, is_mysql, True)


def _set_autocommit(connection: Any, is_mysql: bool, is_on: bool) -> None:
    if is_mysql:  # whose drivers all spell it differently
        _clients.execute(connection, f"SET autocommit = {is_on:d}")
    else:
        connection.autocommit = is_on


@asynccontextmanager
async def in_driver_async(source: Any, *, is_borrowed: bool, is_given: bool) -> AsyncIterator[OwnedTransaction]:
    if not _is_async_source(source):
        if is_connection(source) and not is_given and not is_borrowed:
            source.close()
        raise TypeError(NEEDS_PLAIN_HANDLER)
    async with AsyncExitStack() as stack:
        connection = source if is_borrowed else await _connect_async(source, stack, is_given)
        is_mysql = await (_clients.is_mysql_async(connection) if is_borrowed else stack.enter_async_context(_committing_async(connection)))
        transaction = _DriverTransaction(connection, is_mysql)
        stack.callback(transaction.take_back)
        yield transaction


async def _connect_async(source: Any, stack: AsyncExitStack, is_given: bool) -> Any:
    """Like _connect."""
    if hasattr(source, "getconn"):  # a pool of psycopg
        connection = await source.getconn()
        stack.push_async_callback(source.putconn, connection)
    elif hasattr(source, "acquire"):  # a pool of asyncpg or aiomysql
        connection = await source.acquire()
        stack.push_async_callback(_quietly_async, source.release, connection)
    elif is_connection(source) and not is_given:
        connection = source
        stack.push_async_callback(_quietly_async, getattr(connection, "ensure_closed", connection.close))
    elif hasattr(source, "__aenter__") and not is_given:
        connection = await stack.enter_async_context(source)
    else:
        raise _unknown_source(source)
    return connection


async def _quietly_async(cleanup: Any, *arguments: Any) -> None:
    """Like _quietly. cleanup may be a plain function too."""
    with suppress(Exception):
        if inspect.isawaitable(result := cleanup(*arguments)):
            await result


@asynccontextmanager
async def _committing_async(connection: Any) -> AsyncIterator[bool]:
    """Like _committing."""
    if hasattr(connection, "fetchval"):  # asyncpg, which needs its own object to turn a helper's transaction into a savepoint
        if connection.is_in_transaction():
            raise RuntimeError("the inbox must begin the transaction itself, but this connection has one")
        own = connection.transaction()
        await own.start()
        try:
            yield False
        except BaseException:
            await _quietly_async(own.rollback)
            raise
        await own.commit()
        return
    restores_autocommit = False
    try:
        is_mysql = await _clients.is_mysql_async(connection)
        if int(await _clients.select_async(connection, _AUTOCOMMIT) if is_mysql else connection.autocommit):
            restores_autocommit = True
            await _set_autocommit_async(connection, is_mysql, False)
        yield is_mysql
        await connection.commit()
    except BaseException:
        try:
            await connection.rollback()
        except Exception:  # noqa: BLE001 (the first error says more)
            restores_autocommit = False  # that would commit
            await _quietly_async(connection.close)
        raise
    finally:
        if restores_autocommit:
            await _quietly_async(_set_autocommit_async, connection, is_mysql, True)


async def _set_autocommit_async(connection: Any, is_mysql: bool, is_on: bool) -> None:
    await (_clients.execute_async(connection, f"SET autocommit = {is_on:d}") if is_mysql else connection.set_autocommit(is_on))
