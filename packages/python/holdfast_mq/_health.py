"""The app's health, and the program's own checks."""

import asyncio
from dataclasses import dataclass

from ._errors import error_text
from ._hooks import Hook, call_hook
from ._threads import Threads

_CHECK_SECONDS = 5
_MAX_HUNG_THREADS = 4


@dataclass(frozen=True, kw_only=True)
class Health:
    """If the app is not live, a restart may cure it. If it is not ready, it takes no messages."""

    live: bool
    ready: bool
    reason: str = ""


class HealthChecks:
    """Queues that ask at the same time share one run."""

    def __init__(self, checks: list[Hook]) -> None:
        self._checks = checks
        self._threads = Threads()
        self._running: asyncio.Task[str] | None = None

    async def failure(self) -> str:
        """Is empty if all checks pass."""
        if self._running is None or self._running.done():
            self._running = asyncio.create_task(self._run())
        return await self._running

    async def _run(self) -> str:
        if self._threads.busy() >= _MAX_HUNG_THREADS:
            return "earlier health checks have not ended"
        try:
            for check in self._checks:
                outcome = await asyncio.wait_for(call_hook(check, self._threads), _CHECK_SECONDS)
                if outcome is False:
                    return "the health check has returned False"
        except Exception as error:  # noqa: BLE001 - that is the answer
            return f"{type(error).__name__}: {error_text(error)}"
        return ""
