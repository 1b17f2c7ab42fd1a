"""Collects what one call of a handler has found in the inbox, and what has become of its new records.

A record is the row with which `once` notes a message's id, so that a duplicate is skipped. A call can return
without committing it, and its work would be lost. Or it can commit and then fail, and its retry would be skipped. The
holdfast binary fails the first and parks the second, and this module reports the facts that it needs. They also show when
message.publish would be unsafe.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from ._commits import Record
    from ._message import Message

type Report = dict[str, object]


class Transaction(NamedTuple):
    """A transaction whose commit the package sees. Records that are in the same one have the same identity."""

    identity: object
    is_open: Callable[[], bool]
    # Its end without a commit proves no loss if a test has a transaction around it, which never commits. Nor does it if
    # the session has gone on and committed, as after a helper's rollback: a retry would repeat that work.
    may_have_effect: Callable[[], bool]
    is_outermost: bool  # it is known to have none around it


class InboxUse:
    """The answers that `once` has given in one call."""

    def __init__(self) -> None:
        # By their message. Under None are those of a batch for which `once` got an id that no message has.
        self._answers: defaultdict[Message | None, list[Record]] = defaultdict(list)
        self.publishes_begun = 0  # with app.publish
        self.publishes_confirmed = 0
        self.has_raised = False  # so all messages of the call have failed together

    def add(self, record: Record) -> None:
        self._answers[record.message].append(record)

    def has_open_record(self, message: Message) -> bool:
        """Reports whether a record that may be the message's waits for its commit."""
        return any(record.is_open() for record in self._answers_for(message))

    def reports(self, messages: Sequence[Message], *, is_running: bool = False) -> list[Report]:
        """Returns the field "inbox" of each message's verdict: see docs/reference/formats.md. For a call that is still
        running, it has only the commits that were seen.
        """
        if not self._answers:
            return [{} for _ in messages]
        owners: defaultdict[int, set[object]] = defaultdict(set)  # of the records of each transaction
        for records in list(self._answers.values()):
            for record in records:
                if record.transaction:
                    owners[id(record.transaction.identity)].add(record.message or record)
        shared = {identity for identity, each in owners.items() if len(each) > 1}
        return [self._report(message, shared, is_running) for message in messages]

    def _report(self, message: Message, shared: set[int], is_running: bool) -> Report:
        answers = [(record, record.fact()) for record in self._answers_for(message) if record.is_committed or not is_running]
        if not answers:
            return {}
        standing = [record for record, fact in answers if fact in ("new", "open")]
        facts = {
            "record": next((repr(record.name) for record, _ in answers if record.message is message and not record.done_at_commit), ""),
            **{fact: True for _, fact in answers},
            "together": any(record.transaction and id(record.transaction.identity) in shared for record in standing),
            "published": self.publishes_confirmed > 0,
            "publish_failed": self.publishes_confirmed < self.publishes_begun,
            "whole_batch": self.has_raised or is_running,
        }
        return {name: value for name, value in facts.items() if value}

    def _answers_for(self, message: Message) -> list[Record]:
        return [*self._answers.get(message, ()), *self._answers.get(None, ())]
