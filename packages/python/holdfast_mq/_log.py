"""Gives failures to the program's own logging, and to Sentry if it has imported that."""

import logging
import time
import traceback
from collections import Counter

from ._errors import causes
from ._http import http_answer
from ._message import Message
from ._sentry import capture
from ._verdicts import Result

log = logging.getLogger("holdfast_mq")

_PERIOD_SECONDS = 60
_RECORDS_PER_PERIOD = 20


class FailureLog:
    """Logs each different failure of a queue once a minute, because an outage must not use up an error tracker's quota."""

    def __init__(self, sensitive: bool) -> None:
        self._sensitive = sensitive
        self._period_end = 0.0
        self._logged: set[object] = set()
        self._records_by_level: Counter[int] = Counter()
        self._left_out = 0

    def report(self, message: Message, result: Result) -> None:
        error = result.error
        if error is None or result.verdict == "discard":  # its reason may quote the message
            return
        level = _level(result.verdict, error)
        if not self._admit(level, error):
            self._left_out += 1
            return
        text = "a message of %s has failed on attempt %d with %s"
        if self._left_out:
            text += f" ({self._left_out} earlier failures were not logged)"
        self._left_out = 0
        facts = {"queue": message.queue, "message_id": message.id, "attempt": message.attempt, "verdict": result.verdict}
        # An error's text and its frames' variables can hold the body.
        exc_info = None if self._sensitive else error
        log.log(level, text, message.queue, message.attempt, type(error).__name__, exc_info=exc_info, extra={"holdfast": facts})
        if level == logging.ERROR and log.level <= level:
            capture(error, self._sensitive)

    def _admit(self, level: int, error: BaseException) -> bool:
        now = time.monotonic()
        if now >= self._period_end:
            self._period_end = now + _PERIOD_SECONDS
            self._logged.clear()
            self._records_by_level.clear()
        kind = (level, *(_origin(cause) for cause in causes(error)))
        if kind in self._logged or self._records_by_level[level] >= _RECORDS_PER_PERIOD:
            return False
        self._logged.add(kind)
        self._records_by_level[level] += 1
        return True


def _origin(error: BaseException) -> object:
    lines = frozenset((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__))
    return type(error), lines


def _level(verdict: str, error: BaseException) -> int:
    """A message that only waits is no error of the program."""
    waits = verdict in ("busy", "outage", "hold") or http_answer(error).get("status") in (429, 503)
    return logging.WARNING if waits else logging.ERROR
