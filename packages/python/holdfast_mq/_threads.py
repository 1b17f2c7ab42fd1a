"""Threads for handlers that block."""

import asyncio
import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Any


class Threads:
    """A pool of daemon threads that grows as needed. Unlike in a ThreadPoolExecutor, a handler that hangs blocks
    neither later calls nor the exit.
    """

    def __init__(self) -> None:
        self._work: SimpleQueue[tuple[Callable[[], Any], Future[Any]]] = SimpleQueue()
        self._idle = threading.Semaphore(0)  # counts the threads that wait for work

    async def run[T](self, function: Callable[[], T]) -> T:
        if not self._idle.acquire(blocking=False):
            threading.Thread(target=self._serve, name="holdfast-handler", daemon=True).start()
        future: Future[T] = Future()
        future.set_running_or_notify_cancel()  # from now on, the future cannot be cancelled
        context = contextvars.copy_context()
        self._work.put((lambda: context.run(function), future))
        return await asyncio.wrap_future(future)

    def _serve(self) -> None:
        while True:
            self._call(*self._work.get())

    def _call[T](self, function: Callable[[], T], future: Future[T]) -> None:
        try:
            value = function()
        except BaseException as error:  # noqa: BLE001 - run raises it
            self._idle.release()
            future.set_exception(error)
        else:
            self._idle.release()  # first, or the next call would start another thread
            future.set_result(value)
