"""Writes and reads the JSON lines that this package exchanges with the holdfast binary.

The package first sends its settings. The binary then sends messages, and gets a verdict for each: done, retry,
park and so on. docs/reference/formats.md describes the protocol.
"""

import json
import os
import traceback
from base64 import b64decode, b64encode
from collections.abc import Sequence
from dataclasses import fields
from datetime import timedelta
from typing import Any

from ._errors import MAX_CAUSES, error_text, program_traceback, traceback_text
from ._http import http_answer
from ._inbox_use import Report
from ._message import Message, Parked, Publication
from ._passed_headers import ReceivedHeaders
from ._settings import StoreSettings
from ._verdicts import Result, Verdict, deciding_error

STOP_LINE = b'{"stop":true}'

# The fields that have the same name and form in a line as in Message. read_message converts the other two.
_COPIED_FIELDS = {f.name for f in fields(Message)} - {"id", "body"}
_MAX_FRAMES = 100  # of one traceback


def setting_text(value: object) -> str:
    """Writes a setting that JSON has no form for. A timedelta becomes a duration of Go, such as "1.500000s"."""
    return f"{value.total_seconds():f}s" if isinstance(value, timedelta) else str(value)


def settings_line(queues: dict[str, dict[str, Any]], store: StoreSettings | None = None, **wanted: bool) -> bytes:
    """Returns the first line. queues has the settings of each queue, and store those of the database for failed
    messages. wanted turns on optional lines from the binary, such as health_check and parked.
    """
    # The binary ignores signals and stops at STOP_LINE.
    line = {"pid": os.getpid(), "protocol": 2, "queues": queues, **wanted}
    if store is not None:
        line["store"] = {name: value for name, value in store.items() if value is not None}
    return json.dumps(line, default=setting_text, ensure_ascii=False).encode()


def read_message(request: dict[str, Any]) -> Message:
    """Reads a message. In the line, "id" names this delivery, and "message_id" is the message's own id."""
    copied = {name: value for name, value in request.items() if name in _COPIED_FIELDS}
    if values := request.get("typed_headers"):
        copied["headers"] = ReceivedHeaders(request["headers"], values)
    message = Message(id=request.get("message_id", ""), body=b64decode(request["body"]), **copied)
    message._run_again = request.get("run_again", False)
    message._inbox_type = request.get("inbox_type", "")
    return message


def read_parked(data: dict[str, Any]) -> Parked:
    """Reads the report that a message was parked, which means set aside for a person."""
    message = read_message(data["message"])
    message._take_published()  # makes message.publish fail, since no verdict follows that could carry a publication
    return Parked(message=message, reason=data.get("reason", ""), error=data.get("error", ""))


def cancelled_line(call_id: str, error: BaseException | None, inboxes: Sequence[Report] = ()) -> bytes:
    """Answers the binary's cancellation of a call that has timed out. error shows where the handler was."""
    line: dict[str, Any] = {"cancelled": call_id}
    if any(inboxes):
        line["inboxes"] = inboxes
    if error is not None:
        line["exception"] = _exception(error, causes_left=0)
    return json.dumps(line).encode()


def verdict_line(call_id: str, result: Result, own_error: bool = False) -> bytes:
    """Returns the verdict for one message, with what its handler has published or replied. call_id is the id of its
    delivery. own_error says that a call which has timed out has failed with another error than its cancellation.
    """
    line: dict[str, Any] = {"id": call_id, "verdict": result.verdict}
    if result.error is not None:
        line |= _failure(result.error)
    if own_error:
        line["own_error"] = True
    if result._inbox:
        line["inbox"] = result._inbox
    if result.published:
        line["publish"] = [publication_entry(p) for p in result.published]
    if result.reply:
        line |= {"reply": b64encode(result.reply).decode(), "content_type": result._reply_type}
    return json.dumps(line, default=str).encode()


def publication_entry(publication: Publication) -> dict[str, Any]:
    """Returns a publication in the protocol's form, with the settings of its declaration among the other fields."""
    data = vars(publication) | {"body": b64encode(publication.body).decode()}
    data["message_id"] = data.pop("id")  # in the protocol, "id" names a delivery
    data.update(publication._declaration)
    del data["_declaration"]
    binary_key = data.pop("_binary_key")
    # The key is then in Base64, which only Kafka decodes. The flag makes the publish fail on other brokers.
    if binary_key:
        data["binary_key"] = True
    return data


def _failure(error: BaseException) -> dict[str, Any]:
    """Returns the fields of a verdict that describe the error."""
    data: dict[str, Any] = {}
    deciding = deciding_error(error)  # of an exception group, the member whose verdict counts
    if isinstance(deciding, Verdict):  # raised on purpose, as Park is
        data = {"after": deciding.after, "group": deciding.group}  # the least wait, and a name for similar failures
    answer = http_answer(error)  # the status and Retry-After, if an HTTP call has failed
    if answer:
        data["http"] = answer
    # After a bare `raise Park from cause`, only the cause says anything.
    if isinstance(error, Verdict) and error.__cause__ is not None and not error_text(error):
        error = error.__cause__
    data["exception"] = _exception(error, MAX_CAUSES)
    if isinstance(error, BaseExceptionGroup):  # a chain of causes cannot show the members of an exception group, so they go as text
        data["error"] = traceback_text(error)
    return data


def _exception(error: BaseException, causes_left: int) -> dict[str, Any]:
    """Describes an error, innermost frame first, with up to causes_left of its causes."""
    kind = type(error)
    omits_module = kind.__module__ in ("builtins", "__main__", Verdict.__module__)  # the last is this package's
    data: dict[str, Any] = {
        "type": kind.__name__ if omits_module else f"{kind.__module__}.{kind.__name__}",
        "message": error_text(error),
        "frames": [
            {"file": frame.filename, "line": frame.lineno, "function": frame.name, "source": frame.line}
            # The negative limit keeps the innermost frames. program_traceback leaves out this package's.
            for frame in reversed(traceback.extract_tb(program_traceback(error), -_MAX_FRAMES))
        ],
    }
    if causes_left and error.__cause__ is not None:
        data["cause"] = _exception(error.__cause__, causes_left - 1)
    # As in Python's own tracebacks, the exception that was being handled counts only without a `from`.
    elif causes_left and error.__context__ is not None and not error.__suppress_context__:
        data["context"] = _exception(error.__context__, causes_left - 1)
    return data
