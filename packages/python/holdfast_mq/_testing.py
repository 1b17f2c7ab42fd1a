"""Implements App.test: calls a handler with one message, without a broker, and lets the binary judge the result."""

import asyncio
import contextvars
import dataclasses
import inspect
import json
import sys
import threading
import weakref
from collections.abc import Callable
from functools import partial
from typing import Any
from uuid import uuid4

from ._binary import Command
from ._body import encode
from ._call import Call
from ._hooks import Hooks, is_async
from ._message import Message, Parked, Publication
from ._outcomes import outcomes
from ._protocol import verdict_line
from ._routing import Queue
from ._threads import Threads
from ._verdicts import Result

# Collects the messages of app.publish while a test runs in this context.
published_in_test: contextvars.ContextVar[list[Publication] | None] = contextvars.ContextVar("published_in_test", default=None)

_per_thread = threading.local()
_hook_threads = Threads()


def new_message(queue: str, body: object, fields: dict[str, Any]) -> Message:
    content, content_type = encode(body)
    fields = {"id": str(uuid4()), "content_type": content_type, **fields}
    transaction = fields.pop("transaction", None)
    message = Message(body=content, queue=queue, **fields)
    message._in_test = True
    message._test_transaction = transaction
    return message


@dataclasses.dataclass
class HandlerTest:
    """One call of App.test. settings is the binary's first line."""

    command: Command
    settings: bytes
    queue: Queue
    hooks: Hooks
    message: Message

    async def run(self, offload: Callable[[Callable[[], Any]], asyncio.Future[Any]] | None = None) -> Result:
        """Returns the message's outcome, with all that was published. offload replaces the threads for a plain handler
        and plain hooks.
        """
        outcomes.check(self.command, self.settings)
        published: list[Publication] = []
        token = published_in_test.set(published)
        try:
            (result,) = await Call(self.queue, _for_tests(self.hooks), [self.message], offload).run()
            outcome = outcomes.ask(self.command, self.settings, self._line(result))
            reason = outcome.get("reason", "")
            if result.error is None and "error" in outcome:  # the handler has returned without a commit
                result = dataclasses.replace(result, error=RuntimeError(outcome["error"]), published=[])
            if outcome["verdict"] in ("park", "malformed"):
                parked = Parked(message=self.message, reason=reason, error=outcome.get("error", ""))
                await self._report_parked(parked, offload or _hook_threads.run)
        finally:
            published_in_test.reset(token)
        return dataclasses.replace(result, verdict=outcome["verdict"], wait=outcome["wait"], reason=reason, published=published + result.published)

    def run_blocking(self) -> Result:
        """Like run, for a test without an event loop.

        Plain functions run in this thread, which has the test's transaction. The loop is stopped meanwhile, since
        Django refuses queries in a running one. So the loop runs until the test hands over a blocking part, that part
        runs here, and the loop goes on.
        """
        loop = _loop_of_thread()
        handed_over: asyncio.Future[tuple[Callable[[], Any], asyncio.Future[Any]]] = loop.create_future()

        def offload(function: Callable[[], Any]) -> asyncio.Future[Any]:
            returned = loop.create_future()
            handed_over.set_result((partial(contextvars.copy_context().run, function), returned))
            return returned

        test = loop.create_task(self.run(offload))
        while True:
            either: list[asyncio.Future[Any]] = [test, handed_over]
            loop.run_until_complete(asyncio.wait(either, return_when=asyncio.FIRST_COMPLETED))
            if test.done():
                return test.result()
            function, returned = handed_over.result()
            handed_over = loop.create_future()
            returned.set_result(function())

    def _line(self, result: Result) -> bytes:
        """Returns the verdict as a running app sends it, with the fields of the message that may decide its outcome."""
        message = self.message
        fields = {name: getattr(message, name) for name in ("queue", "exchange", "key", "type", "reply_to", "attempt", "lap")}
        headers = {name: value for name, value in message.headers.items() if isinstance(value, str)}
        line = json.loads(verdict_line("test", result)) | {"message": {**fields, "message_id": str(message.id), "headers": headers}}
        return json.dumps(line, default=str).encode()

    async def _report_parked(self, parked: Parked, offload: Callable[[Callable[[], Any]], Any]) -> None:
        def call_plain(hook: Callable[[Parked], Any]) -> Any:
            with self.hooks.logging_failure("on_parked", self.message):
                return hook(parked)
            return None

        for hook in self.hooks.on_parked:
            with self.hooks.logging_failure("on_parked", self.message):
                value = hook(parked) if is_async(hook) else await offload(partial(call_plain, hook))
                if inspect.isawaitable(value):
                    await value


def _loop_of_thread() -> asyncio.AbstractEventLoop:
    """Returns the event loop that all tests of this thread share, because the pool of an async driver belongs to one
    loop.
    """
    if asyncio._get_running_loop() is not None:
        raise RuntimeError("inside an event loop, await app.test_async")
    if not hasattr(_per_thread, "loop"):
        _per_thread.loop = asyncio.new_event_loop()
        weakref.finalize(threading.current_thread(), _per_thread.loop.close)
    loop: asyncio.AbstractEventLoop = _per_thread.loop
    return loop


def _for_tests(hooks: Hooks) -> Hooks:
    """Returns the hooks without Django's close_old_connections, which would end the transaction of a TestCase.
    Django's own test client leaves it out too.
    """
    django_hook = getattr(sys.modules.get("django.db"), "close_old_connections", None)
    return dataclasses.replace(hooks, after_message=[hook for hook in hooks.after_message if hook is not django_hook])
