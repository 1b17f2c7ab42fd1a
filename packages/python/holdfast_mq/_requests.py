"""Requests to the holdfast binary (send, mask and health), and who waits for each answer.

Each request and each answer is one line of JSON. An answer with "error" is a failure. If it also has a true
"unknown", the binary may have carried out the request.
"""

import asyncio
import itertools
import json
import queue
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

Answer = dict[str, Any]

_numbers = itertools.count(1)
_NO_ANSWER: Answer = {"error": "holdfast has not answered in time", "unknown": True}


class Request:
    """One line that the binary will answer. kind names the field that carries the request's id."""

    # Gets the answer. It must be set before the request is submitted.
    deliver: Callable[[Answer], object]
    # The event loop in which deliver must run, if there is one.
    loop: asyncio.AbstractEventLoop | None = None

    def __init__(self, kind: str, **fields: object) -> None:
        self.id = str(next(_numbers))
        self.line = json.dumps({kind: self.id, **fields}).encode()

    async def ask(self, submit: Callable[[Request], None], seconds: float) -> Answer:
        """Submits the request, and returns its answer, or an error after that many seconds."""
        loop = asyncio.get_running_loop()
        answered: asyncio.Future[Answer] = loop.create_future()

        def deliver(answer: Answer) -> None:
            if not answered.done():
                answered.set_result(answer)

        self.deliver = deliver
        self.loop = loop
        submit(self)
        timer = loop.call_later(seconds, deliver, _NO_ANSWER)
        try:
            return await answered
        finally:
            timer.cancel()

    def ask_blocking(self, submit: Callable[[Request], None], seconds: float) -> Answer:
        answers: queue.SimpleQueue[Answer] = queue.SimpleQueue()
        self.deliver = answers.put
        submit(self)
        try:
            return answers.get(timeout=seconds)
        except queue.Empty:
            return _NO_ANSWER


class PendingRequests:
    """The unanswered requests to one process of the binary. Any thread may use it."""

    def __init__(self) -> None:
        self.started = False  # the binary has accepted its settings, so it may have acted on requests
        self.failure = ""  # the error for all requests, once the process has ended
        self._lock = threading.Lock()
        self._waiting: dict[str, Request] = {}

    def add(self, request: Request) -> None:
        with self._lock:
            if not self.failure:
                self._waiting[request.id] = request
                return
        request.deliver({"error": self.failure})

    def receive(self, lines: list[Answer]) -> None:
        """Delivers the answers among lines, and notes the line "started"."""
        answered = []
        with self._lock:
            for line in lines:
                self.started = self.started or "started" in line
                # An answer has its request's id in a field that depends on the kind of request.
                request = self._waiting.pop(line.get("sent") or line.get("masked") or line.get("health", ""), None)
                if request:
                    answered.append((request, line))
        _hand_over(answered)

    def fail_all(self) -> None:
        with self._lock:
            self.failure = "holdfast has ended: see its log on stderr"
            waiting = list(self._waiting.values())
            self._waiting.clear()
        _hand_over([(request, {"error": self.failure, "unknown": self.started}) for request in waiting])


def _hand_over(answered: list[tuple[Request, Answer]]) -> None:
    """Delivers each answer in the loop of its request. It wakes each loop only once, since that is the most costly
    step.
    """
    for loop in {request.loop for request, _ in answered}:
        for_this_loop = [(request, answer) for request, answer in answered if request.loop is loop]
        if loop is None or loop is asyncio._get_running_loop():
            _deliver(for_this_loop)
        else:
            with suppress(RuntimeError):  # the loop is closed, so nobody waits
                loop.call_soon_threadsafe(_deliver, for_this_loop)


def _deliver(answered: list[tuple[Request, Answer]]) -> None:
    for request, answer in answered:
        request.deliver(answer)
