"""Runs the hooks of on_parked for each message that the binary has parked, also while the program stops."""

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

from ._hooks import Hooks, call_hook
from ._log import log
from ._message import Parked
from ._protocol import read_parked
from ._routing import Queue
from ._threads import Threads

# A hook that hangs must hold up neither those of later messages nor a stop for ever.
_HOOK_SECONDS = 60

# The seconds between the three tries of a hook that fails, as in Go. They are short, because a stop waits for them.
_PAUSES = (1.0, 2.0)


class ParkedReports:
    """Reports as many messages of a queue at once as its concurrency says. One at a time would fall behind the
    handlers, and no limit would start a thread and take a connection for each message of a burst.
    """

    def __init__(self, queues: Mapping[str, Queue], hooks: Hooks) -> None:
        self._queues = queues
        self._hooks = hooks
        self._threads = Threads()
        self._slots: dict[str, asyncio.Semaphore] = {}
        self._unfinished: dict[asyncio.Task[None], Parked] = {}

    def add(self, data: dict[str, Any]) -> None:
        """Takes the binary's report of a parked message."""
        parked = read_parked(data)
        task = asyncio.create_task(self._report(data["queue"], parked))
        self._unfinished[task] = parked
        task.add_done_callback(self._unfinished.pop)

    async def finish(self, seconds: float | None) -> None:
        """Waits for all reports, or for that many seconds. It logs those that it has to give up."""
        if self._unfinished:
            await asyncio.wait(list(self._unfinished), timeout=seconds)
        for task, parked in list(self._unfinished.items()):
            if task.cancel():
                log.error("on_parked was given up for message %r of %s, because the program needs a restart", parked.message.id, parked.message.queue)

    async def _report(self, queue: str, parked: Parked) -> None:
        if queue not in self._slots:
            self._slots[queue] = asyncio.Semaphore(int(self._queues[queue].settings.get("concurrency") or 1))
        hooks = self._hooks.on_parked
        for pause in (*_PAUSES, None):
            # A pause takes no slot. Otherwise the pauses of a burst would add up, and delay a stop for as long.
            async with self._slots[queue]:
                hooks = [hook for hook in hooks if await self._try(hook, parked, is_last=pause is None)]
            if pause is None or not hooks:
                return
            await asyncio.sleep(pause)

    async def _try(self, hook: Callable[[Parked], Any], parked: Parked, *, is_last: bool) -> bool:
        """Calls hook, and returns whether to try it again. Only its last failure is logged."""
        limit = asyncio.timeout(_HOOK_SECONDS)
        with self._hooks.logging_failure("on_parked", parked.message):
            try:
                async with limit:
                    await call_hook(hook, self._threads, parked)
            except Exception:
                if is_last or limit.expired():  # a plain hook that is out of time still runs in its thread
                    raise
                return True
        return False
