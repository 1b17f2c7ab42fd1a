"""Begins and ends the transaction of a handler with an Inbox, through each client of a database.

A block of begin or begin_async commits when it ends, and rolls back if it raises. Inside a test's own transaction it
does neither, and the savepoint of _inbox.py stands in for it. Outside a test that would acknowledge a message before its
commit, so it is refused.

The clients are recognised by their methods, because none of them is a dependency.
"""

import inspect
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any

from . import _clients, _sqlalchemy
from ._atomic_session import AtomicSession
from ._inbox_drivers import in_driver, in_driver_async, is_connection
from ._message import Message
from ._outer_transaction import OuterTransaction, outer_transaction_of, run_async
from ._owned_transaction import (
    NEEDS_ASYNC_HANDLER,
    NEEDS_PLAIN_HANDLER,
    SHARED_CONNECTION,
    OwnedTransaction,
)


@contextmanager
def begin(database: Any, message: Message) -> Iterator[OwnedTransaction]:
    is_borrowed = message._test_transaction is not None
    source = message._test_transaction if is_borrowed else database
    if _is_factory(source):
        source = source()
    if _clients.is_django(source):
        manager = _in_django(source, message)
    elif _is_sqlalchemy(source):
        manager = _in_sqlalchemy(source, message, is_given=source is database)
    else:
        manager = in_driver(source, is_borrowed=is_borrowed, is_given=source is database)
    with manager as transaction:
        yield transaction


@asynccontextmanager
async def begin_async(database: Any, message: Message) -> AsyncIterator[OwnedTransaction]:
    is_borrowed = message._test_transaction is not None
    source = message._test_transaction if is_borrowed else database
    if _is_factory(source):
        source = source()
        if inspect.iscoroutine(source):
            source = await source
    if _clients.is_django(source):
        raise TypeError(NEEDS_PLAIN_HANDLER)
    if _is_sqlalchemy(source):
        manager = _in_sqlalchemy_async(source, message, is_given=source is database)
    else:
        manager = in_driver_async(source, is_borrowed=is_borrowed, is_given=source is database)
    async with manager as transaction:
        yield transaction


def _is_factory(source: Any) -> bool:
    return callable(source) and not hasattr(source, "session_factory") and not is_connection(source)


def _is_sqlalchemy(source: Any) -> bool:
    """Recognises an engine, a connection, a session, a sessionmaker and a scoped_session, and their async kinds."""
    return any(hasattr(source, name) for name in ("dialect", "get_bind", "session_factory"))


class _DjangoTransaction(OwnedTransaction):
    def abandon_handler(self) -> Any:
        return self.connection.connection  # the driver's, since Django refuses statements after an error


@contextmanager
def _in_django(given: Any, message: Message) -> Iterator[OwnedTransaction]:
    from django.db import connections
    from django.db.transaction import atomic

    connection = connections[given.alias]  # each thread has its own
    if not message._in_test and (connection.in_atomic_block or not connection.get_autocommit()):
        raise RuntimeError("the inbox must begin Django's transaction itself: put no atomic block around the handler, and leave AUTOCOMMIT on")
    with atomic(using=connection.alias):
        transaction = _DjangoTransaction(connection, connection, _clients.is_mysql(connection))
        connection.on_commit(lambda: setattr(transaction, "is_committed", True))  # before the program's own callbacks
        yield transaction


class _SessionTransaction(OwnedTransaction):
    """The transaction of an atomic_session. The package's statements bypass the session, and so its savepoints."""

    def __init__(self, session: Any, outer: OuterTransaction, connection: Any, is_mysql: bool) -> None:
        super().__init__(connection, session, is_mysql)
        self._outer = outer
        self._plain = _sqlalchemy.bind_of(outer.session)  # the connection, also behind an async one
        self._outer_savepoint = self._plain.get_nested_transaction()  # only inside a test's transaction

    def finish_handler(self) -> None:
        if self._outer.session.in_transaction():
            self._outer.session.commit()  # flushes, and releases the session's savepoint
        if self._outer.has_session_rolled_back:
            raise RuntimeError(
                "the handler has rolled back or closed its session, which may have undone a part of its work: "
                "let the error leave the handler, or catch it around session.begin_nested"
            )

    async def finish_handler_async(self) -> None:
        await run_async(self.finish_handler)

    def abandon_handler(self) -> Any:
        # If the transaction has ended, the savepoints are gone, and SQLAlchemy refuses statements until each is closed.
        with suppress(Exception):
            self._outer.session.close()
        while (savepoint := self._plain.get_nested_transaction()) not in (None, self._outer_savepoint):
            with suppress(Exception):
                savepoint.close()
            if self._plain.get_nested_transaction() is savepoint:
                break
        return self.connection

    async def abandon_handler_async(self) -> Any:
        return await run_async(self.abandon_handler)


def _atomic_session(source: Any, message: Message, is_given: bool) -> AtomicSession[Any]:
    is_session = hasattr(source, "get_bind") and not hasattr(source, "session_factory")
    if is_session and is_given:
        raise TypeError(SHARED_CONNECTION)
    if is_session and source is message._test_transaction:
        raise TypeError("give app.test the connection of your test's transaction, and not a session")
    block: AtomicSession[Any] = AtomicSession((lambda: source) if is_session else source)
    session = getattr(block._session, "sync_session", block._session)
    bind = _sqlalchemy.bind_of(session) if _sqlalchemy.dialect_of(session) else None
    if hasattr(bind, "in_transaction") and not message._in_test:  # a connection, and no engine
        raise TypeError(SHARED_CONNECTION)
    return block


def _outer_of(session: Any) -> OuterTransaction:
    outer = outer_transaction_of(session)
    assert outer is not None  # atomic_session has just begun it
    return outer


@contextmanager
def _in_sqlalchemy(source: Any, message: Message, *, is_given: bool) -> Iterator[OwnedTransaction]:
    block = _atomic_session(source, message, is_given)
    if block._is_async:
        raise TypeError(NEEDS_ASYNC_HANDLER)
    with block as session:
        connection = _sqlalchemy.bind_of(session)
        yield _SessionTransaction(session, _outer_of(session), connection, _clients.is_mysql(connection))


@asynccontextmanager
async def _in_sqlalchemy_async(source: Any, message: Message, *, is_given: bool) -> AsyncIterator[OwnedTransaction]:
    block = _atomic_session(source, message, is_given)
    if not block._is_async:
        raise TypeError(NEEDS_PLAIN_HANDLER)
    async with block as session:
        connection = _AsyncStatements(_sqlalchemy.bind_of(session.sync_session))
        yield _SessionTransaction(session, _outer_of(session.sync_session), connection, await _clients.is_mysql_async(connection))


class _AsyncStatements:
    """Runs statements with await on the plain connection that is behind an AsyncSession."""

    def __init__(self, connection: Any) -> None:
        self.sync_connection = connection
        self.dialect = connection.dialect

    async def scalar(self, *statement: Any) -> Any:
        return await run_async(lambda: self.sync_connection.scalar(*statement))

    async def execute(self, *statement: Any) -> Any:
        return await run_async(lambda: self.sync_connection.execute(*statement))
