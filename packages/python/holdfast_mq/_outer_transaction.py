"""A transaction around a session of SQLAlchemy, in which the session's own commits and rollbacks end only a
savepoint.

It implements atomic_session. `once` inserts a "record" with a message's id into the inbox table, so that a
duplicate is skipped. The record must commit together with all of the handler's work, however often the handler
commits or rolls back its session on the way.
"""

from collections.abc import Callable, Hashable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from . import _clients, _sqlalchemy
from ._commits import Write
from ._inbox_use import Transaction
from ._records import records_of

_open_by_connection: dict[Any, OuterTransaction] = {}


@dataclass
class _KeptRecord:
    """A record that must be in the final commit. If a rollback of the session removes it, it is inserted again."""

    write: Write
    insert: Callable[[Any], bool]  # runs the insert on a connection, and returns True if the row is new
    has_seen_rollback: bool = False  # the session has rolled back since it was written


class OuterTransaction:
    """Begins a transaction, and makes the session work inside it until commit or close.

    session is a plain Session. For an AsyncSession, pass its sync_session, and call everything through run_async.
    """

    def __init__(self, session: Any) -> None:
        self.session = session
        self.has_session_rolled_back = False
        self._kept: dict[Hashable, _KeptRecord] = {}  # by Write.name, which identifies the row
        # If _begin fails, the with block undoes it. Otherwise pop_all keeps the callbacks for commit or close.
        with ExitStack() as cleanup:
            self._begin(cleanup)
            self._cleanup = cleanup.pop_all()

    def _begin(self, cleanup: ExitStack) -> None:
        from sqlalchemy import Connection, event

        bind = _bind_of(self.session)  # an Engine or a Connection
        self._connection = bind if isinstance(bind, Connection) else cleanup.enter_context(bind.connect())
        if self._connection in _open_by_connection:
            raise TypeError("this connection is inside atomic_session already: use its session")
        # A test's fixture may have begun a transaction, which it will roll back. Ours is then a savepoint in that.
        is_nested = self._connection.in_transaction()
        self._transaction = self._connection.begin_nested() if is_nested else self._connection.begin()
        cleanup.callback(self._transaction.close)  # rolls back, unless it has committed
        _begin_on_sqlite(self._connection)
        _sqlalchemy.guard(self._connection)  # fails the commit if the database has silently rolled back
        self._records = records_of(self._connection)  # counts the savepoints, and knows which records still exist
        # The session's own transaction will be the next savepoint. Deeper ones come from the program's begin_nested.
        self._session_depth = self._records.depth + 1
        event.listen(self._connection, "rollback_savepoint", self._note_rollback)
        cleanup.callback(event.remove, self._connection, "rollback_savepoint", self._note_rollback)
        _open_by_connection[self._connection] = self
        cleanup.callback(_open_by_connection.pop, self._connection)
        self._join_session(bind, cleanup)
        # The first close above runs after the session has closed. Callbacks run in reverse, so this second one rolls
        # back before that. After a deadlock, MySQL has lost the session's savepoint, and the error about that would
        # hide the real one. If ours is nested, its savepoint is lost too, so this would not help.
        if not is_nested:
            cleanup.callback(self._transaction.close)

    def _join_session(self, bind: Any, cleanup: ExitStack) -> None:
        """Makes the session use our connection wherever it would use bind.

        It replaces get_bind. Setting the session's bind would not do, since the session's option `binds` and a
        subclass's get_bind overrule that.
        """
        own_get_bind = self.session.get_bind

        def get_bind(*arguments: Any, **options: Any) -> Any:
            chosen = own_get_bind(*arguments, **options)
            return self._connection if chosen is bind else chosen

        self.session.join_transaction_mode = "create_savepoint"  # so the session's commit and rollback end only that
        self.session.get_bind = get_bind
        cleanup.callback(delattr, self.session, "get_bind")  # uncovers the class's method again
        cleanup.callback(self.session.close)

    def record(self, write: Write, insert: Callable[[Any], bool]) -> bool:
        """Inserts a record, and returns True if it is new. insert does that on the connection which it is given.

        The insert bypasses the session, and so opens no savepoint. A record that comes before the session's first
        statement thus stays in place, and locked, through every rollback of the session.
        """
        earlier = self._kept.get(write.name)
        # No answer is safe here: False could skip work that was rolled back, and True could repeat work that was not.
        if earlier and earlier.has_seen_rollback:
            raise RuntimeError("once has recorded this message before the session's rollback: run the whole atomic_session again")
        # The record belongs inside the program's begin_nested, which sends its savepoint only when the session next
        # asks for its connection.
        if self.session.in_nested_transaction():
            _sqlalchemy.connection_of(self.session)  # called only to make it send that savepoint
        if not insert(self._connection):
            return False
        self._records.add(write)
        self._kept[write.name] = _KeptRecord(write, insert)
        return True

    def watched(self) -> Transaction | None:
        return _sqlalchemy.watched(self._transaction, self._connection)

    def _note_rollback(self, *_: Any) -> None:
        """Handles a rollback to a savepoint. self._records has already seen it, and lowered its depth.

        A rollback of the whole session keeps the records. One to a savepoint of the program's own gives up the
        records inside it, so that a batch can fail single messages.
        """
        if self._records.depth < self._session_depth:  # the session's own savepoint has ended
            self.has_session_rolled_back = True
            for kept in self._kept.values():
                kept.has_seen_rollback = True
        else:
            # Forget the records that this rollback has removed. One that an earlier rollback of the session has removed
            # is missing from self._records too, but must still be inserted again, so it stays.
            self._kept = {name: kept for name, kept in self._kept.items() if kept.has_seen_rollback or self._records.has(kept.write)}

    def commit(self) -> None:
        """Commits the session and then the outer transaction, and closes both."""
        with self._cleanup:
            if self.session.in_transaction():
                self.session.commit()
            if not self._transaction.is_active:
                raise RuntimeError("something has ended the transaction of atomic_session: commit and roll back only the session, not its connection")
            self._restore_records()
            self._transaction.commit()

    def _restore_records(self) -> None:
        """Inserts again the records that a rollback of the session has removed."""
        for kept in self._kept.values():
            if self._records.has(kept.write):
                continue
            if not kept.insert(self._connection):
                raise RuntimeError("another call has recorded this message since the session's rollback")
            self._records.add(kept.write)

    def close(self) -> None:
        """Rolls back, and closes the session."""
        self._cleanup.close()


def outer_transaction_of(transaction: Any) -> OuterTransaction | None:
    """Returns the atomic_session to which a session or connection belongs, if there is one."""
    # Without a dialect, a wrapper hides the database, and bind_of may fail.
    if not _open_by_connection or not _clients.is_sqlalchemy(transaction) or _sqlalchemy.dialect_of(transaction) is None:
        return None
    bind = _sqlalchemy.bind_of(transaction)
    return _open_by_connection.get(getattr(bind, "sync_connection", bind))  # the plain one behind an async connection


async def run_async[T](work: Callable[[], T]) -> T:
    """Lets plain calls use an async driver, as all of SQLAlchemy's async classes do."""
    from sqlalchemy.util import greenlet_spawn

    result: T = await greenlet_spawn(work)
    return result


def _bind_of(session: Any) -> Any:
    from sqlalchemy.exc import UnboundExecutionError

    try:
        return _sqlalchemy.bind_of(session)
    except UnboundExecutionError as error:
        raise TypeError("atomic_session needs the engine that has the inbox: give the sessionmaker a bind") from error


def _begin_on_sqlite(connection: Any) -> None:
    """Sends BEGIN on SQLite. Python's driver sends none before a savepoint, whose release would then commit."""
    if connection.dialect.name == "sqlite" and not connection.connection.driver_connection.in_transaction:
        connection.exec_driver_sql("BEGIN")
