"""The functions that a program registers in addition to its handlers."""

import inspect
from annotationlib import Format
from collections.abc import Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass, field
from typing import Any

from ._log import FailureLog
from ._message import Message, Parked
from ._threads import Threads

Hook = Callable[[], Any]


def is_async(function: Callable[..., Any]) -> bool:
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


async def call_hook(hook: Callable[..., Any], threads: Threads, *arguments: object) -> Any:
    """Calls an async hook in the event loop, and a plain one in a thread. It awaits an awaitable result."""
    value = hook(*arguments) if is_async(hook) else await threads.run(lambda: hook(*arguments))
    return await value if inspect.isawaitable(value) else value


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Like inspect.signature, but an annotation may name a type that only a type checker imports."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


class Middleware:
    """Wraps a function that was given to App.use. Its attribute around makes a context manager for each call of a
    handler. Enter that through ErrorKept.
    """

    def __init__(self, function: Callable[[Any], Any]) -> None:
        usage = "middleware takes (message), and either yields once or returns a context manager"
        try:
            signature_of(function).bind(None)  # fails unless it takes one argument
        except TypeError:
            raise TypeError(usage) from None
        if is_async(function):
            raise TypeError(usage)
        # Whether it needs `async with`. unwrap sees through the decorator asynccontextmanager.
        self.is_async = inspect.isasyncgenfunction(inspect.unwrap(function)) or hasattr(function, "__aenter__")
        if inspect.isasyncgenfunction(function):
            function = asynccontextmanager(function)
        elif inspect.isgeneratorfunction(function):
            function = contextmanager(function)
        self.around = function


class ErrorKept:
    """Wraps a context manager, so that it can replace an error but not hide it.

    Otherwise middleware that only logs an error would make the message done, and the middleware around it would commit.
    """

    def __init__(self, manager: Any) -> None:
        self._manager = manager

    def __enter__(self) -> None:
        self._manager.__enter__()

    def __exit__(self, *error: object) -> None:
        self._manager.__exit__(*error)

    async def __aenter__(self) -> None:
        await self._manager.__aenter__()

    async def __aexit__(self, *error: object) -> None:
        await self._manager.__aexit__(*error)


@dataclass
class Hooks:
    on_start: list[Hook] = field(default_factory=list)
    on_stop: list[Hook] = field(default_factory=list)
    on_parked: list[Callable[[Parked], Any]] = field(default_factory=list)
    after_message: list[Hook] = field(default_factory=list)
    health_checks: list[Hook] = field(default_factory=list)
    middleware: list[Middleware] = field(default_factory=list)
    failure_log: FailureLog = field(default_factory=lambda: FailureLog(sensitive=False))

    @contextmanager
    def logging_failure(self, hook_name: str, about: Message | None = None) -> Iterator[None]:
        """Logs an exception of the block, and suppresses it. about is the message that the hook has got."""
        try:
            yield
        except Exception as error:  # noqa: BLE001 - it is logged
            subject = f" for message {about.id!r} of {about.queue}" if about else ""
            self.failure_log.report_outside_call(error, "a hook of %s has failed%s with %s", hook_name, subject, type(error).__name__, about=about)

    def clean_up_thread(self) -> None:
        """Runs the after_message hooks that are not async, in this thread."""
        for hook in self.after_message:
            if not is_async(hook):
                with self.logging_failure("after_message"):
                    hook()
