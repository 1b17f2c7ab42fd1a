"""Message handlers with retries, holds (long waits) and parking (setting a message aside for a person).

The rules are in the holdfast binary. This package runs it as a child process, which talks to the broker and asks
for each call of a handler. Start reading at _app.py, and then follow a message through _sidecar.py and _call.py.
The inbox (a table of handled ids) and the outbox (a table of messages to publish) begin in _inbox.py and _sql.py.
"""

from ._app import App
from ._atomic_session import atomic_session
from ._health import Health
from ._inbox import Inbox
from ._message import Message, Parked, Publication
from ._publishing import PublishError
from ._sql import add_to_outbox, add_to_outbox_async, once, once_async
from ._verdicts import Busy, Discard, Hold, Malformed, Outage, Park, Result, Retry

__all__ = [
    "App",
    "Busy",
    "Discard",
    "Health",
    "Hold",
    "Inbox",
    "Malformed",
    "Message",
    "Outage",
    "Park",
    "Parked",
    "Publication",
    "PublishError",
    "Result",
    "Retry",
    "add_to_outbox",
    "add_to_outbox_async",
    "atomic_session",
    "once",
    "once_async",
]
