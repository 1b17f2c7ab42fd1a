"""Compares the end of a handler's call with the ends of its transactions.

A handler may record its message's id in the inbox table with `once`, so that duplicates are skipped, and add
messages to the outbox table. If the transaction was rolled back without an exception, the message would be
acknowledged without its effect, so the call must fail. _inbox_use.py deals with the opposite: a call that fails after
its commit.
"""

import dataclasses
from collections.abc import Hashable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar

from ._inbox_use import InboxUse, Transaction
from ._log import FailureLog
from ._message import Message
from ._verdicts import Result

ROLLED_BACK = "the transaction was rolled back, but nothing has said so: catch errors outside it, or around a savepoint"

_failure_log = FailureLog(sensitive=False)


class CallWrites:
    """What one call has written to the inbox and the outbox."""

    def __init__(self) -> None:
        # The error for each write that was silently rolled back, by Write.name. If the handler runs its transaction
        # again, the commit of the same name removes the error.
        self.uncommitted: dict[Hashable, Exception] = {}
        self.inbox = InboxUse()
        self.messages: Sequence[Message] = ()  # those of the call, while it runs

    def with_inbox_reports(self, messages: Sequence[Message], results: list[Result]) -> list[Result]:
        """Adds to each result what the binary must know of the inbox. Call it once, at the end of the call."""
        reports = self.inbox.reports(messages)
        self.inbox = InboxUse()  # lets go of the transactions
        return [dataclasses.replace(result, _inbox=report) if report else result for result, report in zip(results, reports, strict=True)]


_current_writes: ContextVar[CallWrites | None] = ContextVar("writes", default=None)


def current_messages() -> Sequence[Message]:
    """Returns the messages of the handler that is running, if there is one."""
    writes = _current_writes.get()
    return writes.messages if writes else ()


def note_publishing() -> None:
    """Tells the running handler's call, if there is one, that app.publish has begun to send a message."""
    if writes := _current_writes.get():
        writes.inbox.publishes_begun += 1


def note_published() -> None:
    """Tells that call that the broker has confirmed one."""
    if writes := _current_writes.get():
        writes.inbox.publishes_confirmed += 1


@contextmanager
def expect_commits(messages: Sequence[Message], writes: CallWrites) -> Iterator[None]:
    """Collects the block's writes in writes, and then raises if one of them was silently rolled back."""
    token = _current_writes.set(writes)
    writes.messages = messages
    for message in messages:
        message._writes = writes
    try:
        yield
    except BaseException:
        writes.inbox.has_raised = True
        raise
    finally:
        _current_writes.reset(token)
        writes.messages = ()
        for message in messages:
            message._writes = None
    for error in writes.uncommitted.values():
        writes.inbox.has_raised = True
        raise error  # the first one is enough to fail the call


class Write:
    """A row of the inbox or of the outbox. It reports its commit or loss to the call that has written it.

    name stays the same if the handler repeats the write. Outbox rows with the same destination and key share one.
    message is the Message that was passed to `once`, if any.
    """

    def __init__(self, name: Hashable, message: Message | None = None) -> None:
        self.name = name
        self.message = message
        self.is_committed = False
        self._writes = _current_writes.get()
        if message is not None and message._writes is not None:  # the context does not follow into a thread pool
            self._writes = message._writes

    def committed(self) -> None:
        self.is_committed = True
        if self._writes is not None:
            self._writes.uncommitted.pop(self.name, None)

    def failed(self, why: str, cause: BaseException | None) -> None:
        """Makes the call fail at its end, because this write is not known to be committed."""
        error = RuntimeError(why)
        error.__cause__ = cause
        if self._writes is None:
            _failure_log.report_outside_call(error, "%s", why)  # there is no call to fail
        else:
            self._writes.uncommitted[self.name] = error


class Record(Write):
    """One call of `once`, and the row of the inbox that it writes or finds. given is its message or id."""

    def __init__(self, name: Hashable, given: object, *, done_at_commit: bool) -> None:
        super().__init__(name, given if isinstance(given, Message) else _message_with(given))
        self.done_at_commit = done_at_commit
        self.is_new = False
        self.transaction: Transaction | None = None  # None if the package cannot see its end

    def answer(self, is_first: bool) -> bool:
        """Takes the database's answer, and returns what the handler is told. A person may want the work repeated."""
        self.is_new = is_first or (self.message is not None and self.message._run_again)
        return self.is_new

    def report(self, transaction: Transaction | None) -> bool:
        """Adds the record to its call, and returns is_new."""
        if self._writes is not None:
            self.transaction = transaction
            self._writes.inbox.add(self)
        return self.is_new

    def failed(self, why: str, cause: BaseException | None) -> None:
        super().failed(why, cause)
        if why != ROLLED_BACK:  # so it may be committed
            self.transaction = None

    def is_open(self) -> bool:
        return not self.is_committed and self.transaction is not None and self.transaction.is_open()

    def fact(self) -> str:
        """Returns what has become of it, as a field of the report to the binary."""
        if self.is_new and not self.is_committed and self.transaction is not None:
            if not self.transaction.is_open() and not self.transaction.may_have_effect():
                return "rolled_back"
            if self.transaction.is_open() and self.transaction.is_outermost:
                return "open"
        if self.done_at_commit:
            return "done_at_commit"
        return "new" if self.is_new else "duplicate"


def _message_with(message_id: object) -> Message | None:
    """Returns the running handler's message for which `once` has got this id, if that is known."""
    messages = current_messages()
    candidates = messages if len(messages) == 1 else [message for message in messages if message.id == message_id]
    return candidates[0] if len(candidates) == 1 else None
