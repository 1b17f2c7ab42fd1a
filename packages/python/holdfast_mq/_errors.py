"""Takes exceptions apart, and builds tracebacks, also for a handler that is still running."""

import os
import sys
import traceback
from collections.abc import Iterator, Sequence
from types import FrameType, TracebackType
from typing import Any

MAX_CAUSES = 10

_PACKAGE = os.path.dirname(__file__)
# The files that call the program's handlers, middleware and hooks.
_CALLERS = {os.path.join(_PACKAGE, name) for name in ("_call.py", "_hooks.py")}


def members(error: BaseException) -> list[BaseException]:
    """Returns the innermost members of a group, or else the error itself."""
    if not isinstance(error, BaseExceptionGroup):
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
    except Exception:  # noqa: BLE001 - a broken __str__ must not keep the failure from being reported
        return "(its text cannot be printed)"


def program_traceback(error: BaseException) -> TracebackType | None:
    """Returns the traceback from the program's own function on, without this package's frames that led there.

    An error that the package itself has raised keeps its last frame.
    """
    traces = []
    trace = error.__traceback__
    while trace is not None:
        traces.append(trace)
        trace = trace.tb_next
    caller_positions = [i for i, trace in enumerate(traces) if trace.tb_frame.f_code.co_filename in _CALLERS]
    if not caller_positions:
        return error.__traceback__
    from_last_caller = traces[caller_positions[-1] :]
    return next((trace for trace in from_last_caller if not _is_package_or_contextlib(trace)), traces[-1])


def _is_package_or_contextlib(trace: TracebackType) -> bool:
    path = trace.tb_frame.f_code.co_filename
    return os.path.dirname(path) == _PACKAGE or os.path.basename(path) == "contextlib.py"


def traceback_text(error: BaseException) -> str:
    return "".join(traceback.format_exception(type(error), error, program_traceback(error))).rstrip()


def thread_frames(thread_id: int) -> list[FrameType]:
    """Returns the current stack of a thread, outermost frame first."""
    frames: list[FrameType] = []
    frame = sys._current_frames().get(thread_id)
    while frame is not None:
        frames.insert(0, frame)
        frame = frame.f_back
    return frames


def coroutine_frames(coroutine: Any) -> list[FrameType]:
    """Returns the chain of awaits in which a coroutine is suspended, outermost frame first."""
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
