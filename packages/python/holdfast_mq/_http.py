"""Reads the server's answer from an error of httpx, requests, aiohttp, urllib or Stripe. The binary decides what it means."""

import re
from typing import Any

from ._errors import causes, members
from ._verdicts import Verdict


def http_answer(error: BaseException) -> dict[str, Any]:
    """Is empty if the handler has chosen a verdict, or if the members of a group have failed in different ways."""
    answers = [_among_causes(member) for member in members(error)]
    statuses = {answer.get("status") for answer in answers}
    return answers[0] if len(statuses) == 1 else {}


def _among_causes(error: BaseException) -> dict[str, Any]:
    if isinstance(error, Verdict):
        return {}
    return next(filter(None, map(_read, causes(error))), {})


def _read(error: BaseException) -> dict[str, Any]:
    try:
        if type(error).__name__ in ("MaxRetryError", "RetryError") and type(error).__module__.startswith(("urllib3", "requests")):  # urllib3 keeps the status only in its text
            return {"status": int(re.findall(r"too many (\d+) error responses", str(error))[0]), "retry_after": ""}
        response: Any = getattr(error, "response", error)
        status = getattr(response, "status_code", None) or getattr(response, "http_status", None) or response.status
        headers = response.headers or {}
        return {"status": int(status), "retry_after": str(headers.get("Retry-After") or headers.get("retry-after", ""))}
    except Exception:  # noqa: BLE001 - it is another kind of error, whose properties may raise anything
        return {}
