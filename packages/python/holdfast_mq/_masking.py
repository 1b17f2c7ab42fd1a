"""Asks the holdfast binary to take the credentials out of a text, so that all logs follow the same rules."""

import json
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import Any

from ._binary import Command
from ._process import Process
from ._requests import Answer, Request

Submit = Callable[[Request], None]

_ANSWER_SECONDS = 5


def mask_request(text: str, headers: Mapping[str, object], own_log: bool) -> Request:
    """Returns the request to mask text. headers are the message's, whose credentials the text may quote. own_log
    says that the program has set up a log of its own.
    """
    return Request("mask", text=text, headers=_texts(headers), own_log=own_log)


def mask_alone(text: str, headers: Mapping[str, object]) -> str | None:
    """Masks text in a new process of the binary, since none may be running. Returns None if that fails."""
    return _ask_alone(mask_request(text, headers, own_log=True)).get("text")


def mask_data_alone(data: dict[str, Any], headers: Mapping[str, object]) -> dict[str, Any] | None:
    """Like mask_alone, for all texts in data. A value that JSON has no form for becomes a text."""
    plain = json.loads(json.dumps(data, default=_as_text, skipkeys=True), parse_constant=str)  # a constant such as NaN
    return _ask_alone(Request("mask", data=plain, headers=_texts(headers))).get("data")


def _as_text(value: object) -> str:
    return value.isoformat() if isinstance(value, datetime) else repr(value)


def _texts(headers: Mapping[str, object]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if isinstance(value, str)}


def _ask_alone(request: Request) -> Answer:
    def start(request: Request) -> None:
        process = Process(Command(broker=None, flags={}), request.line, quiet=True)  # it answers, and exits
        process.pending.add(request)
        process.read_in_thread(process.receive_answers)

    try:
        return request.ask_blocking(start, _ANSWER_SECONDS)
    except (OSError, RuntimeError):  # no binary, or no process or thread to spare
        return {}
