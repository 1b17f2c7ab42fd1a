"""The exceptions with which a handler decides what becomes of a message.

This package runs the holdfast binary, which talks to the broker, and sends it each exception's _word as the verdict.
A message has a limited number of attempts. To park it is to move it to a queue where it waits for a person, who may
replay it.
"""

import math
import time
from collections import Counter
from dataclasses import dataclass, field
from datetime import timedelta
from email.utils import mktime_tz, parsedate_tz
from typing import Literal

from ._errors import members
from ._message import Publication

Word = Literal["done", "retry", "busy", "outage", "hold", "park", "malformed", "discard"]

# In an exception group, the earliest of these wins. So a verdict that keeps the message wins over one that gives it up.
_PRECEDENCE = ("outage", "busy", "hold", "retry", "park", "malformed", "discard")


class Verdict(Exception):
    """The base of all verdicts. Holdfast shows similar failures together, and `group` names this failure's group."""

    _word: Word = "retry"
    group = ""
    after = 0.0  # the least wait in seconds, which only a DelayingVerdict sets

    def __init__(self, reason: object = "", *, group: str = "") -> None:
        super().__init__(reason)
        self.group = group


class DelayingVerdict(Verdict):
    """A verdict that can ask for a wait. `after` is the least wait: seconds, a timedelta, or the value of a
    Retry-After header.
    """

    def __init__(self, reason: object = "", *, after: float | timedelta | str | None = None, group: str = "") -> None:
        super().__init__(reason, group=group)
        seconds = _seconds(after)
        self.after = seconds if math.isfinite(seconds) else 0  # JSON has no infinity and no NaN


def _seconds(after: float | timedelta | str | None) -> float:
    """Converts a wait to seconds. A Retry-After header has either a date or a number of seconds."""
    if isinstance(after, timedelta):
        return after.total_seconds()
    date = parsedate_tz(after) if isinstance(after, str) else None
    if date:
        return max(0, mktime_tz(date) - time.time())
    return float(after or 0)


class Retry(DelayingVerdict):
    """Spends an attempt, as any other exception does."""


class Busy(DelayingVerdict):
    """A rate limit, an overload, or an outage that affects one tenant. The message runs again later, and spends no
    attempt.

    An error of httpx, requests, aiohttp, urllib or Stripe for a 429 or 503 counts as Busy, with its Retry-After. So does
    an error that has one as its cause, unless that is a verdict itself.
    """

    _word = "busy"


class Outage(Verdict):
    """A dependency of all messages is down. They wait, and spend no attempts."""

    _word = "outage"


class Hold(Verdict):
    """The message waits for ten minutes by default. After too many holds it is parked."""

    _word = "hold"


class Park(Verdict):
    """No retry can help. The message waits for a person."""

    _word = "park"


class Malformed(Verdict):
    """The body cannot be read. The message is parked, and a replay skips it by default."""

    _word = "malformed"


class Discard(Verdict):
    """Drops the message for good."""

    _word = "discard"


@dataclass(frozen=True, kw_only=True)
class Result:
    """What a handler has made of a message."""

    verdict: Word
    error: BaseException | None = None
    published: list[Publication] = field(default_factory=list)  # the messages that the handler has asked to publish
    reply: bytes = b""  # the answer to a request
    # Only app.test sets these two.
    wait: float = 0  # the seconds until the message runs again
    reason: str = ""  # why it is parked, as in Parked
    _reply_type: str = field(default="", repr=False)  # its content type
    _inbox: dict[str, object] = field(default_factory=dict, repr=False, compare=False)  # see _inbox_use.py


def _word_of(error: BaseException) -> Word:
    return error._word if isinstance(error, Verdict) else "retry"


def deciding_error(error: BaseException) -> BaseException:
    """Returns the member of an exception group whose verdict counts, or else the error itself.

    Among equal verdicts, the longest wait wins, and a Verdict wins over any other exception.
    """

    def rank(member: BaseException) -> tuple[int, float]:
        wait = member.after if isinstance(member, Verdict) else -1  # below the wait of a Verdict that asks for none
        return _PRECEDENCE.index(_word_of(member)), -(wait or 0)  # negated, since the lowest rank wins

    return min(members(error), key=rank)


def failed(error: BaseException) -> Result:
    """Returns the result of a handler that has raised error. It keeps a whole group, although one member decides."""
    return Result(verdict=_word_of(deciding_error(error)), error=error)


def without_shared_discards(results: list[Result]) -> list[Result]:
    """Keeps one Discard from dropping several messages of a batch. It was probably meant for one, and has rolled back
    the work of the others.

    They get Park instead, for which the binary first runs each message of a batch again alone.
    """
    discards = Counter(id(result.error) for result in results if result.verdict == "discard")
    return [failed(Park("Discard was raised for the whole batch")) if discards[id(result.error)] > 1 else result for result in results]
