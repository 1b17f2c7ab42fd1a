"""Asks the holdfast binary what would become of a test's message, so that tests and production share one set of rules.

The binary takes far longer to start than to answer, so it keeps running for as long as the tests' settings stay the
same.
"""

import atexit
import json
import os
import subprocess
import threading
from contextlib import suppress
from typing import Any

from ._binary import Command


class Outcomes:
    """The process of the binary that has the settings of the latest test. Any thread may ask."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._child: Any = None
        self._started_for: object = None
        atexit.register(self._close)

    def check(self, command: Command, settings: bytes) -> None:
        """Raises ValueError if a start would refuse the flags or the settings."""
        with self._lock:
            self._start(command, settings)

    def ask(self, command: Command, settings: bytes, line: bytes) -> dict[str, Any]:
        with self._lock:
            self._start(command, settings)
            return self._exchange(line)

    def _start(self, command: Command, settings: bytes) -> None:
        arguments = command.arguments()
        wanted = (os.getpid(), arguments, settings)  # a forked child must not use its parent's pipes
        if self._started_for == wanted:
            return
        self._close()
        self._child = subprocess.Popen(arguments, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        self._exchange(settings)
        self._started_for = wanted

    def _exchange(self, line: bytes) -> dict[str, Any]:
        started_for = self._started_for
        self._started_for = None  # after an interruption, the next answer would be that to this line
        with suppress(OSError):  # it has ended, and says why
            self._child.stdin.write(line + b"\n")
            self._child.stdin.flush()
        text = self._child.stdout.readline()
        if not text:
            raise ValueError(self._child.stderr.read().decode(errors="replace").strip() or "holdfast has ended without an answer")
        self._started_for = started_for
        answer: dict[str, Any] = json.loads(text)
        return answer

    def _close(self) -> None:
        child, self._child = self._child, None
        self._started_for = None
        if child:
            # Closing its input would not end it while a forked process has that pipe too. In such a process, kill does
            # nothing, since the binary is not its child.
            with suppress(OSError), child:
                child.kill()


outcomes = Outcomes()
