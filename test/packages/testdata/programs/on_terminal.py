"""Runs its arguments with a terminal for their output, and copies that to stdout. It passes SIGTERM on."""

import os
import signal
import subprocess
import sys
from contextlib import suppress

reading_end, terminal = os.openpty()
child = subprocess.Popen(sys.argv[1:], stdout=terminal, stderr=terminal)
os.close(terminal)
signal.signal(signal.SIGTERM, lambda *_: child.terminate())
with suppress(OSError):  # how Linux reports the end
    while chunk := os.read(reading_end, 4096):
        os.write(1, chunk.replace(b"\r", b""))
sys.exit(child.wait())
