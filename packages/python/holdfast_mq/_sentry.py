"""Hands failures to Sentry, if the program has imported it.

Sentry gets what the log gets: texts without credentials, and no variables of frames, which hold the message's body.
"""

import sys
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from typing import Any

from ._masking import mask_data_alone

Event = dict[str, Any]

# The parts of an event that can quote an error, or what the handler has done. The others have ids, and what the
# program has set on purpose, such as tags.
_TEXT_PARTS = ("exception", "threads", "breadcrumbs", "message", "logentry", "extra", "request")


def own_sentry_scope(sensitive: bool) -> AbstractContextManager[Any]:
    """Keeps the tags and breadcrumbs of one call of a handler from all others.

    sensitive says that the queue's messages may carry secrets. The call's Sentry events then have no breadcrumbs.
    """
    isolate = getattr(sys.modules.get("sentry_sdk"), "isolation_scope", None)
    return _isolated(isolate, sensitive) if isolate else nullcontext()


@contextmanager
def _isolated(isolate: Any, sensitive: bool) -> Iterator[None]:
    with isolate() as scope:
        if sensitive:
            scope.add_event_processor(_without_breadcrumbs)
        yield


def _without_breadcrumbs(event: Event, _hint: object) -> Event:
    """Drops the breadcrumbs, which have the handler's URLs and queries."""
    event.pop("breadcrumbs", None)
    return event


@contextmanager
def masking_events(error: BaseException, headers: Mapping[str, object]) -> Iterator[None]:
    """Masks the events that the block causes about error, also those that the SDK makes of a log record. headers are
    the message's, whose credentials an event may quote.
    """
    sentry = sys.modules.get("sentry_sdk")
    if not sentry:
        yield
        return
    new_scope = getattr(sentry, "new_scope", None) or sentry.push_scope  # version 1 has only the latter
    with new_scope() as scope:
        scope.add_event_processor(lambda event, _hint: _masked(event, error, headers))
        yield


def _masked(event: Event, error: BaseException, headers: Mapping[str, object]) -> Event:
    """Returns the event with masked texts, or else with only the error's type. It must not raise, because the SDK would
    then send the event as it is.
    """
    parts = {name: event.pop(name) for name in _TEXT_PARTS if name in event}
    masked = None
    with suppress(Exception):
        _drop_variables(parts)
        masked = mask_data_alone(parts, headers)
    # With attach_stacktrace, the SDK later adds the present frames and their variables, unless the event has threads.
    return event | {"threads": {"values": []}} | (_only_type(error) if masked is None else masked)


def _drop_variables(parts: Event) -> None:
    for name in ("exception", "threads"):
        for entry in parts.get(name, {}).get("values", []):
            for frame in (entry.get("stacktrace") or {}).get("frames", []):
                frame.pop("vars", None)


def _only_type(error: BaseException) -> Event:
    return {"exception": {"values": [{"type": type(error).__name__}]}}


def capture(error: BaseException, sensitive: bool) -> None:
    """Reports the error, or only its type if the queue is sensitive. Call it inside masking_events.

    Logging it is not enough, because version 3 of the SDK reads no logs by default. An SDK that does read
    them drops the second report of the same exception.
    """
    sentry = sys.modules.get("sentry_sdk")
    if sentry and sensitive:
        sentry.capture_event({"level": "error", **_only_type(error)})
    elif sentry:
        sentry.capture_exception(error)
