"""Calls a handler: decodes its bodies, and turns its end into results."""

import inspect
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, get_args, get_origin, get_type_hints

from ._body import decoder, encode
from ._message import Message
from ._threads import Threads
from ._trace import continue_trace
from ._verdicts import Malformed, Result, failed

Hook = Callable[[], Any]
log = logging.getLogger("holdfast_mq")


def is_async(function: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


async def call_hook(hook: Hook, threads: Threads) -> None:
    value = hook() if is_async(hook) else await threads.run(hook)
    if inspect.isawaitable(value):
        await value


@contextmanager
def logging_failure(hook_name: str) -> Iterator[None]:
    try:
        yield
    except Exception:
        log.exception("a hook of %s has failed", hook_name)


def _body_type(function: Callable[..., Any], parameter: inspect.Parameter, batch: bool) -> Any:
    annotation = parameter.annotation
    if annotation is parameter.empty:
        return Any
    if isinstance(annotation, str):
        annotation = get_type_hints(function, include_extras=True)[parameter.name]
    if batch:
        if (get_origin(annotation) or annotation) is not list:
            raise TypeError("a handler of batches takes a list of bodies")
        annotation = next(iter(get_args(annotation)), Any)
    if annotation is Message:
        raise TypeError("a handler takes the body first, and then the Message")
    return annotation


class Handler:
    """A function of the program, with the settings of its queue."""

    def __init__(self, function: Callable[..., Any], settings: dict[str, Any], cleanups: list[Hook]) -> None:
        signature = inspect.signature(function)
        positional = [p for p in signature.parameters.values() if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)][:2]
        try:
            signature.bind(*positional)
            first = positional[0]
        except (TypeError, IndexError):
            raise TypeError("a handler takes (body) or (body, message)") from None
        self.settings = settings
        self.is_async = is_async(function)
        self.batch = bool(settings.get("batch"))
        self.argument_count = len(positional)
        self.decode = decoder(_body_type(function, first, self.batch))
        self._function = function
        self._cleanups = cleanups
        self._threads = Threads()

    async def run(self, messages: list[Message]) -> list[Result]:
        if self.is_async:
            call = Call(self, messages)
            if call.messages:
                with call.running():
                    call.succeed(await self._function(*call.arguments()))
            results = call.results()
        else:
            results = await self._threads.run(lambda: self.run_blocking(messages))
        await self.clean_up()
        return results

    def run_blocking(self, messages: list[Message]) -> list[Result]:
        """Also runs the hooks that block, because an ORM keeps its session for each thread."""
        call = Call(self, messages)
        if call.messages:
            with call.running():
                call.succeed(self._function(*call.arguments()))
        for hook in self._cleanups:
            if not is_async(hook):
                with logging_failure("after_message"):
                    hook()
        return call.results()

    async def clean_up(self) -> None:
        """Runs the hooks that run_blocking does not."""
        for hook in self._cleanups:
            if self.is_async or is_async(hook):
                with logging_failure("after_message"):
                    await call_hook(hook, self._threads)


class Call:
    """One call of a handler. It leaves out the messages that cannot be decoded."""

    def __init__(self, handler: Handler, messages: list[Message]) -> None:
        self.messages: list[Message] = []
        self._handler = handler
        self._all = messages
        self._bodies: list[Any] = []
        self._results: dict[Message, Result] = {}
        for message in messages:
            try:
                self._bodies.append(self._decode(message))
                self.messages.append(message)
            except Exception as error:  # noqa: BLE001 - a validator's own bug is a retry
                self._results[message] = failed(error)

    def _decode(self, message: Message) -> Any:
        raw = self._handler.decode in (bytes, bytes.decode)
        try:
            return self._handler.decode(b"null" if message.tombstone and not raw else message.body)
        except ValueError as error:
            raise Malformed from error

    def arguments(self) -> tuple[Any, ...]:
        both = (self._bodies, list(self.messages)) if self._handler.batch else (self._bodies[0], self.messages[0])
        return both[: self._handler.argument_count]

    @contextmanager
    def running(self) -> Iterator[None]:
        try:
            with continue_trace(self.messages[0].trace if len(self.messages) == 1 else {}):
                yield
        except BaseException as error:  # noqa: BLE001 - also a cancellation, and sys.exit in a library
            for message in self.messages:
                message._take_published()
                self._results[message] = failed(error)

    def succeed(self, returned: Any) -> None:
        _check_finished(returned)
        if not self._handler.batch or returned is None:
            returned = [returned] * len(self.messages)
        if not isinstance(returned, (list, tuple)) or len(returned) != len(self.messages):
            raise TypeError("a handler of batches returns None, or a list with one entry for each message")
        for message, value in zip(self.messages, returned, strict=True):
            self._results[message] = self._result(message, value)

    def _result(self, message: Message, value: Any) -> Result:
        _check_finished(value)
        published = message._take_published()
        if isinstance(value, type) and issubclass(value, BaseException):
            value = value()
        if isinstance(value, BaseException):
            return failed(value)
        if value is None or not self._handler.settings.get("request"):
            return Result(verdict="done", published=published)
        reply, reply_type = encode(value)
        return Result(verdict="done", published=published, reply=reply, _reply_type=reply_type)

    def results(self) -> list[Result]:
        return [self._results[message] for message in self._all]


def _check_finished(value: object) -> None:
    if value is not None and (inspect.isawaitable(value) or inspect.isgenerator(value) or inspect.isasyncgen(value)):
        raise TypeError(f"the handler has returned a {type(value).__name__}, so its work is not done: is an await or an async def missing?")
