"""The app's health, and the checks that the program has registered. While a check fails, messages wait."""

import asyncio
import inspect
from collections.abc import Awaitable
from dataclasses import dataclass
from typing import Any

from ._errors import error_text
from ._hooks import Hook, Hooks, call_hook, is_async
from ._threads import Threads

# The time limit of an async check. A slow check may still pass, so this is longer than the statement timeout of 25 s
# that docs/consume/python.md suggests. There must be a limit, because only a cancellation frees a silent connection
# without a restart.
_CHECK_SECONDS = 30


@dataclass(frozen=True, kw_only=True)
class Health:
    """The state of an app. If it is not live, a restart may cure it. If it is not ready, it takes no messages."""

    live: bool
    ready: bool
    reason: str = ""


class HealthChecks:
    """Runs the checks when the holdfast binary asks. The binary limits how many run at once.

    As after a handler, the after_message hooks run after each check.
    """

    def __init__(self, hooks: Hooks) -> None:
        self._hooks = hooks
        self._threads = Threads()

    async def failure(self) -> str:
        """Runs the checks, and returns why the first one fails, or "" if all pass.

        It waits for a plain check without a limit, so that the binary notices one that hangs.
        """
        try:
            for check in self._hooks.health_checks:
                if await self._run(check) is False:
                    return "the health check has returned False"
        except Exception as error:  # noqa: BLE001 - a check fails by raising
            return f"{type(error).__name__}: {error_text(error)}"
        return ""

    async def _run(self, check: Hook) -> Any:
        awaited = False
        try:
            outcome = check() if is_async(check) else await self._threads.run(lambda: self._run_blocking(check))
            awaited = inspect.isawaitable(outcome)
            return await _within_limit(outcome) if awaited else outcome
        finally:
            for hook in self._hooks.after_message:
                # After a plain check, _run_blocking has already run the plain hooks.
                if awaited or is_async(hook):
                    with self._hooks.logging_failure("after_message"):
                        await call_hook(hook, self._threads)

    def _run_blocking(self, check: Hook) -> Any:
        """Runs a plain check and the plain after_message hooks in one thread, because an ORM keeps a connection for
        each thread.
        """
        try:
            return check()
        finally:
            self._hooks.clean_up_thread()


async def _within_limit(outcome: Awaitable[Any]) -> Any:
    try:
        async with asyncio.timeout(_CHECK_SECONDS) as limit:
            return await outcome
    except TimeoutError:
        if limit.expired():  # otherwise the check itself has raised it
            raise TimeoutError(f"the health check has not ended within {_CHECK_SECONDS} s") from None
        raise
