"""Message handlers with retries, holds and parking. The rules are in the holdfast binary, which this package runs."""

from ._app import App
from ._message import Message, Publication
from ._sql import add_to_outbox, add_to_outbox_async, once, once_async
from ._verdicts import Busy, Discard, Hold, Malformed, Outage, Park, Result, Retry

__all__ = [
    "App",
    "Busy",
    "Discard",
    "Hold",
    "Malformed",
    "Message",
    "Outage",
    "Park",
    "Publication",
    "Result",
    "Retry",
    "add_to_outbox",
    "add_to_outbox_async",
    "once",
    "once_async",
]
