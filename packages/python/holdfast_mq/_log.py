"""Gives failures to the program's own logging, and to Sentry if it has imported that.

A traceback may quote credentials, so the holdfast binary masks its text first. The binary's answer also says
whether it has "shown" the failure to a person itself, in which case nothing is logged here. A queue is
"sensitive" if it has sensitive_keys: its failures are logged without their text. A Verdict is an exception that a
handler raises on purpose, such as Park.
"""

import contextvars
import json
import logging
import re
import sys
import threading
import time
import traceback
from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from ._errors import causes, program_traceback, traceback_text
from ._http import http_answer
from ._masking import Submit, mask_alone, mask_request
from ._message import Message
from ._requests import Answer
from ._sentry import capture, masking_events
from ._verdicts import Result, Verdict

log = logging.getLogger("holdfast_mq")

_PERIOD_SECONDS = 60
_RECORDS_PER_PERIOD = 20  # for each level, however many kinds of failure there are

# These are escaped, because a terminal would obey them: control characters but tab and newline, and those that
# reorder text.
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]")


@dataclass
class _Entry:
    """A failure on its way to the log."""

    level: int
    message: str
    arguments: tuple[object, ...]
    error: BaseException
    extra: dict[str, object] = field(default_factory=dict)
    headers: Mapping[str, object] = field(default_factory=dict)  # the message's, whose credentials the error may quote

    def write(self, text: str, masked: str | None) -> None:
        """Logs the entry. text is its traceback. masked is that text without credentials, or None to log no
        traceback.

        The record carries the exception only if masking has changed nothing, because each logging handler may
        print an exception in its own way.
        """
        # program_traceback leaves out this package's frames.
        exc_info = (type(self.error), self.error, program_traceback(self.error)) if masked == text else None
        # The record is made by hand, because log.log has no way to set exc_text, which formatters print as it is.
        path, line, function, _ = log.findCaller()
        record = log.makeRecord(log.name, self.level, path, line, self.message, self.arguments, exc_info, function, self.extra)
        if masked is not None:
            printed = _escaped(self._without_needless_frames(masked))
            if exc_info is None or printed != text:  # otherwise the formatter prints the exception itself
                record.exc_text = printed
        log.handle(record)

    def _without_needless_frames(self, trace: str) -> str:
        """Cuts the traceback of a Verdict without a cause down to its type and text, since its frames would show no
        bug.
        """
        if not isinstance(self.error, Verdict) or self.error.__cause__ is not None:
            return trace
        # Finds each line like "module.Park: text", and captures the class's name. The last such line follows the
        # frames, and the result starts at its name.
        headings = list(re.finditer(rf"(?m)^(?:\S+\.)?({re.escape(type(self.error).__name__)})(?::|$)", trace))
        return trace[headings[-1].start(1) :] if headings else trace


class FailureLog:
    """Logs each kind of failure of a queue or hook at most once a minute, because an outage must not use up an error
    tracker's quota.
    """

    def __init__(self, sensitive: bool) -> None:
        self._sensitive = sensitive
        self._lock = threading.Lock()
        self._period_end = 0.0
        self._logged: set[object] = set()  # the kinds of failure that were logged in this period
        self._records_by_level: Counter[int] = Counter()
        self._refused_count = 0  # failures that were left out since the last entry

    def report(self, message: Message, result: Result, submit: Submit) -> None:
        """Logs a message's failure. submit sends a request to the running binary, so the entry may be written later."""
        error = result.error
        if error is None or result.verdict == "discard":  # a discard's text may quote the dropped message
            return
        facts = {"queue": message.queue, "message_id": message.id, "attempt": message.attempt, "verdict": result.verdict}
        arguments = (message.queue, message.attempt, type(error).__name__)
        entry = _Entry(_level(result.verdict, error), "a message of %s has failed on attempt %d with %s", arguments, error, {"holdfast": facts}, message.headers)
        if not self._admit_and_count(entry):
            return
        if not log.isEnabledFor(entry.level):  # nothing will be logged, so no text needs masking
            self._finish(entry, text="", masked=None)  # Sentry may still want it
        elif self._sensitive:  # an error's text and its frames' variables can hold the body
            self._finish_without_text(entry, submit)
        else:
            self._finish_when_masked(entry, submit)

    def report_outside_call(self, error: BaseException, text: str, *arguments: object, about: Message | None = None) -> None:
        """Logs a failure that is not a handler's, such as that of a hook.

        about is the message for which the work is now left undone. Each such failure gets at least a warning without
        a traceback, since nothing else tells a person which messages to look at.
        """
        entry = _Entry(logging.ERROR, text, arguments, error, headers=about.headers if about else {})
        if self._admit_and_count(entry):
            trace = traceback_text(error)
            # mask_alone starts a process of the binary just for this text, and gives None if that fails.
            masked = mask_alone(trace, entry.headers) if log.isEnabledFor(entry.level) else None
            self._finish(entry, trace, masked)
        elif about:
            log.warning(text, *arguments)

    def _finish_without_text(self, entry: _Entry, submit: Submit) -> None:
        """Logs the entry without a traceback. The request has no text, and only asks whether the binary shows the
        failure.
        """
        context = contextvars.copy_context()  # see _finish_when_masked
        request = mask_request("", {}, own_log=_has_own_log())
        request.deliver = lambda answer: context.run(self._finish, entry, text="", masked=None, shown=bool(answer.get("shown")))
        submit(request)

    def _finish_when_masked(self, entry: _Entry, submit: Submit) -> None:
        text = traceback_text(entry.error)
        # The answer comes in another callback, where the program's log filters and Sentry should still see the context
        # variables of this call.
        context = contextvars.copy_context()

        def finish(answer: Answer) -> None:
            # An answer without a text means that the binary may have ended. mask_alone starts one just for this.
            masked = answer["text"] if "text" in answer else mask_alone(text, entry.headers)
            context.run(self._finish, entry, text, masked, bool(answer.get("shown")))

        request = mask_request(text, entry.headers, own_log=_has_own_log())
        request.deliver = finish
        submit(request)

    def _finish(self, entry: _Entry, text: str, masked: str | None, shown: bool = False) -> None:
        """Writes the entry unless the binary has shown it, and gives an error to Sentry. See _Entry.write for text
        and masked.
        """
        with masking_events(entry.error, entry.headers):
            if log.isEnabledFor(entry.level) and not shown:
                entry.write(text, masked)
            # Sentry gets errors even if logging is disabled elsewhere. Only this logger's own level (0 unless it is
            # set) turns that off, if it is above ERROR.
            if entry.level == logging.ERROR and log.level <= entry.level:
                capture(entry.error, self._sensitive)

    def _admit_and_count(self, entry: _Entry) -> bool:
        """Reports whether the rate limit lets the entry through, and counts it.

        If it passes, this adds to its message how many failures were left out since the last one.
        """
        kind = (entry.level, *(_origin(cause) for cause in causes(entry.error)))  # over the error and its causes
        with self._lock:
            now = time.monotonic()
            if now >= self._period_end:
                self._period_end = now + _PERIOD_SECONDS
                self._logged.clear()
                self._records_by_level.clear()
            if kind in self._logged or self._records_by_level[entry.level] >= _RECORDS_PER_PERIOD:
                self._refused_count += 1
                return False
            self._logged.add(kind)
            self._records_by_level[entry.level] += 1
            if self._refused_count:
                entry.message += f" ({self._refused_count} earlier failures were not logged)"
            self._refused_count = 0
            return True


def _has_own_log() -> bool:
    """Reports whether the program's log goes anywhere but to the terminal.

    A handler that only prints there, as after basicConfig, would repeat what the binary shows.
    """
    return not all(_prints_to_terminal(handler) for handler in _handlers())


def _handlers() -> Iterator[logging.Handler]:
    """Yields the handlers that get this package's records."""
    logger: logging.Logger | None = log
    while logger is not None:
        yield from logger.handlers
        logger = logger.parent if logger.propagate else None


class _JSONLastResort(logging.Handler):
    """Prints a record to stderr as a line of JSON, unless the program has a handler of its own by then."""

    def emit(self, record: logging.LogRecord) -> None:
        if any(handler is not self for handler in _handlers()):
            return
        try:
            level = "WARN" if record.levelno == logging.WARNING else record.levelname  # as the binary spells it
            line = {"time": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(record.created)), "level": level, "msg": f"holdfast: {self.format(record)}"}
            sys.stderr.write(json.dumps(line) + "\n")
            sys.stderr.flush()
        except Exception:  # noqa: BLE001 - as in the handlers of logging
            self.handleError(record)


def default_to_json() -> None:
    """Replaces the last resort of Python's logging, which would print plain text between the binary's lines of JSON."""
    if not log.handlers:
        log.addHandler(_JSONLastResort(logging.WARNING))


def _prints_to_terminal(handler: logging.Handler) -> bool:
    # Subclasses, such as FileHandler, may write anywhere.
    if type(handler) is not logging.StreamHandler or handler.stream not in (sys.__stdout__, sys.__stderr__):
        return False
    # sys.__stdout__ is None in a program without a console.
    return handler.stream is not None and not handler.stream.closed and bool(handler.stream.isatty())


def _escaped(text: str) -> str:
    return _CONTROL.sub(lambda match: match[0].encode("unicode_escape").decode(), text)


def _origin(error: BaseException) -> object:
    """Returns what makes two failures the same: the type, and the lines in the traceback."""
    lines = frozenset((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__))
    return type(error), lines


def _level(verdict: str, error: BaseException) -> int:
    """Returns WARNING for a message that only has to wait, which is no error of the program, and otherwise ERROR."""
    # These verdicts postpone the message. The statuses, from a failed HTTP call, are Too Many Requests and Service
    # Unavailable.
    waits = verdict in ("busy", "outage", "hold") or http_answer(error).get("status") in (429, 503)
    return logging.WARNING if waits else logging.ERROR
