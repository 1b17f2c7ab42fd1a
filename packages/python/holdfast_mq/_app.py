"""The application: its handlers, its hooks and its lifetime."""

import asyncio
import os
import signal
import sys
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any, TypeVar
from uuid import uuid4

from ._body import encode
from ._handler import Handler, Hook, call_hook, log, logging_failure
from ._message import Message
from ._sidecar import Sidecar
from ._threads import Threads
from ._verdicts import Result

F = TypeVar("F", bound=Callable[..., Any])
H = TypeVar("H", bound=Hook)

# A wrapper such as uv may pass on a signal that the terminal has sent to both.
_DUPLICATE_SIGNAL_SECONDS = 1


class App:
    """Consumes queues. broker defaults to $HOLDFAST_BROKER, and flags are those of holdfast consume, such as listen."""

    def __init__(self, broker: str | None = None, **flags: Any) -> None:
        self._broker = broker
        self._flags = flags
        self._handlers: dict[str, Handler] = {}
        self._start_hooks: list[Hook] = []
        self._stop_hooks: list[Hook] = []
        self._cleanups: list[Hook] = []
        self._hook_threads = Threads()
        self._consuming = False
        self._entered = AsyncExitStack()

    def handler(self, queue: str, **settings: Any) -> Callable[[F], F]:
        """Registers a function (body) or (body, message). settings are those of a queue, such as concurrency."""
        if not isinstance(queue, str):
            raise TypeError('name the queue: @app.handler("orders")')

        def register(function: F) -> F:
            if self._consuming:
                raise RuntimeError("the app is running: register handlers before it starts")
            if queue in self._handlers:
                raise ValueError(f"the queue {queue} has a handler already")
            given = {name: value for name, value in settings.items() if value is not None}
            self._handlers[queue] = Handler(function, given, self._cleanups)
            return function

        return register

    def on_start(self, hook: H) -> H:
        """Runs hook before the first message. If it fails, the app does not start."""
        self._start_hooks.append(hook)
        return hook

    def on_stop(self, hook: H) -> H:
        """Runs hook after the last message. The last one registered runs first."""
        self._stop_hooks.append(hook)
        return hook

    def after_message(self, hook: H) -> H:
        """Runs hook after each call of a handler, however that has ended. Its failure is logged, and changes no verdict."""
        self._cleanups.append(hook)
        return hook

    def run(self) -> None:
        """Consumes until SIGINT or SIGTERM. If the binary fails, this raises SystemExit with its exit code."""
        if threading.current_thread() is not threading.main_thread():
            raise RuntimeError("run needs the main thread, for signals: elsewhere, use `async with app`")
        if code := asyncio.run(self._run()):
            raise SystemExit(code)

    async def __aenter__(self) -> None:
        """Returns once all queues are attached, and leaves signals to the program. If the binary ends, that gets SIGTERM."""
        await self._entered.enter_async_context(self._in_background())

    async def __aexit__(self, *_: object) -> None:
        await self._entered.aclose()

    def test(self, queue: str, body: object, **fields: Any) -> Result:
        """Gives one message to a handler, in this thread and without a broker. fields are those of Message."""
        handler, messages = self._test_call(queue, body, fields)
        if handler.is_async:
            return asyncio.run(handler.run(messages))[0]
        results = handler.run_blocking(messages)
        asyncio.run(handler.clean_up())
        return results[0]

    async def test_async(self, queue: str, body: object, **fields: Any) -> Result:
        """Like test, inside an event loop."""
        handler, messages = self._test_call(queue, body, fields)
        return (await handler.run(messages))[0]

    def _test_call(self, queue: str, body: object, fields: dict[str, Any]) -> tuple[Handler, list[Message]]:
        if queue not in self._handlers:
            raise ValueError(f"the queue {queue} has no handler")
        content, content_type = encode(body)
        fields = {"id": str(uuid4()), "content_type": content_type, **fields}
        return self._handlers[queue], [Message(body=content, queue=queue, **fields)]

    async def _run(self) -> int:
        async with self._started() as sidecar:
            for number in (signal.SIGINT, signal.SIGTERM):
                _stop_on_signal(number, sidecar)
            return await asyncio.shield(sidecar.exited)

    @asynccontextmanager
    async def _started(self) -> AsyncIterator[Sidecar]:
        if self._consuming:
            raise RuntimeError("the app is running already")
        for hook in self._start_hooks:
            await call_hook(hook, self._hook_threads)
        sidecar = Sidecar(self._broker, self._flags, self._handlers)
        self._consuming = True
        try:
            yield sidecar
        finally:
            sidecar.stop()
            await asyncio.wait([sidecar.exited])
            self._consuming = False
            for hook in reversed(self._stop_hooks):
                with logging_failure("on_stop"):
                    await call_hook(hook, self._hook_threads)

    @asynccontextmanager
    async def _in_background(self) -> AsyncIterator[None]:
        async with self._started() as sidecar:
            events: list[asyncio.Future[Any]] = [sidecar.attached, sidecar.exited]
            await asyncio.wait(events, return_when=asyncio.FIRST_COMPLETED)
            if sidecar.exited.done():
                raise _exit_error(sidecar)
            sidecar.exited.add_done_callback(_end_program)
            try:
                yield
            finally:
                sidecar.exited.remove_done_callback(_end_program)
        if sidecar.exited.result():
            raise _exit_error(sidecar)


def _exit_error(sidecar: Sidecar) -> RuntimeError:
    return RuntimeError(f"holdfast has ended with exit code {sidecar.exited.result()}: see its log on stderr")


def _end_program(_: object) -> None:
    log.warning("holdfast has ended, so the program gets SIGTERM")
    signal.raise_signal(signal.SIGTERM)


def _stop_on_signal(number: signal.Signals, sidecar: Sidecar) -> None:
    loop = asyncio.get_running_loop()

    def stop() -> None:
        sidecar.stop()
        loop.call_later(_DUPLICATE_SIGNAL_SECONDS, signal.signal, number, signal.SIG_DFL)

    if sys.platform == "win32":
        signal.signal(number, lambda *_: loop.call_soon_threadsafe(stop))
    else:
        loop.add_signal_handler(number, stop)
        os.register_at_fork(after_in_child=lambda: _forget_signal(number))


def _forget_signal(number: signal.Signals) -> None:
    """A forked child shares the event loop's socket, so terminating it would stop the app instead."""
    signal.set_wakeup_fd(-1)
    signal.signal(number, signal.SIG_DFL)
