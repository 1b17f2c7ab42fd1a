"""Notices when an atomic block of Django ends as if it had committed, but has not.

After a caught error, Django may roll back quietly, or commit what the database has already rolled back.
So an execute wrapper notes the errors, and a callback of on_commit learns how the transaction ends.
"""

import re
import sys
from collections.abc import Callable
from typing import Any

from . import _mysql
from ._commits import ROLLED_BACK, Write

# Only Django's own names, since the wrapper sees each of those being made.
_SAVEPOINT = re.compile(r'(ROLLBACK TO )?SAVEPOINT ["`](s\d+_x\d+)["`]')

_watched_aliases: set[str] = set()


def guard(connection: Any) -> None:
    """Call it before a write on MySQL. That fails if the transaction has ended, and so does each statement if it ends later."""
    if connection.in_atomic_block:
        watcher = _watcher_of(connection)
        watcher.transaction.used = True
        if not watcher.transaction.callbacks:
            watcher.await_end()


def expect_commit(connection: Any, write: Write, lookup: tuple[str, list[Any]] | None = None) -> None:
    """Call it after a write. lookup is a query that finds the written row."""
    if connection.in_atomic_block:
        watcher = _watcher_of(connection)
        if lookup or not watcher.transaction.has_write:  # one callback serves any number of messages
            watcher.transaction.has_write = True
            watcher.await_end(write, lookup)


def _watcher_of(connection: Any) -> "_Watcher":
    connection = connection.on_commit.__self__  # django.db.connection is a proxy
    watcher = _find_watcher(connection)
    if watcher is not None:
        return watcher
    watcher = _Watcher(connection)
    if connection.vendor == "mysql":
        from django.db.backends.signals import connection_created

        # A deadlock may come before a transaction's first write.
        _watched_aliases.add(connection.alias)
        connection_created.connect(_watch_new_connection)
        if connection.errors_occurred:
            watcher.end("a statement of this transaction has failed, and MySQL may have ended it: roll back, and run all of it again")
    return watcher


def _find_watcher(connection: Any) -> "_Watcher | None":
    return next((wrapper for wrapper in connection.execute_wrappers if isinstance(wrapper, _Watcher)), None)


def _watch_new_connection(connection: Any, **_: object) -> None:
    if connection.alias in _watched_aliases and _find_watcher(connection) is None:
        _Watcher(connection)


class _Transaction:
    """Django has no object for a transaction, but keeps its callbacks for exactly as long."""

    def __init__(self) -> None:
        self.callbacks = 0
        self.used = False
        self.has_write = False
        self.ended = ""  # why, if MySQL has rolled it back
        self.savepoints: dict[str, int] = {}  # how many records of the inbox each comes after
        self.records = 0
        self.undone: set[int] = set()  # the numbers of those that a rollback to a savepoint has removed

    def note_savepoint(self, sql: str) -> None:
        match = _SAVEPOINT.fullmatch(sql) if self.callbacks else None
        if match is None:
            return
        rolls_back, name = match.groups()
        if rolls_back:
            self.undone.update(range(self.savepoints.get(name, 0), self.records))
        else:
            self.savepoints[name] = self.records


class _Watcher:
    """The execute wrapper of one connection."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection
        self.transaction = _Transaction()
        self.error: Exception | None = None  # of the last statement, unless that only cleaned up
        self.at_savepoint = False  # the last statement has rolled back to a savepoint
        self.rollback_is_chosen = False
        self._set_rollback = connection.set_rollback
        connection.set_rollback = self._note_choice
        connection.execute_wrappers.insert(0, self)  # the program's execute_wrapper block removes the last one

    def _note_choice(self, rollback: bool) -> None:
        """Django has no hook for it, and marks its own rollbacks without this method."""
        self._set_rollback(rollback)
        self.rollback_is_chosen = rollback

    def __call__(self, execute: Callable[..., Any], sql: object, params: object, many: bool, context: dict[str, Any]) -> Any:
        if not self.connection.in_atomic_block:
            return execute(sql, params, many, context)
        text = sql if isinstance(sql, str) else ""
        self.at_savepoint = False
        # An inner atomic block cleans up only after an error of the database.
        if self.transaction.used and self.transaction.ended and not text.startswith(("ROLLBACK TO SAVEPOINT", "RELEASE SAVEPOINT")):
            raise RuntimeError(self.transaction.ended)
        try:
            result = execute(sql, params, many, context)
        except Exception as error:
            self.error = error
            if self.connection.vendor == "mysql" and _mysql.ends_transaction(error):
                self.end(_mysql.ENDED)
            raise
        self.transaction.note_savepoint(text)
        self.at_savepoint = text.startswith("ROLLBACK TO SAVEPOINT")
        if not self.at_savepoint:  # Django runs nothing else in a transaction that it will roll back
            self.error = None
            self.rollback_is_chosen = False
        return result

    def end(self, why: str) -> None:
        self.transaction.ended = why
        if not self.transaction.callbacks:
            self.await_end()

    def await_end(self, write: Write | None = None, lookup: tuple[str, list[Any]] | None = None) -> None:
        self.connection.on_commit(_Callback(self, write, lookup))

    def forget(self, transaction: _Transaction) -> None:
        if self.transaction is transaction:
            self.transaction = _Transaction()


class _Callback:
    """Django calls it after a commit. It has no hook for a rollback, but drops the callback then. So nothing else may refer to it."""

    def __init__(self, watcher: _Watcher, write: Write | None, lookup: tuple[str, list[Any]] | None) -> None:
        self._watcher = watcher
        self._transaction = watcher.transaction
        self._write = write
        self._lookup = lookup
        self._outer_exception = sys.exc_info()[1]  # if the transaction runs in an except block
        self._called = False
        self._transaction.callbacks += 1
        self._record = self._transaction.records
        if lookup:
            self._transaction.records += 1

    def __call__(self) -> None:
        self._called = True
        self._watcher.forget(self._transaction)
        if self._transaction.used and self._transaction.ended:
            raise RuntimeError(self._transaction.ended)
        if self._write is None:
            return
        try:
            found = self._finds_row()
        except self._watcher.connection.Database.Error as error:
            # Raising would skip the program's callbacks, after a commit that has probably succeeded.
            self._write.failed("the commit could not be checked", error)
            return
        if not found and self._record in self._transaction.undone:
            return  # by savepoint_rollback, a choice: an atomic block would have dropped this callback
        if not found:
            raise RuntimeError(ROLLED_BACK) from self._watcher.error
        self._write.committed()

    def _finds_row(self) -> bool:
        """COMMIT also succeeds if the database has rolled back, and the wrapper does not see each error."""
        if self._lookup is None:
            return True
        with self._watcher.connection.connection.cursor() as cursor:
            cursor.execute(*self._lookup)
            return bool(cursor.fetchall())

    def __del__(self) -> None:
        if self._called:
            return
        self._transaction.callbacks -= 1
        if self._write is not None:
            self._transaction.has_write = False
            if self._is_unnoticed():
                self._write.failed(ROLLED_BACK, self._watcher.error or getattr(self._watcher.connection, "rollback_exc", None))
        if not self._transaction.callbacks:
            self._watcher.forget(self._transaction)

    def _is_unnoticed(self) -> bool:
        """The program has chosen a rollback if an exception leaves the block, or if it has called set_rollback."""
        from django.db import InterfaceError, OperationalError

        if self._watcher.connection.in_atomic_block and not self._watcher.at_savepoint:
            return True  # the connection was closed
        leaving = sys.exc_info()[1]
        if leaving is None or leaving is self._outer_exception:
            return not self._watcher.rollback_is_chosen
        # Django swallows the error of its own rollback on a lost connection.
        return isinstance(leaving, (InterfaceError, OperationalError)) and leaving is not self._watcher.error
