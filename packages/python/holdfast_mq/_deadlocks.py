"""Remembers which transactions of Django and SQLAlchemy MySQL has rolled back.

Both turn autocommit off. If the program catches a deadlock and goes on, its next statement begins a new
transaction, and the server cannot tell that from the old one. So hooks note such errors.
They change nothing for a transaction that uses neither the inbox nor the outbox.
"""

import sys
from collections.abc import Callable
from functools import cache, partial
from typing import Any
from weakref import WeakSet

# A deadlock, a full lock table, and a conflict with MariaDB's snapshot.
_ROLLBACK_CODES = (1213, 1206, 1020)

_ENDED = "MySQL has ended this transaction, as it does after a deadlock: roll back, and run all of it again"

_used_in_sqlalchemy: WeakSet[Any] = WeakSet()
_ended_in_sqlalchemy: WeakSet[Any] = WeakSet()


def _watch_loaded_libraries() -> None:
    if "sqlalchemy" in sys.modules:
        _watch_sqlalchemy()
    if "django" in sys.modules:
        _watch_django()


def guard(transaction: Any) -> None:
    """Call it before a write. That fails if the transaction has ended, and the commit fails if it ends later."""
    _watch_loaded_libraries()
    if hasattr(transaction, "scalar"):
        connection = transaction.connection() if hasattr(transaction, "get_bind") else transaction
        current = connection.get_transaction() or connection.begin()  # as its first statement would
        _used_in_sqlalchemy.add(current)
        if current in _ended_in_sqlalchemy:
            raise RuntimeError(_ENDED)
    elif hasattr(transaction, "vendor") and transaction.in_atomic_block:
        _watch_django_connection(transaction)
        state = _django_state(transaction)
        if not state.used:
            state.outer_exception = sys.exc_info()[1]
        state.used = True  # the hook refuses the statement


async def guard_async(transaction: Any) -> None:
    if hasattr(transaction, "scalar"):
        connection = await transaction.connection() if hasattr(transaction, "get_bind") else transaction
        guard(connection.sync_connection)


def _ends_transaction(error: BaseException) -> bool:
    return bool(error.args) and isinstance(error.args[0], int) and error.args[0] in _ROLLBACK_CODES


@cache
def _watch_sqlalchemy() -> None:
    from sqlalchemy import engine, event

    event.listen(engine.Engine, "handle_error", _note_sqlalchemy_error)


def _note_sqlalchemy_error(context: Any) -> None:
    from sqlalchemy import event

    if context.connection is None or not _ends_transaction(context.original_exception):
        return
    transaction = context.connection.get_transaction()
    if transaction is not None:
        _ended_in_sqlalchemy.add(transaction)
        event.listen(context.connection, "commit", _check_sqlalchemy_commit)


def _check_sqlalchemy_commit(connection: Any) -> None:
    transaction = connection.get_transaction()
    if transaction in _used_in_sqlalchemy and transaction in _ended_in_sqlalchemy:
        connection.connection.rollback()  # SQLAlchemy sends none after a failed commit
        raise RuntimeError(_ENDED)


@cache
def _watch_django() -> None:
    from django.db.backends.signals import connection_created

    connection_created.connect(_watch_django_connection)


def _watch_django_connection(connection: Any, **_: object) -> None:
    if connection.vendor == "mysql" and _execute_in_django not in connection.execute_wrappers:
        connection.execute_wrappers.insert(0, _execute_in_django)  # the program's execute_wrapper block removes the last one


def _execute_in_django(execute: Callable[..., Any], sql: str, params: object, many: bool, context: dict[str, Any]) -> Any:
    connection = context["connection"]
    if not connection.in_atomic_block:
        return execute(sql, params, many, context)
    state = _find_django_state(connection) if connection.errors_occurred else None  # spares the search until a statement has failed
    # An inner atomic block cleans up only after an error of the database.
    if state is not None and not str(sql).startswith(("ROLLBACK TO SAVEPOINT", "RELEASE SAVEPOINT")):
        state()
    try:
        return execute(sql, params, many, context)
    except Exception as error:
        if _ends_transaction(error):
            _django_state(connection).ended = True
            connection.rollback = partial(_roll_back_in_django, connection)
        raise


def _roll_back_in_django(connection: Any) -> None:
    """If the program has caught the error of a save() or an inner atomic, the outer atomic would end as if it had committed."""
    state = _find_django_state(connection)
    type(connection).rollback(connection)
    if state is not None and sys.exc_info()[1] in (None, state.outer_exception):  # no error is on its way out
        state()


class _DjangoState:
    """A callback for on_commit: Django has no object for a transaction, but keeps its callbacks for exactly as long."""

    used = False
    ended = False
    outer_exception: BaseException | None = None  # if the transaction runs in an except block

    def __call__(self) -> None:
        if self.used and self.ended:
            raise RuntimeError(_ENDED)


def _find_django_state(connection: Any) -> _DjangoState | None:
    return next((entry[1] for entry in connection.run_on_commit if isinstance(entry[1], _DjangoState)), None)


def _django_state(connection: Any) -> _DjangoState:
    state = _find_django_state(connection)
    if state is None:
        state = _DjangoState()
        connection.on_commit(state)
    return state


# The deadlock may come before the first call of once or add_to_outbox.
_watch_loaded_libraries()
