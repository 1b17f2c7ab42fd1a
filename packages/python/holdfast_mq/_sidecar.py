"""Runs holdfast consume as a child, and answers its lines."""

import asyncio
import json
import os
import threading
from collections.abc import Coroutine
from typing import Any

from ._binary import Command
from ._call import Call
from ._health import HealthChecks
from ._hooks import Hooks, call_hook, logging_failure
from ._log import log
from ._protocol import (
    STOP_LINE,
    cancelled_line,
    read_message,
    read_parked,
    settings_line,
    verdict_line,
)
from ._requests import PendingRequests, Request
from ._routing import Queue
from ._threads import Threads

_MAX_LINE = 1 << 30
_CANCEL_SECONDS = 2
_HOOK_SECONDS = 5


class Sidecar:
    """Starts at once. The result of exited is its exit code."""

    def __init__(self, command: Command, queues: dict[str, Queue], hooks: Hooks) -> None:
        self._loop = asyncio.get_running_loop()
        self._pid = os.getpid()
        self._thread_id = threading.get_ident()
        self._queues = queues
        self._hooks = hooks
        self._health_checks = HealthChecks(hooks)
        self._calls: dict[str, tuple[Call, asyncio.Task[None]]] = {}
        self._hook_tasks: set[asyncio.Task[None]] = set()
        self._parked_turn = asyncio.Lock()
        self._parked_threads = Threads()
        self._pending = PendingRequests()
        self._stopping = False
        self._stdin: asyncio.StreamWriter | None = None
        settings = {name: queue.settings for name, queue in queues.items()}
        self._unsent = [settings_line(settings, health_check=bool(hooks.health_checks), parked=bool(hooks.on_parked))]
        # Done when the queues are attached, or the broker is known to be away.
        self.started: asyncio.Future[None] = self._loop.create_future()
        self.broken: asyncio.Future[None] = self._loop.create_future()
        self.exited = asyncio.create_task(self._run(command))

    def stop(self) -> None:
        self._stopping = True
        self._send(STOP_LINE)

    def is_running(self) -> bool:
        """Is false in a forked child, which has no share in the pipes."""
        return self._pid == os.getpid() and self._loop.is_running() and not self._pending.failure

    def can_publish(self, blocking: bool) -> bool:
        may_exit = self._stopping and not self._calls
        blocks_its_loop = blocking and threading.get_ident() == self._thread_id
        return self.is_running() and not may_exit and not blocks_its_loop

    def submit(self, request: Request) -> None:
        """Any thread may call this."""
        self._pending.add(request)
        if threading.get_ident() == self._thread_id:
            self._send_soon(request.line)
        else:
            self._loop.call_soon_threadsafe(self._send_soon, request.line)

    async def _run(self, command: Command) -> int:
        process = await asyncio.create_subprocess_exec(
            *command.arguments(), env=command.environment(), stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, limit=_MAX_LINE
        )
        assert process.stdin and process.stdout
        self._stdin = process.stdin
        self._flush()
        try:
            while (line := await process.stdout.readline()).endswith(b"\n"):
                self._receive(json.loads(line))
        finally:
            process.stdin.close()
            self._pending.fail_all()
            await self._end_tasks()
        code = await process.wait()
        return code if code >= 0 else 128 - code

    def _receive(self, line: dict[str, Any]) -> None:
        if "messages" in line:
            ids = [request["id"] for request in line["messages"]]
            call = Call(self._queues[line["queue"]], self._hooks, [read_message(request) for request in line["messages"]])
            self._calls[ids[0]] = call, self._loop.create_task(self._answer(call, ids))
        elif "cancel" in line:
            self._loop.call_soon(self._cancel, line["cancel"])  # after its task has begun
        elif "check" in line:
            self._start_hook(self._check(line["check"]))
        elif "parked" in line:
            self._start_hook(self._report_parked(line["parked"]))
        elif "attached" in line or "away" in line:
            _complete(self.started)
        elif "broken" in line:
            log.error("this process needs a restart: %s", line["broken"])
            _complete(self.broken)
        else:
            self._pending.receive([line])
            if self._pending.started and not self._queues:
                _complete(self.started)

    async def _answer(self, call: Call, ids: list[str]) -> None:
        try:
            results = await call.run()
            for call_id, result in zip(ids, results, strict=True):
                self._send(verdict_line(call_id, result))
            if not self._pending.failure:
                call.log_failures(results)
        finally:
            del self._calls[ids[0]]

    def _cancel(self, call_id: str) -> None:
        if call_id not in self._calls:
            self._send(cancelled_line(call_id, None))
            return
        call, task = self._calls[call_id]
        error = call.interrupt(task)
        self._send(cancelled_line(call_id, error))
        call.log_timeout(error)

    def _start_hook(self, work: Coroutine[None, None, None]) -> None:
        task = self._loop.create_task(work)
        self._hook_tasks.add(task)
        task.add_done_callback(self._hook_tasks.discard)

    async def _check(self, check_id: str) -> None:
        failure = await self._health_checks.failure()
        self._send(json.dumps({"checked": check_id, "error": failure}).encode())

    async def _report_parked(self, data: dict[str, Any]) -> None:
        async with self._parked_turn:  # or a burst would start a thread for each message
            for hook in self._hooks.on_parked:
                with logging_failure("on_parked"):
                    await call_hook(hook, self._parked_threads, read_parked(data))

    async def _end_tasks(self) -> None:
        await _cancel_all([task for _, task in self._calls.values()])
        if self._hook_tasks:
            await asyncio.wait(self._hook_tasks, timeout=_HOOK_SECONDS)
        await _cancel_all(list(self._hook_tasks))

    def _send(self, line: bytes) -> None:
        """Writes at once: if the next handler crashes, this verdict must have left."""
        self._unsent.append(line)
        self._flush()

    def _send_soon(self, line: bytes) -> None:
        """The lines of one turn of the loop share a write."""
        if not self._unsent:
            self._loop.call_soon(self._flush)
        self._unsent.append(line)

    def _flush(self) -> None:
        if self._unsent and self._stdin and not self._stdin.is_closing():
            self._stdin.write(b"\n".join(self._unsent) + b"\n")
            self._unsent.clear()


def _complete(event: "asyncio.Future[None]") -> None:
    if not event.done():
        event.set_result(None)


async def _cancel_all(tasks: "list[asyncio.Task[None]]") -> None:
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks, timeout=_CANCEL_SECONDS)
