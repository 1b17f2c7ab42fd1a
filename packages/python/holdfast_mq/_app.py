"""The application: its handlers, its hooks and its lifetime.

An App does not talk to the broker itself. It runs the holdfast binary as a child process, the sidecar, which
consumes the queues, asks for each call of a handler, and carries out the verdict: done, retry, park and so on. To
park a message is to move it to a queue where it waits for a person.
"""

import asyncio
import os
import signal
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any, Unpack

from ._binary import Command
from ._handler import Decoder, InboxId
from ._health import Health
from ._hooks import Hook, Hooks, Middleware, call_hook
from ._inbox import Inbox
from ._log import default_to_json
from ._message import Parked, Publication
from ._protocol import settings_line
from ._publisher import Publisher
from ._publishing import (
    ANSWER_MARGIN_SECONDS,
    PublishOptions,
    confirmed_id,
    publication_with_id,
    send_request,
    timeout_seconds,
)
from ._requests import Request
from ._routing import Queue
from ._settings import AppSettings, QueueSettings, StoreSettings
from ._sidecar import Sidecar
from ._signals import end_program, force_exit_later, stop_on_signal
from ._testing import HandlerTest, new_message, published_in_test
from ._text import as_text
from ._threads import Threads
from ._verdicts import Result


class App:
    """Consumes and publishes messages.

    broker defaults to $HOLDFAST_BROKER, and flags are those of the command holdfast consume, such as listen.

    store is the database of the outbox (messages to publish) and the inbox (ids of handled messages), or only its
    URL. With a store, the app publishes that outbox while it runs, unless the store's relay is False.

    Each App runs its own holdfast binary, so keep one for the process. $HOLDFAST_BINARY names another binary.

    Failures go to the logger holdfast_mq, and to Sentry if it is initialized: each different one once a minute, and
    never a Discard. Credentials are masked, except in Sentry's tags, contexts and user. A queue with sensitive_keys
    logs only the error's type. A record's attribute holdfast has queue, message_id, attempt and verdict. The logger's
    level CRITICAL turns off both the log and Sentry's events.
    """

    def __init__(self, broker: str | None = None, *, store: str | StoreSettings | None = None, **flags: Unpack[AppSettings]) -> None:
        self._command = Command(broker, flags)
        self._store: StoreSettings | None = {"url": store} if isinstance(store, str) else store
        self._queues: dict[str, Queue] = {}
        self._hooks = Hooks()
        # Plain start and stop hooks run here, so that they do not block the event loop.
        self._hook_threads = Threads()
        self._sidecar: Sidecar | None = None  # None unless the app is running
        self._publisher = Publisher(self._command)  # a second child process, started on demand; see _sender
        self._recorded: list[Publication] | None = None  # a list only inside `with app.recording()`
        self._exit_stack = AsyncExitStack()  # undoes __aenter__
        if flags.get("log") == "json":
            default_to_json()

    def handler[F: Callable[..., Any]](
        self,
        queue: str,
        *,
        type: str | None = None,
        decoder: Decoder | None = None,
        inbox: Inbox | None = None,
        inbox_id: InboxId | None = None,
        **settings: Unpack[QueueSettings],
    ) -> Callable[[F], F]:
        """Registers a function (body) or (body, message), for one type of message or for all others.

        type matches a message's type, or else its key. A message that matches no handler is parked. settings are those
        of the whole queue, such as concurrency. Register all handlers before the app starts.

        The body's annotation is a type that Pydantic can check, or dict, list, str or bytes. Without one, the body is
        parsed as JSON. A body that does not fit is malformed. decoder is a plain function that makes the body from bytes
        instead. Its errors mean malformed too, except a verdict, ConnectionError or TimeoutError. A Kafka tombstone
        skips it, and arrives as None.

        With an Inbox, the function takes (transaction, body) or (transaction, body, message), and each message takes
        effect once. inbox_id is a function (body) or (body, message) that returns the id to use instead of the message's
        own. Include the kind of event in it. A queue with an inbox cannot have batch or request.

        A queue with batch has one handler, without a type, which gets lists. An exception fails the whole batch. To
        fail only some messages, return a list with an entry for each, in which an exception fails that one. With
        request, the return value is the reply.

        At the timeout, an async handler is cancelled, but work that it gave to a thread goes on. A plain handler cannot
        be stopped, and keeps its place in concurrency until it ends. If it hangs, the program needs a restart: see run.
        """
        if not isinstance(queue, str):
            raise TypeError('name the queue: @app.handler("orders")')
        message_type = None if type is None else as_text("type", type)

        def register(function: F) -> F:
            self._refuse_if_running("handlers")
            entry = self._queues.get(queue) or Queue(queue)
            entry.add(function, message_type, decoder, settings, inbox, inbox_id)
            self._queues[queue] = entry  # only now, so that a refused handler leaves no empty queue behind
            return function

        return register

    def use[M: Callable[[Any], Any]](self, middleware: M) -> M:
        """Adds middleware: a function (message) that runs around each call of a handler.

        It yields once, or returns a context manager. The first one added is the outermost. It can replace an error,
        but not hide it: to drop a message, raise Discard.

        It does not see a malformed body. For a batch it runs once, and gets the list of messages. Around a plain handler,
        plain middleware runs in that thread, inside all async middleware. Around an async handler, it must not block.
        """
        self._hooks.middleware.append(Middleware(middleware))
        return middleware

    def health_check[H: Hook](self, check: H) -> H:
        """Adds a check. While it raises or returns False, messages wait and spend no attempts.

        An async check is cancelled after 30 seconds. A plain one runs until it ends, so give its calls a timeout.
        """
        self._refuse_if_running("health checks")
        self._hooks.health_checks.append(check)
        return check

    def on_parked[P: Callable[[Parked], Any]](self, hook: P) -> P:
        """Runs hook for each parked message, and a stop waits for that. If it raises, it is called again 1 s later, and
        then 2 s later, and its last failure is logged. A crash can lose the call, but not the message, and so can a lost
        connection or the exit of a broken program.

        Each call gets a minute, and is not repeated if it runs out of time. As many run at once as the queue's
        concurrency. App.test calls it only once.
        """
        self._refuse_if_running("on_parked")
        self._hooks.on_parked.append(hook)
        return hook

    def on_start[H: Hook](self, hook: H) -> H:
        """Runs hook before the first message. If it fails, the app does not start."""
        self._hooks.on_start.append(hook)
        return hook

    def on_stop[H: Hook](self, hook: H) -> H:
        """Runs hook after the last message. The last one registered runs first."""
        self._hooks.on_stop.append(hook)
        return hook

    def after_message[H: Hook](self, hook: H) -> H:
        """Runs hook after each call of a handler or a health check, however that has ended. Its failure is logged, and changes no verdict."""
        self._hooks.after_message.append(hook)
        return hook

    async def publish(self, body: object, *, timeout: float | timedelta = 10, **options: Unpack[PublishOptions]) -> str:
        """Sends body now, and returns its id once the broker has confirmed it. Otherwise it raises PublishError.

        options are those of Message.publish, and timeout is in seconds. The app need not be running. A call
        that you cancel may still send its message.
        """
        seconds = timeout_seconds(timeout)
        publication = publication_with_id(body, options)
        recording = self._broker_substitute()
        if recording is not None:
            recording.append(publication)
            return publication.id
        request = send_request(publication, seconds)
        # The binary enforces the timeout. The margin is for a binary that does not answer at all.
        answer = await request.ask(self._sender(blocking=False).submit, seconds + ANSWER_MARGIN_SECONDS)
        return confirmed_id(publication, answer)

    def publish_blocking(self, body: object, *, timeout: float | timedelta = 10, **options: Unpack[PublishOptions]) -> str:
        """Like publish, for code that is not async. Any thread may call it, also after a fork."""
        seconds = timeout_seconds(timeout)
        publication = publication_with_id(body, options)
        recording = self._broker_substitute()
        if recording is not None:
            recording.append(publication)
            return publication.id
        request = send_request(publication, seconds)
        answer = request.ask_blocking(self._sender(blocking=True).submit, seconds + ANSWER_MARGIN_SECONDS)
        return confirmed_id(publication, answer)

    async def health(self) -> Health:
        """Returns what the binary's HTTP endpoints /health/live and /health/ready would say about this process."""
        if self._recorded is not None:  # inside recording, where no binary runs
            return Health(live=True, ready=True)
        sidecar = self._sidecar
        if sidecar is None or not sidecar.is_running():
            # An app that has not started, or was stopped, needs no restart. One that has lost its binary does.
            return Health(live=sidecar is None, ready=False, reason="the app is not running")
        answer = await Request("health").ask(sidecar.submit, ANSWER_MARGIN_SECONDS)
        return Health(live=bool(answer.get("live")), ready=bool(answer.get("ready")), reason=answer.get("reason") or answer.get("error", ""))

    def run(self) -> None:
        """Consumes until SIGINT or SIGTERM. If the binary fails or the program needs a restart, this raises SystemExit.

        The program needs a restart if a handler goes on long after its timeout, if a health check hangs for minutes or
        keeps finding a closed connection, if a pool of concurrent.futures is broken, or if one error has failed
        everything for 30 minutes. So run it under a supervisor. A second signal ends the program at once.
        """
        if threading.current_thread() is not threading.main_thread():
            raise RuntimeError("run needs the main thread, for signals: elsewhere, use `async with app`")
        if code := asyncio.run(self._run()):
            raise SystemExit(code)

    async def __aenter__(self) -> None:
        """Starts consuming in the background, and returns once all queues are attached, or attaching has failed or is
        slow, as when the broker is unreachable.

        Signals are left to the program, which gets SIGTERM if the binary ends. Inside recording, only the start
        and stop hooks run. A program that needs a restart does not exit here, but health says that it is not live.
        """
        is_recording = self._recorded is not None
        lifetime = self._between_hooks() if is_recording else self._in_background()
        await self._exit_stack.enter_async_context(lifetime)

    async def __aexit__(self, *_: object) -> None:
        await self._exit_stack.aclose()

    def test(self, queue: str, body: object, **fields: Any) -> Result:
        """Gives one message to a handler, in this thread and without a broker. fields are those of Message.

        The result says what a running app would do with the message, and on_parked runs if that is to park it. Settings
        that a start would refuse raise ValueError.

        Give the message's past as attempt and lap. The test assumes that other messages succeed, that the health check
        passes, and that the broker takes what is published. Middleware and after_message run, but the timeout does not apply.

        An Inbox commits, unless it is inside Django's TestCase, its sessionmaker is bound to a connection with an open
        transaction, or you pass such a connection as transaction. It then uses a savepoint, and your test rolls back.
        """
        return self._new_test(queue, body, fields).run_blocking()

    async def test_async(self, queue: str, body: object, **fields: Any) -> Result:
        """Like test, inside an event loop."""
        return await self._new_test(queue, body, fields).run()

    @contextmanager
    def recording(self) -> Iterator[list[Publication]]:
        """Yields a list for tests. Meanwhile publish only adds to it, in all threads, and `async with app` needs no
        broker.
        """
        outer = self._recorded
        self._recorded = []
        try:
            yield self._recorded
        finally:
            self._recorded = outer

    def _broker_substitute(self) -> list[Publication] | None:
        """Returns the list that collects publications inside app.test, or else inside app.recording. Otherwise None."""
        in_test = published_in_test.get()
        return self._recorded if in_test is None else in_test

    def _sender(self, blocking: bool) -> Sidecar | Publisher:
        """Returns the consuming sidecar if it can publish now, or else a process that only publishes.

        blocking says that the caller's thread will wait. The sidecar cannot serve that on its own event loop's thread.
        """
        sidecar = self._sidecar
        return sidecar if sidecar and sidecar.can_publish(blocking) else self._publisher

    def _new_test(self, name: str, body: object, fields: dict[str, Any]) -> HandlerTest:
        if name not in self._queues:
            raise ValueError(f"the queue {name} has no handler")
        settings = settings_line({queue.name: queue.settings for queue in self._queues.values()}, self._store, test=True)
        return HandlerTest(self._command, settings, self._queues[name], self._hooks, new_message(name, body, fields))

    def _refuse_if_running(self, what: str) -> None:
        if self._sidecar:
            raise RuntimeError(f"the app is running: register {what} before it starts")

    async def _run(self) -> int:
        """Consumes until the binary has ended, and returns the program's exit code."""
        async with self._started() as sidecar:
            if not self._queues:  # only now, since a start hook may register them
                print("holdfast: the program names no queue: import the modules with its handlers before run", file=sys.stderr)
                return 2  # the exit code for wrong usage
            for number in (signal.SIGINT, signal.SIGTERM):
                stop_on_signal(number, sidecar)
            # The binary reports "broken" if this program needs a restart, as when a handler's thread hangs.
            sidecar.broken.add_done_callback(lambda _: sidecar.stop())
            code = await asyncio.shield(sidecar.exited)  # _started must still await it after a cancellation
            if sidecar.broken.done():
                code = code or 1  # a failure, even if the binary has stopped cleanly
                force_exit_later(code)  # a hung thread would keep Python from exiting
            return code

    @asynccontextmanager
    async def _between_hooks(self) -> AsyncIterator[None]:
        """Runs the start hooks before the block, and the stop hooks after it."""
        if self._sidecar:
            raise RuntimeError("the app is running already")
        for hook in self._hooks.on_start:
            await call_hook(hook, self._hook_threads)
        try:
            yield
        finally:
            for hook in reversed(self._hooks.on_stop):
                with self._hooks.logging_failure("on_stop"):
                    await call_hook(hook, self._hook_threads)

    @asynccontextmanager
    async def _started(self) -> AsyncIterator[Sidecar]:
        """Runs the sidecar for the length of the block, between the start and stop hooks."""
        async with self._between_hooks():
            _refuse_second_import(self)
            sidecar = Sidecar(self._command, self._queues, self._hooks, self._store)
            self._sidecar = sidecar
            try:
                yield sidecar
            finally:
                sidecar.stop()
                await asyncio.wait([sidecar.exited])
                self._sidecar = None

    @asynccontextmanager
    async def _in_background(self) -> AsyncIterator[None]:
        """Implements `async with app`. It raises if the binary ends during its start, or with a code other than 0."""
        async with self._started() as sidecar:
            # started is set once all queues are attached (being consumed), or attaching has failed or is slow.
            events: list[asyncio.Future[Any]] = [sidecar.started, sidecar.exited]
            await asyncio.wait(events, return_when=asyncio.FIRST_COMPLETED)
            if sidecar.exited.done():
                raise _exit_error(sidecar)
            sidecar.exited.add_done_callback(end_program)  # sends SIGTERM to this process
            try:
                yield
            finally:
                sidecar.exited.remove_done_callback(end_program)
        if sidecar.exited.result():  # the exit code
            raise _exit_error(sidecar)


def _exit_error(sidecar: Sidecar) -> RuntimeError:
    return RuntimeError(f"holdfast has ended with exit code {sidecar.exited.result()}: see its log on stderr")


def _refuse_second_import(app: App) -> None:
    """Raises if handlers were registered on a second copy of app, which would never start.

    Under `python app.py`, `from app import app` runs that file again, and so creates such a copy.
    """
    main = sys.modules["__main__"]
    path = getattr(main, "__file__", None)
    if not path:  # as in an interactive session
        return
    # The name under which the main file may have been imported: after `python app.py`, or after `python -m pkg.app`.
    for module_name in (Path(path).stem, getattr(main.__spec__, "name", "")):
        module = sys.modules.get(module_name)
        if getattr(module, "__file__", None) != os.path.abspath(path):
            continue
        # Where __main__ has app in a variable, the imported module has its copy in the variable of the same name.
        app_variables = [name for name, value in list(vars(main).items()) if value is app]
        copies = [getattr(module, name, app) for name in app_variables]  # app itself stands in for a missing one
        missed = {queue for copy in copies if isinstance(copy, App) for queue, _ in _routes(copy) - _routes(app)}
        if missed:
            raise RuntimeError(
                f"a handler of {min(missed)} is registered on a second App, because {module_name} is both run and imported: "
                "create the App in a module of its own, and import it from there"
            )


def _routes(app: App) -> set[tuple[str, str | None]]:
    """Returns the queue and the message type of each handler."""
    return {(name, message_type) for name, queue in app._queues.items() for message_type in queue.handlers}
