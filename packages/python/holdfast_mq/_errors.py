"""Looks into exceptions, and into calls that have not ended."""

import sys
from collections.abc import Iterator, Sequence
from types import FrameType, TracebackType
from typing import Any

MAX_CAUSES = 10


def is_group(error: BaseException) -> bool:
    """Goes by the name, because Python 3.10 has the class only from a library."""
    return any(kind.__name__ == "BaseExceptionGroup" for kind in type(error).__mro__)


def members(error: Any) -> list[BaseException]:
    """Returns the innermost members of a group, or else the error itself."""
    if not is_group(error):
        return [error]
    return [member for inner in error.exceptions for member in members(inner)]


def causes(error: BaseException) -> Iterator[BaseException]:
    """Yields the error or its members, each followed by what it was raised from."""
    for cause in members(error):
        for _ in range(MAX_CAUSES):
            yield cause
            if cause.__cause__ is None:
                break
            cause = cause.__cause__


def error_text(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # noqa: BLE001 - the message needs a verdict in any case
        return "(its text cannot be printed)"


def thread_frames(thread_id: int) -> list[FrameType]:
    frames: list[FrameType] = []
    frame = sys._current_frames().get(thread_id)
    while frame is not None:
        frames.insert(0, frame)
        frame = frame.f_back
    return frames


def coroutine_frames(coroutine: Any) -> list[FrameType]:
    frames = []
    while getattr(coroutine, "cr_frame", None) is not None:
        frames.append(coroutine.cr_frame)
        coroutine = coroutine.cr_await
    return frames


def timeout_at(frames: Sequence[FrameType]) -> TimeoutError:
    """Returns an error that looks as if the last of these frames had raised it."""
    trace = None
    for frame in reversed(frames):
        trace = TracebackType(trace, frame, frame.f_lasti, frame.f_lineno or 0)
    return TimeoutError("the handler is out of time").with_traceback(trace)
