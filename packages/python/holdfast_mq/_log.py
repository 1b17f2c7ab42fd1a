"""Gives failures to the program's own logging, and to Sentry if it has imported that."""

import contextvars
import logging
import threading
import time
import traceback
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field

from ._errors import causes, error_text, program_traceback, traceback_text
from ._http import http_answer
from ._masking import Submit, mask_alone, mask_request
from ._message import Message
from ._requests import Answer
from ._sentry import capture
from ._verdicts import Result, Verdict

log = logging.getLogger("holdfast_mq")

_PERIOD_SECONDS = 60
_RECORDS_PER_PERIOD = 20


@dataclass
class _Entry:
    """A failure on its way to the log."""

    level: int
    message: str
    arguments: tuple[object, ...]
    error: BaseException
    extra: dict[str, object] = field(default_factory=dict)

    def write(self, text: str, masked: str | None) -> None:
        """Handlers get the exception only if it has no credentials, because each may print it in its own way."""
        exc_info = (type(self.error), self.error, program_traceback(self.error)) if masked == text else None
        path, line, function, _ = log.findCaller()
        record = log.makeRecord(log.name, self.level, path, line, self.message, self.arguments, exc_info, function, self.extra)
        if exc_info is None:
            record.exc_text = masked
        elif isinstance(self.error, Verdict) and self.error.__cause__ is None:  # its frames would show no bug
            record.exc_text = f"{type(self.error).__name__}: {error_text(self.error)}"
        log.handle(record)


class FailureLog:
    """Logs each different failure of a queue or hook once a minute, because an outage must not use up an error tracker's quota."""

    def __init__(self, sensitive: bool) -> None:
        self._sensitive = sensitive
        self._lock = threading.Lock()
        self._period_end = 0.0
        self._logged: set[object] = set()
        self._records_by_level: Counter[int] = Counter()
        self._left_out = 0

    def report(self, message: Message, result: Result, submit: Submit) -> None:
        error = result.error
        if error is None or result.verdict == "discard":  # its reason may quote the message
            return
        facts = {"queue": message.queue, "message_id": message.id, "attempt": message.attempt, "verdict": result.verdict}
        arguments = (message.queue, message.attempt, type(error).__name__)
        entry = _Entry(_level(result.verdict, error), "a message of %s has failed on attempt %d with %s", arguments, error, {"holdfast": facts})
        if not self._admit(entry):
            return
        if self._sensitive or not log.isEnabledFor(entry.level):  # an error's text and its frames' variables can hold the body
            self._finish(entry, "", None)
        else:
            self._finish_when_masked(entry, message.headers, submit)

    def report_outside_call(self, error: BaseException, text: str, *arguments: object) -> None:
        entry = _Entry(logging.ERROR, text, arguments, error)
        if self._admit(entry):
            trace = traceback_text(error)
            self._finish(entry, trace, mask_alone(trace, {}) if log.isEnabledFor(entry.level) else None)

    def _finish_when_masked(self, entry: _Entry, headers: Mapping[str, object], submit: Submit) -> None:
        text = traceback_text(entry.error)
        context = contextvars.copy_context()

        def finish(answer: Answer) -> None:
            masked = answer["text"] if "text" in answer else mask_alone(text, headers)
            context.run(self._finish, entry, text, masked, bool(answer.get("shown")))

        request = mask_request(text, headers, own_log=log.hasHandlers())
        request.deliver = finish
        submit(request)

    def _finish(self, entry: _Entry, text: str, masked: str | None, shown: bool = False) -> None:
        if log.isEnabledFor(entry.level) and not shown:
            entry.write(text, masked)
        if entry.level == logging.ERROR and log.level <= entry.level:
            capture(entry.error, self._sensitive)

    def _admit(self, entry: _Entry) -> bool:
        """Adds a count of the failures that it has refused since the last entry."""
        kind = (entry.level, *(_origin(cause) for cause in causes(entry.error)))
        with self._lock:
            now = time.monotonic()
            if now >= self._period_end:
                self._period_end = now + _PERIOD_SECONDS
                self._logged.clear()
                self._records_by_level.clear()
            if kind in self._logged or self._records_by_level[entry.level] >= _RECORDS_PER_PERIOD:
                self._left_out += 1
                return False
            self._logged.add(kind)
            self._records_by_level[entry.level] += 1
            if self._left_out:
                entry.message += f" ({self._left_out} earlier failures were not logged)"
            self._left_out = 0
            return True


def _origin(error: BaseException) -> object:
    lines = frozenset((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__))
    return type(error), lines


def _level(verdict: str, error: BaseException) -> int:
    """A message that only waits is no error of the program."""
    waits = verdict in ("busy", "outage", "hold") or http_answer(error).get("status") in (429, 503)
    return logging.WARNING if waits else logging.ERROR
