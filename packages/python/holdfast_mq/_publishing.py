"""The request that app.publish sends to the holdfast binary, and what its answer means."""

from collections.abc import Mapping
from datetime import timedelta
from uuid import uuid4

from ._commits import note_published, note_publishing
from ._message import Publication, new_publication
from ._protocol import publication_entry
from ._requests import Answer, Request
from ._settings import Declaration

# The binary enforces the timeout of a publish. The package waits this much longer before it gives up on the binary.
ANSWER_MARGIN_SECONDS = 5
_MAX_TIMEOUT_SECONDS = 24 * 60 * 60
# A longer line would end the binary, and with it all other calls.
_MAX_LINE_BYTES = 256 << 20


class PublishOptions(Declaration, total=False):
    exchange: str
    queue: str
    key: object
    headers: Mapping[str, object] | None
    id: object
    type: str
    ordering_key: object
    correlation_id: object
    content_type: str
    mandatory: bool
    declare: bool


class PublishError(Exception):
    """The broker has not confirmed a message. If outcome_unknown, it may have arrived: repeat it with id=message_id."""

    def __init__(self, reason: str, *, outcome_unknown: bool = False, message_id: str = "") -> None:
        super().__init__(reason)
        self.outcome_unknown = outcome_unknown
        self.message_id = message_id


def timeout_seconds(timeout: float | timedelta) -> float:
    seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    if not isinstance(seconds, (int, float)) or not 0 < seconds <= _MAX_TIMEOUT_SECONDS:
        raise ValueError("timeout must be a number of seconds or a timedelta, above zero and at most a day")
    return seconds


def publication_with_id(body: object, options: PublishOptions) -> Publication:
    """Makes the publication, and first writes a new id into options if they have none.

    The id is made here, so that the caller has it even if the binary dies.
    """
    if options.get("id") in (None, ""):
        options["id"] = str(uuid4())
    return new_publication(body, **options)


def send_request(publication: Publication, seconds: float) -> Request:
    note_publishing()
    entry = {name: value for name, value in publication_entry(publication).items() if value != ""}
    request = Request("send", message=entry, declare=publication.declare, timeout=seconds)
    if len(request.line) >= _MAX_LINE_BYTES:
        raise PublishError(f"a message of {len(publication.body)} bytes is too large", message_id=publication.id)
    return request


def confirmed_id(publication: Publication, answer: Answer) -> str:
    if answer.get("error"):
        raise PublishError(answer["error"], outcome_unknown=bool(answer.get("unknown")), message_id=publication.id)
    note_published()
    return publication.id
