"""Runs a handler in a transaction that the package begins and ends, so that each message takes effect once.

The inbox is a table with a record for each handled message. The steps are: begin, set a savepoint, record the message,
call the handler, look for the record, release the savepoint, and commit.

The savepoint shows that the transaction is still the one that has the record. Looking for the record is not enough:
after a rollback or a deadlock, a duplicate may have written it. _inbox_transaction.py has what differs between clients.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any

from . import _clients, _mysql
from ._commits import Record
from ._errors import causes
from ._inbox_call import InboxCall
from ._inbox_transaction import begin, begin_async
from ._message import Message
from ._owned_transaction import OwnedTransaction
from ._places import place_of
from ._sql import _checked_identifier, _inbox_id, _insert, _insert_async
from ._text import as_key
from ._verdicts import Park

_SAVEPOINT = "SAVEPOINT holdfast_inbox"
_MAX_NAME_BYTES = 255

_CAUGHT_ERROR = "the transaction cannot commit, although the handler has returned: let a database's error leave the handler, or catch it around a savepoint"
_ENDED = "the handler has ended the inbox's transaction itself, so a part of its work may be committed: check your tables before you replay the message"


class Inbox:
    """Makes each message take effect once. Give it to App.handler as inbox, and the handler takes the transaction first.

    name is the name under which the ids are kept. Give each queue its own, and keep it for good. On MySQL, schema is
    the tables' prefix without its "_".

    database is one of these, on PostgreSQL, MySQL or MariaDB:

    - an engine, a sessionmaker or a scoped_session of SQLAlchemy, or their async kind. The handler gets a session, whose
      commit ends only a savepoint. Its rollback or close fails the call, so catch errors around begin_nested.
    - Django's connection. The handler gets it inside transaction.atomic. If a callback of on_commit fails, the
      message is parked as possibly half done.
    - a pool of psycopg, psycopg2, asyncpg, aiomysql or mysql-connector-python. The handler gets a stand-in for a
      connection, which refuses to commit, to roll back and to close.
    - a function that returns one of those, or a new connection, or a context manager that gives a connection.

    An async handler needs an async database, and a plain handler a plain one.

    The transaction commits when the handler returns, and an exception rolls it back. A duplicate is done without a
    call. The call fails if the handler has caught an error that has ended the transaction. If the handler gets a COMMIT or
    a ROLLBACK past these checks, as plain SQL, the message is parked.
    """

    def __init__(self, name: str, database: Any, *, schema: str = "holdfast") -> None:
        if not isinstance(name, str) or not 0 < len(name.encode()) <= _MAX_NAME_BYTES:
            raise TypeError(f'an inbox has a name of 1 to {_MAX_NAME_BYTES} bytes: Inbox("billing", database)')
        if database is None or isinstance(database, str):
            raise TypeError("Inbox takes the engine or the pool of your own database client, not a URL")
        self.name = name
        self.schema = _checked_identifier(schema)
        self._database = database

    def _handle(self, message: Message, message_id: Any, work: Callable[[Any], None]) -> None:
        """Calls work with the transaction, unless the message is a duplicate."""
        delivery = _Delivery(self, message, message_id)
        with delivery.reporting(), begin(self._database, message) as transaction:
            connection = transaction.connection
            call = delivery.begin(transaction)
            _clients.execute(connection, _SAVEPOINT)
            try:
                if not delivery.is_new(_insert(connection, transaction.is_mysql, call)):
                    return
                with message._inside_inbox(delivery.record_name):
                    work(transaction.for_handler)
                transaction.finish_handler()
                with _explaining_failed_check():
                    found = _clients.has_row(connection, call.find_record(is_first=delivery.is_first))
                    _require(found)
                    _clients.execute(connection, f"RELEASE {_SAVEPOINT}")
            except BaseException as error:
                if (has_record := _record_after_early_end(transaction.abandon_handler(), call)) is not None:
                    delivery.raise_for_early_end(error, has_record)
                raise
            delivery.is_committing = True

    async def _handle_async(self, message: Message, message_id: Any, work: Callable[[Any], Awaitable[None]]) -> None:
        """Like _handle, for an async client."""
        delivery = _Delivery(self, message, message_id)
        with delivery.reporting():
            async with begin_async(self._database, message) as transaction:
                connection = transaction.connection
                call = delivery.begin(transaction)
                await _clients.execute_async(connection, _SAVEPOINT)
                try:
                    if not delivery.is_new(await _insert_async(connection, call)):
                        return
                    with message._inside_inbox(delivery.record_name):
                        await work(transaction.for_handler)
                    _refuse_hidden_cancellation()
                    await transaction.finish_handler_async()
                    with _explaining_failed_check():
                        found = await _clients.has_row_async(connection, call.find_record(is_first=delivery.is_first))
                        _require(found)
                        await _clients.execute_async(connection, f"RELEASE {_SAVEPOINT}")
                except BaseException as error:
                    if (has_record := await _record_after_early_end_async(await transaction.abandon_handler_async(), call)) is not None:
                        delivery.raise_for_early_end(error, has_record)
                    raise
                delivery.is_committing = True


class _Delivery:
    """One message's way through the inbox, and what the holdfast binary must know of it.

    The binary parks a message as possibly half done if a failed call reports a new record, and the retry finds a
    duplicate. Here the record commits with all the work, so it is normally not reported.
    """

    def __init__(self, inbox: Inbox, message: Message, message_id: Any) -> None:
        self._inbox = inbox
        self._message = message
        self._id = as_key("the id", _inbox_id(message_id))
        self.record_name = (inbox.schema, inbox.name, self._id)
        self._record = Record(self.record_name, message, done_at_commit=False)
        self._transaction: OwnedTransaction | None = None
        self._has_committed_early = False
        self.is_first = False  # the database has made a new record
        self.is_committing = False

    def begin(self, transaction: OwnedTransaction) -> InboxCall:
        self._transaction = transaction
        return InboxCall(transaction.is_mysql, self._inbox.schema, self._inbox.name, self._id, place_of(self._message))

    def is_new(self, is_first: bool) -> bool:
        self.is_first = is_first
        if self._record.answer(is_first):
            return True
        return self._record.report(None)  # an earlier call may have left the message half done

    def raise_for_early_end(self, error: BaseException, has_record: bool) -> None:
        """Deals with a transaction that has ended during the handler's call. It returns if a retry is safe.

        On MySQL that is normally a deadlock. Autocommit is off, so the later statements were rolled back too.
        """
        is_mysql = self._transaction is not None and self._transaction.is_mysql
        is_deadlock = any(map(_mysql.ends_transaction, causes(error)))  # then the record is that of a duplicate
        self._has_committed_early = has_record and self.is_first and not is_deadlock
        if self._has_committed_early or not is_mysql:
            raise Park(_ENDED) from error

    @contextmanager
    def reporting(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            has_failed_after_commit = self._transaction is not None and self._transaction.is_committed
            may_have_used_permission = self.is_committing and self._message._run_again  # which is good for one commit
            if self._record.is_new and (self._has_committed_early or has_failed_after_commit or may_have_used_permission):
                self._record.report(None)
            raise


def _record_after_early_end(connection: Any, call: InboxCall) -> bool | None:
    """Rolls back a failed call. If its transaction had ended before, this reports whether the message has a record.

    It returns None if the transaction was still open, or if the connection is lost, which rolls back too.
    """
    try:
        _clients.execute(connection, f"ROLLBACK TO {_SAVEPOINT}")
    except Exception:  # noqa: BLE001 (each driver has its own classes)
        try:
            _clients.execute(connection, "ROLLBACK")
            return _clients.has_row(connection, call.find_record(is_first=True))
        except Exception:  # noqa: BLE001 (the call's own error says more)
            return None
    return None


async def _record_after_early_end_async(connection: Any, call: InboxCall) -> bool | None:
    try:
        await _clients.execute_async(connection, f"ROLLBACK TO {_SAVEPOINT}")
    except Exception:  # noqa: BLE001 (as above)
        try:
            await _clients.execute_async(connection, "ROLLBACK")
            return await _clients.has_row_async(connection, call.find_record(is_first=True))
        except Exception:  # noqa: BLE001
            return None
    return None


def _require(found: bool) -> None:
    if not found:
        raise RuntimeError("the inbox's record is gone")


@contextmanager
def _explaining_failed_check() -> Iterator[None]:
    """The error of a check names a statement that the program has never sent, so it gets an explanation."""
    try:
        yield
    except Exception as error:
        raise RuntimeError(_CAUGHT_ERROR) from error


def _refuse_hidden_cancellation() -> None:
    """Fails a handler that has caught the cancellation at its timeout, and so may have skipped some of its work."""
    task = asyncio.current_task()
    if task is not None and task.cancelling():
        raise asyncio.CancelledError
