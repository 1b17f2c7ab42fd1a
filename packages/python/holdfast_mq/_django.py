"""Notices when an atomic block of Django ends as if it had committed, but has not.

After a caught error, Django may roll back quietly, or commit what the database has already rolled back. The
handler would return, and its message would be acknowledged without its effect. So an execute wrapper (_Watcher)
notes the errors, and a callback of on_commit (_Callback) learns how the transaction ends.

A "write" is a row that this package adds to the outbox table (messages to publish) or to the inbox table (ids of
handled messages). A "record" is a row of the inbox.
"""

import re
import sys
from collections.abc import Callable, Hashable
from typing import Any

from . import _mysql
from ._commits import ROLLED_BACK, Write
from ._inbox_use import Transaction

# Matches only the savepoint names that Django generates, as in SAVEPOINT "s140_x2", since the wrapper sees each of
# those savepoints being made.
_SAVEPOINT = re.compile(r'(ROLLBACK TO )?SAVEPOINT ["`](s\d+_x\d+)["`]')

# The aliases, in Django's DATABASES, of the MySQL databases whose new connections get a _Watcher at once.
_watched_aliases: set[str] = set()


def guard(connection: Any) -> None:
    """Makes each further statement of this transaction fail if MySQL has rolled it back, now or later.

    Call it before a write on MySQL.
    """
    if connection.in_atomic_block:
        watcher = _watcher_of(connection)
        watcher.transaction.is_guarded = True
        # Only a callback can fail the end of the block, and tell when the transaction is over.
        if not watcher.transaction.callback_count:
            watcher.add_callback()


def expect_commit(connection: Any, write: Write, lookup: tuple[str, list[Any]] | None = None) -> None:
    """Arranges for write to learn whether its transaction commits. Call it after the write.

    lookup is a query that finds the written row, with its parameters. Only records have one.
    """
    if connection.in_atomic_block:
        watcher = _watcher_of(connection)
        # Each record gets a callback, which looks it up. A row of the outbox needs none if an earlier write of the same
        # atomic block has one, because Django rolls both back together.
        if lookup or watcher.block() not in watcher.transaction.blocks_with_write:
            watcher.add_callback(write, lookup)


def watched(connection: Any) -> Transaction | None:
    """Describes the transaction of the outermost atomic block. Those of a TestCase do not count: they never commit."""
    if not connection.in_atomic_block:
        return None
    watcher = _watcher_of(connection)
    transaction = watcher.transaction
    blocks = getattr(watcher.connection, "atomic_blocks", [])  # Django keeps this one list up to date
    outermost = next((block for block in blocks if not getattr(block, "_from_testcase", False)), None)
    is_in_test = bool(blocks) and outermost is not blocks[0]
    return Transaction(transaction, lambda: watcher.transaction is transaction and outermost in blocks, lambda: is_in_test, is_outermost=not is_in_test)


def _watcher_of(connection: Any) -> _Watcher:
    """Returns the connection's watcher, and installs one if there is none."""
    # django.db.connection is a proxy. One of its bound methods leads to the real connection.
    connection = connection.on_commit.__self__
    watcher = _find_watcher(connection)
    if watcher is not None:
        return watcher
    watcher = _Watcher(connection)
    if connection.vendor == "mysql":
        from django.db.backends.signals import connection_created

        # A deadlock may come before a transaction's first write, so later connections are watched from their start.
        _watched_aliases.add(connection.alias)
        connection_created.connect(_watch_new_connection)
        if connection.errors_occurred:  # Django's flag: a statement has failed before this watcher could see it
            watcher.note_ended("a statement of this transaction has failed, and MySQL may have ended it: roll back, and run all of it again")
    return watcher


def _find_watcher(connection: Any) -> _Watcher | None:
    return next((wrapper for wrapper in connection.execute_wrappers if isinstance(wrapper, _Watcher)), None)


def _watch_new_connection(connection: Any, **_: object) -> None:
    # The signal also comes when a connection reconnects, which keeps its wrappers.
    if connection.alias in _watched_aliases and _find_watcher(connection) is None:
        _Watcher(connection)


class _Transaction:
    """What is known about one transaction.

    Django has no object for a transaction, but keeps its on_commit callbacks for exactly as long. So this one
    ends when a _Callback is called, or when the last one is dropped.
    """

    def __init__(self) -> None:
        self.callback_count = 0  # the _Callback objects that Django still has
        self.is_guarded = False  # guard was called: see must_fail
        self.blocks_with_write: set[Hashable] = set()  # the blocks in which a callback waits for the commit of a write
        self.why_ended = ""  # set if MySQL has rolled it back, or may have
        self.savepoints: dict[str, int] = {}  # by name, the number of records that were written before it
        self.record_count = 0  # how many were written; they are numbered from 0
        self.undone: set[int] = set()  # the numbers of the records that a rollback to a savepoint has removed

    def must_fail(self) -> bool:
        """Reports whether further statements, and the end of the block, must raise. A transaction without a write of
        this package is left alone.
        """
        return self.is_guarded and bool(self.why_ended)

    def note_savepoint(self, sql: str) -> None:
        """Follows savepoints, to know which records a rollback removes. Before the first callback there are none."""
        match = _SAVEPOINT.fullmatch(sql) if self.callback_count else None
        if match is None:
            return
        rolls_back, name = match.groups()
        if rolls_back:
            # A savepoint that was not noted is older than the first callback, and so than all records.
            self.undone.update(range(self.savepoints.get(name, 0), self.record_count))
        else:
            self.savepoints[name] = self.record_count


class _Watcher:
    """The execute wrapper of one connection, which sees its statements and their errors. It installs itself."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection
        self.transaction = _Transaction()
        self.error: Exception | None = None  # of the last statement, apart from rollbacks to a savepoint
        self.just_rolled_back_to_savepoint = False  # with the last statement
        self.program_wants_rollback = False  # it has called set_rollback(True)
        self._set_rollback = connection.set_rollback
        connection.set_rollback = self._note_set_rollback
        # At the front, because the end of the program's own execute_wrapper block removes the last wrapper.
        connection.execute_wrappers.insert(0, self)

    def _note_set_rollback(self, rollback: bool) -> None:
        """Replaces connection.set_rollback, to learn whether the program has asked for the rollback.

        Django has no hook for that, and marks its own rollbacks without this method.
        """
        self._set_rollback(rollback)
        self.program_wants_rollback = rollback

    def __call__(self, execute: Callable[..., Any], sql: object, params: object, many: bool, context: dict[str, Any]) -> Any:
        """Runs each statement of the connection, in the form that Django prescribes for an execute wrapper."""
        if not self.connection.in_atomic_block:
            return execute(sql, params, many, context)
        text = sql if isinstance(sql, str) else ""  # psycopg also takes objects, but Django's savepoints are strings
        self.just_rolled_back_to_savepoint = False
        # An inner atomic block ends with these savepoint statements, and would not clean up after our RuntimeError.
        if self.transaction.must_fail() and not text.startswith(("ROLLBACK TO SAVEPOINT", "RELEASE SAVEPOINT")):
            raise RuntimeError(self.transaction.why_ended)
        try:
            result = execute(sql, params, many, context)
        except Exception as error:
            self.error = error
            if self.connection.vendor == "mysql" and _mysql.ends_transaction(error):
                self.note_ended(_mysql.ENDED)
            raise
        self.transaction.note_savepoint(text)
        self.just_rolled_back_to_savepoint = text.startswith("ROLLBACK TO SAVEPOINT")
        # Once Django has marked a transaction for rollback, it runs only rollbacks. So after any other statement, the
        # earlier error and the earlier call of set_rollback no longer count.
        if not self.just_rolled_back_to_savepoint:
            self.error = None
            self.program_wants_rollback = False
        return result

    def block(self) -> Hashable:
        """Identifies the innermost atomic block that has a savepoint, or else the outermost block."""
        return tuple(filter(None, self.connection.savepoint_ids))

    def note_ended(self, why: str) -> None:
        """Notes that MySQL has rolled the transaction back. It adds a callback if there is none, so that this
        note is forgotten when Django ends the transaction too.
        """
        self.transaction.why_ended = why
        if not self.transaction.callback_count:
            self.add_callback()

    def add_callback(self, write: Write | None = None, lookup: tuple[str, list[Any]] | None = None) -> None:
        self.connection.on_commit(_Callback(self, write, lookup))

    def forget(self, transaction: _Transaction) -> None:
        """Starts afresh for the next transaction, unless an earlier callback has already done that."""
        if self.transaction is transaction:
            self.transaction = _Transaction()


class _Callback:
    """Learns how a transaction ends. Django calls it after a commit.

    Django has no hook for a rollback, but drops its callbacks then, which runs __del__. So nothing but Django may
    keep a reference to this object.
    """

    def __init__(self, watcher: _Watcher, write: Write | None, lookup: tuple[str, list[Any]] | None) -> None:
        self._watcher = watcher
        self._transaction = watcher.transaction
        self._write = write
        self._lookup = lookup
        # If the transaction runs in an except block, this is that block's exception, which says nothing about the
        # transaction.
        self._outer_exception = sys.exc_info()[1]
        self._called = False
        self._block = watcher.block()
        if write is not None:
            self._transaction.blocks_with_write.add(self._block)
        self._transaction.callback_count += 1
        self._record_number = self._transaction.record_count  # used only for a record, which has a lookup
        if lookup:
            self._transaction.record_count += 1

    def __call__(self) -> None:
        self._called = True
        self._watcher.forget(self._transaction)
        if self._transaction.must_fail():
            raise RuntimeError(self._transaction.why_ended)
        if self._write is None:  # it only watches for the end of the transaction
            return
        try:
            found = self._finds_row()
        except self._watcher.connection.Database.Error as error:
            # Raising would skip the program's callbacks, after a commit that has probably succeeded.
            self._write.failed("the commit could not be checked", error)
            return
        if not found and self._record_number in self._transaction.undone:
            # The program has removed the record on purpose, with savepoint_rollback. The rollback of an inner atomic
            # block does not lead here, because it drops this callback.
            return
        if not found:
            raise RuntimeError(ROLLED_BACK) from self._watcher.error
        self._write.committed()

    def _finds_row(self) -> bool:
        """Reports whether the written row exists, or returns True if there is no lookup.

        COMMIT also succeeds if the database has rolled back, and the wrapper does not see every error.
        """
        if self._lookup is None:
            return True
        with self._watcher.connection.connection.cursor() as cursor:  # the driver's own cursor
            cursor.execute(*self._lookup)
            return bool(cursor.fetchall())

    def __del__(self) -> None:
        """Handles a rollback: Django drops the callback without having called it."""
        if self._called:
            return
        self._transaction.callback_count -= 1
        if self._write is not None:
            self._transaction.blocks_with_write.discard(self._block)
            if self._is_unnoticed():
                if self._lookup is None and self._watcher.just_rolled_back_to_savepoint:
                    # The transaction goes on. Its other rows with this destination and key must not pass for a repeat.
                    self._write.name = object()
                # rollback_exc is the error for which Django has marked the transaction for rollback. Older versions
                # lack it.
                self._write.failed(ROLLED_BACK, self._watcher.error or getattr(self._watcher.connection, "rollback_exc", None))
        if not self._transaction.callback_count:
            self._watcher.forget(self._transaction)

    def _is_unnoticed(self) -> bool:
        """Reports whether the rollback that is dropping this callback is hidden from the program.

        The program knows of it if an exception is leaving the block, or if it has called set_rollback.
        """
        from django.db import InterfaceError, OperationalError

        # Inside a block, only a rollback to a savepoint or a closed connection drops callbacks. This is the second.
        if self._watcher.connection.in_atomic_block and not self._watcher.just_rolled_back_to_savepoint:
            return True
        leaving = sys.exc_info()[1]
        if leaving is None or leaving is self._outer_exception:  # no exception is leaving the block
            return not self._watcher.program_wants_rollback
        # If Django's own rollback fails on a lost connection, Django swallows that error. It is the current exception
        # here, but the program will never see it. The error of one of its own statements (watcher.error) does reach it.
        return isinstance(leaving, (InterfaceError, OperationalError)) and leaving is not self._watcher.error
