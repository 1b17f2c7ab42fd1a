"""How a program ends."""

import asyncio
import os
import signal
import sys
import threading
from contextlib import suppress

from ._log import log
from ._sidecar import Sidecar

# A wrapper such as uv may pass on a signal that the terminal has sent to both.
_DUPLICATE_SIGNAL_SECONDS = 1
_EXIT_SECONDS = 10


def force_exit_later(code: int) -> None:
    """In a broken program, a stop hook can hang, and Python waits for every thread of an executor."""

    def flush() -> None:
        with suppress(OSError, ValueError):
            sys.stdout.flush()

    # Two timers, because a hung thread may hold the lock of stdout.
    for timer in (threading.Timer(_EXIT_SECONDS - 1, flush), threading.Timer(_EXIT_SECONDS, os._exit, [code])):
        timer.daemon = True
        timer.start()


def end_program(_: object) -> None:
    log.warning("holdfast has ended, so the program gets SIGTERM")
    signal.raise_signal(signal.SIGTERM)


def stop_on_signal(number: signal.Signals, sidecar: Sidecar) -> None:
    loop = asyncio.get_running_loop()

    def stop() -> None:
        sidecar.stop()
        loop.call_later(_DUPLICATE_SIGNAL_SECONDS, signal.signal, number, signal.SIG_DFL)

    if sys.platform == "win32":
        signal.signal(number, lambda *_: loop.call_soon_threadsafe(stop))
    else:
        loop.add_signal_handler(number, stop)
        os.register_at_fork(after_in_child=lambda: _forget_signal(number))


def _forget_signal(number: signal.Signals) -> None:
    """A forked child shares the event loop's socket, so terminating it would stop the app instead."""
    signal.set_wakeup_fd(-1)
    signal.signal(number, signal.SIG_DFL)
