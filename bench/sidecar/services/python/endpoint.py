"""An ASGI application without a framework."""
from collections.abc import Awaitable, Callable
from typing import Any

from work import handle

Event = dict[str, Any]


async def app(_scope: Event, receive: Callable[[], Awaitable[Event]], send: Callable[[Event], Awaitable[None]]) -> None:
    body, more = b"", True
    while more:
        event = await receive()
        body += event.get("body", b"")
        more = event.get("more_body", False)
    handle(body)
    await send({"type": "http.response.start", "status": 204})
    await send({"type": "http.response.body"})
