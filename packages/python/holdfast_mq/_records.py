"""Follows the inbox's records through the savepoints and transactions of a connection of SQLAlchemy.

A record is the row with which `once` notes a message's id, to recognise duplicates. The package needs to know which
records a rollback to a savepoint has removed, and which ones were committed.
"""

from typing import Any
from weakref import WeakKeyDictionary

from ._commits import Write

_by_connection: WeakKeyDictionary[Any, Records] = WeakKeyDictionary()


class Records:
    """The records of one connection's transaction, each with the depth of the savepoint that contains it.

    SQLAlchemy ends the innermost savepoint first, so counting the savepoints is enough.
    """

    def __init__(self) -> None:
        self.depth = 0  # open savepoints, apart from those that are older than this object
        self._depths: dict[Write, int] = {}

    def add(self, record: Write) -> None:
        self._depths[record] = self.depth

    def has(self, record: Write) -> bool:
        """Reports whether the record was added since the last begin, and no rollback to a savepoint has removed it."""
        return record in self._depths

    def _begin(self, _: Any) -> None:
        self._depths.clear()

    def _commit(self, *_: Any) -> None:
        """Runs before the COMMIT statement. If that fails, the records may be committed all the same."""
        for record in self._depths:
            record.committed()

    def _savepoint(self, *_: Any) -> None:
        self.depth += 1

    def _release_savepoint(self, *_: Any) -> None:
        self.depth -= 1
        # The records of the released savepoint now belong to the one around it.
        self._depths = {record: min(depth, self.depth) for record, depth in self._depths.items()}

    def _rollback_savepoint(self, *_: Any) -> None:
        self.depth -= 1
        self._depths = {record: depth for record, depth in self._depths.items() if depth <= self.depth}


def records_of(connection: Any) -> Records:
    """Returns the connection's Records, and starts to listen at the first call.

    Call it after _sqlalchemy.guard, whose listener must be the first to see a commit, since it may refuse the
    commit.
    """
    from sqlalchemy import event

    if connection not in _by_connection:
        records = Records()
        event.listen(connection, "begin", records._begin)
        event.listen(connection, "commit", records._commit)
        event.listen(connection, "commit_twophase", records._commit)
        event.listen(connection, "savepoint", records._savepoint)
        event.listen(connection, "release_savepoint", records._release_savepoint)
        event.listen(connection, "rollback_savepoint", records._rollback_savepoint)
        _by_connection[connection] = records
    return _by_connection[connection]
