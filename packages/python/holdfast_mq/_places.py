"""Finds the place that a message came from: its queue and type.

The inbox is a table with a record for each handled message, by inbox name (consumer) and id. Two handlers that
share a name and an id would take each other's messages for duplicates. So a record notes its place, and the
database refuses an id from another one until a person has declared whether the two do the same work.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple

from ._commits import current_messages
from ._message import Message

_MAX_PLACE_BYTES = 1024
_NUL_OR_SURROGATE = re.compile(r"[\x00\ud800-\udfff]")


class Place(NamedTuple):
    """Where a message came from. An unknown part is empty."""

    queue: str
    type: str


def place_of(message: object) -> Place | None:
    """Returns the place of a Message, or None if nothing is known.

    message may also be a bare id. Then it returns the place of the running handler's message, or what all messages
    of its batch have in common.
    """
    messages = [message] if isinstance(message, Message) else current_messages()
    place = Place(_common_text(each.queue for each in messages), _common_text(_type_of(each) for each in messages))
    return place if any(place) else None


def _type_of(message: Message) -> str:
    """Returns the binary's choice. A message of a test has its type, or else its key, unless that only repeats the queue's name."""
    if message._inbox_type is not None:
        return message._inbox_type
    return message.type or ("" if message.key == message.queue else message.key)


def _common_text(values: Iterable[object]) -> str:
    """Returns the text that all values share, or "". A text that the database would refuse gives "" too, because it
    must not fail the message.
    """
    distinct = set(values)
    text = distinct.pop() if len(distinct) == 1 else None
    if not isinstance(text, str) or _NUL_OR_SURROGATE.search(text):
        return ""
    return text if len(text.encode()) <= _MAX_PLACE_BYTES else ""
