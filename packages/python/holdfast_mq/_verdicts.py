"""The exceptions with which a handler decides what becomes of a message."""

import math
from dataclasses import dataclass, field
from datetime import timedelta

from ._message import Publication


class Verdict(Exception):
    """group names the failure's group."""

    _word = "retry"
    group = ""
    after = 0.0

    def __init__(self, reason: object = "", *, group: str = "") -> None:
        super().__init__(reason)
        self.group = group


class DelayingVerdict(Verdict):
    """after is the least wait, in seconds."""

    def __init__(self, reason: object = "", *, after: float | timedelta | None = None, group: str = "") -> None:
        super().__init__(reason, group=group)
        seconds = after.total_seconds() if isinstance(after, timedelta) else float(after or 0)
        self.after = seconds if math.isfinite(seconds) else 0


class Retry(DelayingVerdict):
    """Spends an attempt, as any other exception does."""


class Busy(DelayingVerdict):
    """A rate limit, an overload, or one tenant's dependency. The message gets a later turn at no attempt."""

    _word = "busy"


class Outage(Verdict):
    """A dependency of all messages is down. They wait, and spend no attempts."""

    _word = "outage"


class Hold(Verdict):
    """The message waits for ten minutes by default, and spends a lap."""

    _word = "hold"


class Park(Verdict):
    """No retry can help. The message waits for a person."""

    _word = "park"


class Malformed(Verdict):
    """Parks the message so that a plain replay leaves it."""

    _word = "malformed"


class Discard(Verdict):
    """Drops the message for good."""

    _word = "discard"


@dataclass(frozen=True, kw_only=True)
class Result:
    """What a handler has made of a message."""

    verdict: str
    error: BaseException | None = None
    published: list[Publication] = field(default_factory=list)
    reply: bytes = b""
    _reply_type: str = field(default="", repr=False)


def failed(error: BaseException) -> Result:
    return Result(verdict=error._word if isinstance(error, Verdict) else "retry", error=error)
