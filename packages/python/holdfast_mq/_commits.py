"""Fails a handler's call if one of its transactions has ended without a commit, and without telling the handler."""

from collections.abc import Hashable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar

from ._log import FailureLog
from ._message import Message

ROLLED_BACK = "the transaction was rolled back, but nothing has said so: catch errors outside it, or around a savepoint"

# By what was written, so that a handler may run its transaction again.
_uncommitted: ContextVar[dict[Hashable, Exception] | None] = ContextVar("uncommitted", default=None)
_failure_log = FailureLog(sensitive=False)


@contextmanager
def expect_commits(messages: Sequence[Message]) -> Iterator[None]:
    uncommitted: dict[Hashable, Exception] = {}
    token = _uncommitted.set(uncommitted)
    for message in messages:
        message._uncommitted = uncommitted
    try:
        yield
    finally:
        _uncommitted.reset(token)
        for message in messages:
            message._uncommitted = None
    for error in uncommitted.values():
        raise error


class Write:
    """A record of the inbox or a message of the outbox, in the call that has made it."""

    def __init__(self, name: Hashable, message: Message | None = None) -> None:
        self._name = name
        self._uncommitted = _uncommitted.get()
        if message is not None and message._uncommitted is not None:  # the context does not follow into a thread pool
            self._uncommitted = message._uncommitted

    def committed(self) -> None:
        if self._uncommitted is not None:
            self._uncommitted.pop(self._name, None)

    def failed(self, why: str, cause: BaseException | None) -> None:
        error = RuntimeError(why)
        error.__cause__ = cause
        if self._uncommitted is None:
            _failure_log.report_outside_call(error, "%s", why)  # there is no call to fail
        else:
            self._uncommitted[self._name] = error
