"""Runs `holdfast consume` as a child process, and answers its lines of JSON.

That binary talks to the broker, and decides about retries. It sends the messages for each call of a handler, and
gets a verdict for each: done, retry, park (set aside for a person) and so on. It also cancels calls that have
timed out, asks for health checks, and reports parked messages and its own state.
"""

import asyncio
import json
import os
import threading

from ._binary import Command
from ._call import Call
from ._health import HealthChecks
from ._hooks import Hooks
from ._log import log
from ._parked import ParkedReports
from ._process import Line, Process
from ._protocol import (
    STOP_LINE,
    cancelled_line,
    read_message,
    settings_line,
    verdict_line,
)
from ._requests import Request
from ._routing import Queue
from ._settings import StoreSettings
from ._threads import Threads
from ._verdicts import without_shared_discards

_CANCEL_SECONDS = 2  # after the binary's end, how long to wait for the tasks that were cancelled
_HOOK_SECONDS = 5  # after the binary's end, how long health checks get, and on_parked in a broken program


class Sidecar:
    """Starts the binary, and serves it in the running event loop. The task `exited` gives its exit code."""

    def __init__(self, command: Command, queues: dict[str, Queue], hooks: Hooks, store: StoreSettings | None) -> None:
        self._loop = asyncio.get_running_loop()
        self._pid = os.getpid()
        self._thread_id = threading.get_ident()
        self._queues = queues
        self._hooks = hooks
        self._health_checks = HealthChecks(hooks)
        self._calls: dict[str, tuple[Call, asyncio.Task[None]]] = {}  # by the id of the call's first message
        self._checks: set[asyncio.Task[None]] = set()  # the health checks that are running
        self._parked_reports = ParkedReports(queues, hooks)
        self._threads = Threads()  # for blocking work
        self._stopping = False
        settings = {name: queue.settings for name, queue in queues.items()}
        self._process = Process(command, settings_line(settings, store, health_check=bool(hooks.health_checks), parked=bool(hooks.on_parked)))
        self._pending = self._process.pending  # the unanswered requests; its failure is set once the binary has ended
        self._output_ended: asyncio.Future[None] = self._loop.create_future()
        # Done when the queues are attached, or when that has failed at first or takes long.
        self.started: asyncio.Future[None] = self._loop.create_future()
        # Done when the binary has found that this program needs a restart.
        self.broken: asyncio.Future[None] = self._loop.create_future()
        self.exited = asyncio.create_task(self._run())
        self._process.read_in_loop(self._receive_all)

    def stop(self) -> None:
        """Asks the binary to take no more messages. It gives the running calls its grace period, and exits."""
        self._stopping = True
        self._process.send(STOP_LINE)

    def is_running(self) -> bool:
        """Reports whether this process can talk to the binary. A forked child cannot, since the pipes are its
        parent's.
        """
        return self._pid == os.getpid() and self._loop.is_running() and not self._pending.failure

    def can_publish(self, blocking: bool) -> bool:
        """Reports whether a request to publish would get its answer. blocking says that the caller's thread waits
        for it.
        """
        may_exit = self._stopping and not self._calls  # after a stop, only a running call keeps the binary alive
        blocks_its_loop = blocking and threading.get_ident() == self._thread_id  # the loop could not read the answer
        return self.is_running() and not may_exit and not blocks_its_loop

    def submit(self, request: Request) -> None:
        """Sends a request to the binary. Any thread may call this."""
        self._process.submit(request)

    def _submit_mask_request(self, request: Request) -> None:
        """Like submit, for a request to mask the credentials in a log entry.

        The answer is delivered in a callback of its own, because an error of the program's logging must not end
        the reading.
        """
        write_entry = request.deliver
        request.deliver = lambda answer: self._loop.call_soon(write_entry, answer)
        self._process.submit(request)

    async def _run(self) -> int:
        """Waits until the binary's output ends, cleans up, and returns its exit code."""
        try:
            await self._output_ended
        finally:
            self._process.close()
            await self._end_tasks()
        return await self._threads.run(self._process.wait)

    def _receive_all(self, lines: list[Line] | None) -> None:
        if lines is None:  # the output has ended
            _complete(self._output_ended)
            return
        try:
            for line in lines:
                self._receive(line)
        except Exception as error:  # noqa: BLE001 - it is passed on to whoever awaits self.exited
            if not self._output_ended.done():
                self._output_ended.set_exception(error)

    def _receive(self, line: Line) -> None:
        """Acts on one line of the binary, whose fields show its kind."""
        if "messages" in line:
            ids = [request["id"] for request in line["messages"]]  # of the deliveries, by which the verdicts name them
            call = Call(self._queues[line["queue"]], self._hooks, [read_message(request) for request in line["messages"]])
            self._calls[ids[0]] = call, self._loop.create_task(self._answer(call, ids))
        elif "cancel" in line:
            # Not at once: a call that came in the same read must begin before it can be interrupted.
            self._loop.call_soon(self._cancel, line["cancel"])
        elif "check" in line:  # a health check
            check = self._loop.create_task(self._check(line["check"]))
            self._checks.add(check)
            check.add_done_callback(self._checks.discard)
        elif "parked" in line:
            self._parked_reports.add(line["parked"])
        elif "attached" in line or "away" in line:
            # "attached": all queues are being consumed. "away": a session has failed before that, or five
            # seconds have passed without it.
            _complete(self.started)
        elif "broken" in line:
            log.error("this process needs a restart: %s", line["broken"])
            _complete(self.broken)
        else:  # the answer to a request, or the line "started"
            self._pending.receive([line])
            # The binary has accepted the settings. Without queues, no line "attached" follows.
            if self._pending.started and not self._queues:
                _complete(self.started)

    async def _answer(self, call: Call, ids: list[str]) -> None:
        """Runs the call, logs its failures, and sends a verdict for each id."""
        try:
            results = await call.run()
            try:
                if not self._pending.failure:  # the binary still runs
                    call.log_failures(results, self._submit_mask_request)  # first, because the binary may exit after the last verdict
            finally:  # the verdicts are sent even if the logging fails
                if len(results) > 1:
                    results = without_shared_discards(results)
                lines = [verdict_line(call_id, result, call.is_own_error(result)) for call_id, result in zip(ids, results, strict=True)]
                self._process.send_now(b"\n".join(lines))  # not queued, since the next handler may crash the process
        finally:
            del self._calls[ids[0]]

    def _cancel(self, call_id: str) -> None:
        """Interrupts a call that has timed out, and tells the binary where its handler was, and what it has committed."""
        if call_id not in self._calls:
            self._process.send_now(cancelled_line(call_id, error=None))  # it has ended meanwhile
            return
        call, task = self._calls[call_id]
        error = call.interrupt(task)  # a TimeoutError with the handler's present stack
        self._process.send_now(cancelled_line(call_id, error, call.seen_commits()))
        call.log_timeout(error, self._submit_mask_request)

    async def _check(self, check_id: str) -> None:
        failure = await self._health_checks.failure()
        self._process.send_now(json.dumps({"checked": check_id, "error": failure}).encode())

    async def _end_tasks(self) -> None:
        """Cancels the calls, whose verdicts nobody can take any more, and lets the hooks of on_parked finish."""
        await _cancel_all([task for _, task in self._calls.values()])
        if self._checks:
            await asyncio.wait(self._checks, timeout=_HOOK_SECONDS)
        await _cancel_all(list(self._checks))
        # In a broken program, each hook may wait for a connection that a hung handler never returns.
        await self._parked_reports.finish(_HOOK_SECONDS if self.broken.done() else None)


def _complete(event: asyncio.Future[None]) -> None:
    if not event.done():
        event.set_result(None)


async def _cancel_all(tasks: list[asyncio.Task[None]]) -> None:
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks, timeout=_CANCEL_SECONDS)
