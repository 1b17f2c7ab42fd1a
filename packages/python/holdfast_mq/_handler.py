"""A handler, and what its signature asks for."""

import inspect
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, get_args, get_origin, get_type_hints

from ._body import decoder
from ._hooks import is_async, signature_of
from ._inbox import Inbox
from ._message import Message
from ._threads import Threads
from ._verdicts import Malformed, Verdict

Decoder = Callable[[bytes], Any]
InboxId = Callable[[Any], object] | Callable[[Any, Message], object]


def _body_type(function: Callable[..., Any], parameter: inspect.Parameter, batch: bool, usage: str) -> Any:
    """Returns the annotated type of one body. For a batch, that is the T of list[T]."""
    if parameter.annotation is parameter.empty:
        return Any
    # Only this annotation is evaluated, because the others may name types that only a type checker imports.
    only_body = SimpleNamespace(__annotations__={"body": parameter.annotation})
    annotation = get_type_hints(only_body, getattr(inspect.unwrap(function), "__globals__", {}), include_extras=True)["body"]
    if batch:
        if (get_origin(annotation) or annotation) is not list:
            raise TypeError("a handler of batches takes a list of bodies")
        annotation = next(iter(get_args(annotation)), Any)
    if annotation is Message:
        raise TypeError(usage)
    return annotation


def _parameters(function: Callable[..., Any], usage: str, skipped: int = 0) -> tuple[inspect.Parameter, bool]:
    """Returns the parameter for the body, which follows the skipped ones, and whether the next one gets the Message."""
    signature = signature_of(function)
    all_positional = [p for p in signature.parameters.values() if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)]
    positional = all_positional[: skipped + 2]
    try:
        signature.bind(*positional)  # fails if the function needs further arguments
        body, *rest = positional[skipped:]
    except (TypeError, ValueError):
        raise TypeError(usage) from None
    # A default may show another purpose, as in dry_run=False.
    return body, bool(rest) and not isinstance(rest[0].default, (int, float, str))


def _check_inbox(inbox: object, inbox_id: Any) -> None:
    if inbox is not None and not isinstance(inbox, Inbox):
        raise TypeError('inbox takes an Inbox: Inbox("billing", database)')
    if inbox_id is not None and (inbox is None or not callable(inbox_id) or is_async(inbox_id)):
        raise TypeError("inbox_id is a plain function that makes an id from the body, for a handler with an inbox")


class Handler:
    """A function of the program, with the decoder and the arguments that its signature asks for."""

    def __init__(self, function: Callable[..., Any], settings: dict[str, Any], own_decoder: Decoder | None, inbox: Inbox | None = None, inbox_id: InboxId | None = None) -> None:
        _check_inbox(inbox, inbox_id)
        usage = "a handler with an inbox takes (transaction, body) or (transaction, body, message)" if inbox else "a handler takes (body) or (body, message)"
        first, self._takes_message = _parameters(function, usage, skipped=1 if inbox else 0)
        self._inbox_id = inbox_id
        self._id_takes_message = inbox_id is not None and _parameters(inbox_id, "inbox_id takes (body) or (body, message)")[1]
        self.inbox = inbox
        if own_decoder is not None and (not callable(own_decoder) or is_async(own_decoder)):
            raise TypeError("a decoder is a plain function that takes bytes")
        self.function = function
        self.is_async = is_async(function)
        self.batch = bool(settings.get("batch"))
        self.threads = Threads()
        self._has_own_decoder = own_decoder is not None
        self._decoder = own_decoder or decoder(_body_type(function, first, self.batch, usage if inbox else "a handler takes the body first, and then the Message"))

    def decode(self, message: Message) -> Any:
        """Returns the body as the handler takes it, or raises Malformed, which sets the message aside without a retry.

        A tombstone is a Kafka record without a value. It is read as JSON null, unless the handler takes bytes or
        text.
        """
        if self._has_own_decoder:
            return self._decode_by_own(message)
        takes_bytes_or_text = self._decoder in (bytes, bytes.decode)
        try:
            return self._decoder(b"null" if message.tombstone and not takes_bytes_or_text else message.body)
        except ValueError as error:
            raise Malformed from error

    def _decode_by_own(self, message: Message) -> Any:
        """Decodes with the function that the program has given as decoder."""
        if message.tombstone:  # protobuf would turn the empty body into a message with default values
            return None
        try:
            return self._decoder(message.body)
        except (Verdict, ConnectionError, TimeoutError):
            # With a Verdict, such as Retry, the decoder has chosen the outcome. An unreachable schema registry says
            # nothing about the body.
            raise
        except Exception as error:
            raise Malformed from error

    def inbox_id(self, body: Any, message: Message) -> Any:
        """Returns the id under which the inbox records the message."""
        make_id: Any = self._inbox_id
        if make_id is None:
            return message.id
        return make_id(body, message) if self._id_takes_message else make_id(body)

    def arguments(self, bodies: dict[Message, Any]) -> tuple[Any, ...]:
        if self.batch:
            body_and_message: tuple[Any, Any] = (list(bodies.values()), list(bodies))
        else:
            ((message, body),) = bodies.items()
            body_and_message = (body, message)
        return body_and_message if self._takes_message else body_and_message[:1]
