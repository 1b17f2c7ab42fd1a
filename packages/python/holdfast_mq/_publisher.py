"""Publishes while the app does not consume, through a process of the binary that has no queues."""

import io
import json
import os
import queue
import subprocess
import threading
import weakref
from contextlib import suppress
from typing import Any

from ._binary import Command
from ._protocol import STOP_LINE, settings_line
from ._requests import PendingRequests, Request

_EXIT_SECONDS = 3


class Publisher:
    """Starts the binary at the first message, and again if that has ended."""

    def __init__(self, command: Command) -> None:
        self._command = command
        # By process id: a forked child must use neither its parent's pipes nor its locks, and uWSGI runs no hooks at a fork.
        self._locks: dict[int, threading.Lock] = {}
        self._processes: dict[int, _Process] = {}
        weakref.finalize(self, _close, self._processes)  # also at the exit

    def submit(self, request: Request) -> None:
        pid = os.getpid()
        with self._locks.setdefault(pid, threading.Lock()):
            process = self._processes.get(pid)
            if process is None or process.pending.failure:
                process = _Process(self._command)
                self._processes[pid] = process
        process.submit(request)


def _close(processes: dict[int, "_Process"]) -> None:
    process = processes.pop(os.getpid(), None)
    if process:
        process.close()


class _Process:
    """Its threads are daemons, so they keep no script from exiting. They belong to no event loop."""

    def __init__(self, command: Command) -> None:
        self.pending = PendingRequests()
        self._unsent: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._unsent.put(settings_line({}))
        # Without a buffer, which a forked child would write again.
        self._process = subprocess.Popen(command.arguments(), env=command.environment(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        threading.Thread(target=self._write, args=[self._process.stdin], name="holdfast-writer", daemon=True).start()
        threading.Thread(target=self._read, args=[self._process.stdout], name="holdfast-reader", daemon=True).start()

    def submit(self, request: Request) -> None:
        self.pending.add(request)
        if request.loop:  # the writer then wakes once for all lines of this turn
            request.loop.call_soon(self._unsent.put, request.line)
        else:
            self._unsent.put(request.line)

    def close(self) -> None:
        self._unsent.put(STOP_LINE)
        with suppress(subprocess.TimeoutExpired):  # then it ends with the program
            self._process.wait(_EXIT_SECONDS)

    def _write(self, pipe: Any) -> None:
        with suppress(OSError), pipe:  # _read reports the end
            while not self.pending.failure:
                lines = [self._unsent.get()]
                while not self._unsent.empty():
                    lines.append(self._unsent.get())
                rest = memoryview(b"\n".join(lines) + b"\n")
                while rest and not self.pending.failure:
                    rest = rest[pipe.write(rest) :]

    def _read(self, pipe: Any) -> None:
        rest = b""
        try:
            for chunk in iter(lambda: pipe.read(io.DEFAULT_BUFFER_SIZE), b""):
                *lines, rest = (rest + chunk).split(b"\n")
                self.pending.receive([json.loads(line) for line in lines])
        finally:
            self.pending.fail_all()
            self._unsent.put(b"")  # wakes _write
            pipe.close()
            self._process.wait()
