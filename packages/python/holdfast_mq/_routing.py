"""A queue's settings, and its handlers by the type of message."""

from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Any

from ._handler import Decoder, Handler, InboxId
from ._inbox import Inbox
from ._log import FailureLog
from ._message import Message
from ._verdicts import Park

_MAX_QUOTED_LENGTH = 200


def _type_of(message: Message) -> str:
    """Returns the message's type, or else its routing key."""
    return message.type or message.key


async def _park_unknown(_body: bytes, message: Message) -> None:
    raise Park(f'no handler for the message type "{_type_of(message)[:_MAX_QUOTED_LENGTH]}"')


_UNKNOWN_TYPE = Handler(_park_unknown, settings={}, own_decoder=None)


class Queue:
    """The handlers of one queue. In handlers, the key None is for all types that have no handler of their own."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.settings: dict[str, Any] = {}
        self.handlers: dict[str | None, Handler] = {}

    def add(self, function: Callable[..., Any], message_type: str | None, decoder: Decoder | None, settings: Mapping[str, object], inbox: Inbox | None, inbox_id: InboxId | None) -> None:
        """Adds a handler, and merges its settings into those of the queue."""
        if message_type in self.handlers:
            which = "" if message_type is None else f" for the type {message_type}"
            raise ValueError(f"the queue {self.name} has a handler{which} already")
        given = {name: value for name, value in settings.items() if value is not None}
        for name, value in given.items():
            if self.settings.get(name, value) != value:
                raise ValueError(f"the handlers of {self.name} differ in {name}, which is a setting of the whole queue")
        merged = self.settings | given
        if merged.get("batch") and (self.handlers or message_type is not None):
            raise ValueError(f"the queue {self.name} has batches, so one handler takes all its types")
        has_inbox = inbox is not None or any(handler.inbox for handler in self.handlers.values())
        if has_inbox and merged.get("batch"):
            raise ValueError(f"an inbox gives each message its own transaction, so {self.name} cannot have batch: raise its concurrency instead")
        if has_inbox and merged.get("request"):
            raise ValueError(f"an inbox skips a duplicate, whose caller would get no reply, so {self.name} cannot have request")
        self.handlers[message_type] = Handler(function, merged, decoder, inbox, inbox_id)
        self.settings = merged

    def handler_for(self, message: Message) -> Handler:
        """Returns the message's handler. If there is none, it returns one that parks the message, which then waits
        for a person.
        """
        return self.handlers.get(_type_of(message)) or self.handlers.get(None, _UNKNOWN_TYPE)

    @cached_property
    def failure_log(self) -> FailureLog:
        return FailureLog(sensitive=bool(self.settings.get("sensitive_keys")))
