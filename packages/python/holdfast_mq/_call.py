"""One call of a handler: runs it inside the middleware, and turns its end into results.

The holdfast binary asks for the call, with one message or a batch. It needs a Result for each message, whose
verdict says what becomes of it: done, retry, park and so on. An async handler runs in the event loop. A plain one
runs in a thread, together with the middleware and hooks that are not async.
"""

import asyncio
import contextvars
import inspect
import threading
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Any

from ._body import encode
from ._commits import CallWrites, expect_commits
from ._errors import coroutine_frames, thread_frames, timeout_at
from ._hooks import ErrorKept, Hooks, Middleware, call_hook, is_async
from ._inbox_use import Report
from ._masking import Submit
from ._message import Message
from ._passed_headers import headers_of_call
from ._routing import Queue
from ._sentry import own_sentry_scope
from ._trace import continue_trace
from ._verdicts import Result, failed

# Runs the blocking part of a call outside the event loop, and passes on its result: the handler's error, or None.
Offload = Callable[[Callable[[], BaseException | None]], Awaitable[BaseException | None]]


class Call:
    """Runs a handler once. A message that cannot be decoded fails by itself, and the handler gets the others."""

    def __init__(self, queue: Queue, hooks: Hooks, messages: list[Message], offload: Offload | None = None) -> None:
        self._handler = queue.handler_for(messages[0])  # one handler serves the whole batch
        self._queue = queue
        self._hooks = hooks
        self._messages = messages
        # For a batch, middleware gets the whole list. If it got the first message, a verdict that was meant for that
        # one would hit the others too.
        self._middleware_argument = list(messages) if self._handler.batch else messages[0]
        self._offload = offload or self._handler.threads.run  # app.test passes its own, to stay in the test's thread
        self._undecoded: dict[Message, Result] = {}  # the failures of the messages that could not be decoded
        self._results: dict[Message, Result] = {}  # what the handler has returned, or the error of the whole call
        self._writes = CallWrites()
        self._thread_id = 0
        self._awaits_thread = False  # a plain handler is running, in the thread _thread_id
        self._timed_out = False
        # Failures are logged in this context, so that they have the trace and the tags that middleware has set.
        self._handler_context: contextvars.Context | None = None

    async def run(self) -> list[Result]:
        """Calls the handler, and returns a result for each message.

        It raises nothing, because the call counts against the queue's concurrency until the binary has the
        verdicts.
        """
        loop_middleware = self._hooks.middleware
        if not self._handler.is_async:  # _thread_part enters the rest
            loop_middleware = [middleware for middleware in loop_middleware if middleware.is_async]
        sensitive = bool(self._queue.settings.get("sensitive_keys"))  # the messages may carry secrets
        # The handler may write to the inbox (a table of handled ids) and the outbox (a table of messages to publish).
        # expect_commits collects those writes, and raises if one was silently rolled back.
        headers = headers_of_call.set(tuple(message.headers for message in self._messages))
        try:
            with headers, own_sentry_scope(sensitive), continue_trace(self._messages), expect_commits(self._messages, self._writes):
                await self._call_inside_middleware(loop_middleware)
        except BaseException as error:  # noqa: BLE001 - also a cancellation, and sys.exit in a library
            self._results = dict.fromkeys(self._messages, failed(error))
        results = [self._finish(message) for message in self._messages]
        if self._hooks.after_message:
            await self._run_after_message_hooks()
        return self._writes.with_inbox_reports(self._messages, results)  # last, because a hook may end a transaction

    def seen_commits(self) -> list[Report]:
        """Returns what the binary must know of the inbox if this call never ends."""
        return self._writes.inbox.reports(self._messages, is_running=True)

    def interrupt(self, task: asyncio.Task[None]) -> TimeoutError:
        """Marks the call as timed out, and returns an error whose traceback shows where the handler is.

        It cancels task, which runs the call, unless the handler is in a thread. A thread cannot be cancelled, and may
        still succeed.
        """
        self._timed_out = True
        if self._awaits_thread:
            return timeout_at(thread_frames(self._thread_id))
        task.cancel()
        return timeout_at(coroutine_frames(task.get_coro()))

    def is_own_error(self, result: Result) -> bool:
        """Reports whether the call has timed out, and has then failed with an error other than its cancellation.

        Such an error is worth reporting besides the timeout.
        """
        return self._timed_out and result.error is not None and not isinstance(result.error, asyncio.CancelledError)

    def log_timeout(self, error: TimeoutError, submit: Submit) -> None:
        """Logs the error that interrupt has returned, once for the whole call."""
        self._log(self._messages[0], failed(error), submit)

    def log_failures(self, results: list[Result], submit: Submit) -> None:
        """Logs each failure that log_timeout has not covered. submit sends its text to the binary, which masks
        credentials.
        """
        for message, result in zip(self._messages, results, strict=True):
            logged_as_timeout = self._timed_out and not self.is_own_error(result)
            if result.error is not None and not logged_as_timeout:
                self._log(message, result, submit)

    def _log(self, message: Message, result: Result, submit: Submit) -> None:
        context = self._handler_context or contextvars.copy_context()
        context.run(self._queue.failure_log.report, message, result, submit)

    async def _call_inside_middleware(self, middleware: Sequence[Middleware]) -> None:
        """Enters each middleware in turn, and calls the handler inside the last."""
        if not middleware:
            await (self._call_async() if self._handler.is_async else self._call_in_thread())
            return
        manager = middleware[0].around(self._middleware_argument)
        if hasattr(manager, "__aenter__"):
            async with ErrorKept(manager):
                await self._call_inside_middleware(middleware[1:])
        else:
            with ErrorKept(manager):
                await self._call_inside_middleware(middleware[1:])

    async def _call_async(self) -> None:
        handler = self._handler
        if not (bodies := self._decode_bodies()):
            return
        if handler.inbox is None:
            self._store_results(bodies, await handler.function(*handler.arguments(bodies)))
            return

        async def work(transaction: Any) -> None:
            _raise_unless_done(await handler.function(transaction, *handler.arguments(bodies)))

        ((message, body),) = bodies.items()
        await handler.inbox._handle_async(message, handler.inbox_id(body, message), work)
        self._store_results(bodies, None)

    def _call_plain(self) -> None:
        handler = self._handler
        if not (bodies := self._decode_bodies()):
            return
        if handler.inbox is None:
            self._store_results(bodies, handler.function(*handler.arguments(bodies)))
            return

        def work(transaction: Any) -> None:
            _raise_unless_done(handler.function(transaction, *handler.arguments(bodies)))

        ((message, body),) = bodies.items()
        handler.inbox._handle(message, handler.inbox_id(body, message), work)
        self._store_results(bodies, None)

    async def _call_in_thread(self) -> None:
        self._awaits_thread = True
        try:
            error = await self._offload(self._thread_part)
        finally:
            self._awaits_thread = False
        if error is not None:
            raise error

    def _thread_part(self) -> BaseException | None:
        """Calls a plain handler in this thread, and returns its error.

        The middleware and hooks that are not async run here too, because an ORM keeps a session for each thread.
        """
        self._thread_id = threading.get_ident()
        try:
            with ExitStack() as entered:
                for middleware in self._hooks.middleware:
                    if not middleware.is_async:
                        entered.enter_context(ErrorKept(middleware.around(self._middleware_argument)))
                self._call_plain()
        except BaseException as error:  # noqa: BLE001 - returned, because a future cannot carry a StopIteration
            return error
        finally:
            self._hooks.clean_up_thread()  # runs the plain after_message hooks
        return None

    async def _run_after_message_hooks(self) -> None:
        """Runs the after_message hooks, except those that _thread_part has run in a plain handler's thread."""
        for hook in self._hooks.after_message:
            if self._handler.is_async or is_async(hook):
                # A timeout may cancel the hook, but run must still return its results.
                with suppress(asyncio.CancelledError), self._hooks.logging_failure("after_message"):
                    await call_hook(hook, self._handler.threads)

    def _decode_bodies(self) -> dict[Message, Any]:
        """Returns the bodies that can be decoded, and stores a failure for each other message. It also saves the
        context for the log.
        """
        self._handler_context = contextvars.copy_context()
        bodies = {}
        for message in self._messages:
            try:
                bodies[message] = self._handler.decode(message)
            except Exception as error:  # noqa: BLE001 - a bad body raises Malformed; a validator's own bug is retried
                self._undecoded[message] = failed(error)
        return bodies

    def _store_results(self, bodies: dict[Message, Any], returned: Any) -> None:
        """Turns what the handler has returned into a result for each decoded message."""
        _refuse_unfinished_work(returned)
        if not self._handler.batch or returned is None:
            returned = [returned] * len(bodies)  # one result for all
        if not isinstance(returned, (list, tuple)) or len(returned) != len(bodies):
            raise TypeError("a handler of batches returns None, or a list with one entry for each message")
        for message, value in zip(bodies, returned, strict=True):
            self._results[message] = self._result(message, value)

    def _result(self, message: Message, value: Any) -> Result:
        """Interprets the value for one message. An exception or its class is a failure. Any other value but None is
        the reply, if the queue takes requests.
        """
        _refuse_unfinished_work(value)
        if isinstance(value, type) and issubclass(value, BaseException):
            value = value()
        if isinstance(value, BaseException):
            return failed(value)
        # The result shares the message's list, so that it includes what middleware publishes after the handler. That
        # list is None once publishing has ended.
        published = [] if message._published is None else message._published
        if value is None or not self._queue.settings.get("request"):
            return Result(verdict="done", published=published)
        reply, reply_type = encode(value)
        return Result(verdict="done", published=published, reply=reply, _reply_type=reply_type)

    def _finish(self, message: Message) -> Result:
        """Returns the message's result, and ends its publishing."""
        message._take_published()
        return self._undecoded.get(message) or self._results.get(message) or failed(RuntimeError("the handler has not run to its end"))


def _raise_unless_done(value: Any) -> None:
    """Raises if what a handler has returned is a failure, so that the inbox does not commit."""
    _refuse_unfinished_work(value)
    is_error_class = isinstance(value, type) and issubclass(value, BaseException)
    if is_error_class or isinstance(value, BaseException):
        raise value


def _refuse_unfinished_work(value: object) -> None:
    """Raises if the handler has returned work that has yet to run, which must not count as a success."""
    if value is None:
        return
    if inspect.isawaitable(value) or inspect.isgenerator(value) or inspect.isasyncgen(value):
        raise TypeError(f"the handler has returned a {type(value).__name__}, so its work is not done: is an await or an async def missing?")
