"""Fails the commit of a transaction that has written to the inbox or outbox table, if the database has rolled it
back.

A handler may catch a database's error, go on, and commit. PostgreSQL then takes that COMMIT for a ROLLBACK, without
an error. After a deadlock, MySQL has rolled back and begun a new transaction, so it commits only what came later.
Either way the handler would return, and its message would be acknowledged without its effect. The event listeners
here change nothing for any other transaction.

SQLAlchemy is optional, so the functions import it when they are called. "Our statements" are this package's writes
to those two tables.
"""

import inspect
import sys
from functools import cache
from typing import Any
from weakref import WeakKeyDictionary, WeakSet, ref

from . import _mysql, _records
from ._commits import ROLLED_BACK, Write
from ._inbox_use import Transaction

_watched_connections: WeakSet[Any] = WeakSet()  # connections whose commits go through _check_commit
_used: WeakSet[Any] = WeakSet()  # transactions that have written to the inbox or the outbox
_had_error: WeakSet[Any] = WeakSet()  # transactions in which a statement has failed
_ended_by_mysql: WeakSet[Any] = WeakSet()  # transactions that MySQL has rolled back
_last_commits: WeakKeyDictionary[Any, _LastCommit] = WeakKeyDictionary()  # by session or connection


def dialect_of(transaction: Any) -> Any:
    """Returns the dialect, or None. Here, "transaction" is the session or connection that the program has passed."""
    try:
        return bind_of(transaction).dialect
    except Exception:  # noqa: BLE001 (a wrapper or a sharded session can run a statement without naming its database)
        return None


def bind_of(transaction: Any) -> Any:
    """Returns the engine or the connection that a session uses for our statements, and begins no transaction.
    Anything without get_bind is taken for a connection, and returned as it is.
    """
    from sqlalchemy import text

    # A session may choose its database by the statement. Ours are text clauses, so an empty one gets the same choice.
    return transaction.get_bind(clause=text("")) if hasattr(transaction, "get_bind") else transaction


def connection_of(transaction: Any) -> Any:
    """Returns the connection that runs our statements, or None if a wrapper hides it. For an async session, await
    the result.
    """
    if dialect_of(transaction) is None:
        return None
    if hasattr(transaction, "get_bind") and hasattr(transaction, "connection"):  # a session
        from sqlalchemy import text

        return transaction.connection(bind_arguments={"clause": text("")})
    return transaction


async def connection_of_async(transaction: Any) -> Any:
    connection = connection_of(transaction)
    return await connection if inspect.iscoroutine(connection) else connection


def follow_record(owner: Any, connection: Any, record: Write) -> Transaction | None:
    """Follows a new row of the inbox, to learn whether it is committed. It returns the transaction of owner, which is
    the program's session or connection, or None if a wrapper hides that.

    Call it after guard. Listeners run in the order in which they were added, and that of guard must see a commit
    first, since it may refuse it.
    """
    connection = getattr(connection, "sync_connection", connection)  # an async one has its events on this inner one
    if not hasattr(connection, "get_transaction"):  # None, or a wrapper that hides the connection
        return None
    _records.records_of(connection).add(record)
    # The session's own transaction counts, because a test's fixture may have one around it that never commits.
    session = owner() if hasattr(owner, "session_factory") else owner  # a scoped_session gives its current one
    session = getattr(session, "sync_session", session)
    is_session = hasattr(session, "get_bind") and hasattr(session, "get_transaction")
    if not is_session:
        return watched(connection.get_transaction(), connection, _LastCommit.of(connection, "commit"))
    # A session that is bound to an engine has begun the connection's transaction itself.
    is_outermost = bind_of(session) is not connection
    return watched(session.get_transaction(), connection, _LastCommit.of(session, "before_commit"), is_outermost=is_outermost)


class _LastCommit:
    """Knows which transaction a session or a connection has committed last."""

    transaction: object = None  # a weak reference

    @staticmethod
    def of(owner: Any, commit_event: str) -> _LastCommit:
        from sqlalchemy import event

        if owner not in _last_commits:
            _last_commits[owner] = _LastCommit()
            event.listen(owner, commit_event, _last_commits[owner]._note)
        return _last_commits[owner]

    def _note(self, owner: Any) -> None:
        self.transaction = ref(owner.get_transaction())


def watched(transaction: Any, connection: Any, last_commit: _LastCommit | None = None, *, is_outermost: bool = False) -> Transaction | None:
    """Describes a transaction of a session or a connection, without keeping that alive."""
    root = connection.get_transaction()
    if transaction is None or root is None:
        return None
    weak, weak_root = ref(transaction), ref(root)  # the same objects for each call with this transaction
    last = last_commit or _LastCommit()
    earlier = last.transaction

    def may_have_effect() -> bool:
        has_gone_on = last.transaction is not earlier and last.transaction is not weak
        return has_gone_on or (not is_outermost and _is_active(weak_root()))

    return Transaction(weak, lambda: _is_active(weak()), may_have_effect, is_outermost)


def _is_active(transaction: Any) -> bool:
    return bool(getattr(transaction, "is_active", False))


def guard(connection: Any) -> None:
    """Makes the current transaction's commit go through _check_commit, and raises if MySQL has already rolled the
    transaction back. Call it after a write.
    """
    from sqlalchemy import event

    _watch_errors()
    connection = getattr(connection, "sync_connection", connection)  # as in follow_record
    current = connection.get_transaction() if hasattr(connection, "get_transaction") else None
    if current is None:
        return
    _used.add(current)
    if connection not in _watched_connections:
        event.listen(connection, "commit", _check_commit)
        _watched_connections.add(connection)
    if current in _ended_by_mysql:
        raise RuntimeError(_mysql.ENDED)


def scalar_of_call(result: Any) -> Any:
    """Returns the first value from a procedure, and reads the rest. Oracle's driver for MySQL runs nothing else
    until somebody has read the status that follows the rows.
    """
    rows = result.cursor.fetchall()
    while result.cursor.nextset():
        pass
    result.close()
    return rows[0][0]


@cache
def _watch_errors() -> None:
    """Listens for the errors of all engines. The cache makes sure that this happens only once."""
    from sqlalchemy import engine, event

    event.listen(engine.Engine, "handle_error", _note_error)


def _note_error(context: Any) -> None:
    """Remembers in which transaction a statement has failed. There is no connection if connecting has failed."""
    transaction = context.connection and context.connection.get_transaction()
    if transaction is not None:
        _had_error.add(transaction)
        if _mysql.ends_transaction(context.original_exception):
            _ended_by_mysql.add(transaction)


def _check_commit(connection: Any) -> None:
    """Runs before COMMIT, and raises if the database has already rolled back our writes."""
    from sqlalchemy.exc import DBAPIError

    transaction = connection.get_transaction()
    if transaction not in _used or transaction not in _had_error:
        return
    if transaction in _ended_by_mysql:
        # SQLAlchemy sends no rollback after a failed commit, so send one on the driver's own connection.
        connection.connection.rollback()
        raise RuntimeError(_mysql.ENDED)
    # PostgreSQL refuses every statement in an aborted transaction. If this one works, the error has not aborted it, for
    # example because a savepoint has contained it.
    try:
        connection.exec_driver_sql("SELECT 1").close()
    except DBAPIError as error:
        if error.connection_invalidated:  # the connection is lost: there is nothing to roll back
            raise
        connection.connection.rollback()
        raise RuntimeError(ROLLED_BACK) from error


# A deadlock may come before the first write, so errors are watched from the import on. If the program imports
# SQLAlchemy only after this package, the first call of guard begins the watch.
if "sqlalchemy" in sys.modules:
    _watch_errors()
