"""Finds and runs the holdfast binary."""

import os
import subprocess
import sys


def find_binary() -> str:
    name = "holdfast.exe" if sys.platform == "win32" else "holdfast"
    path = os.environ.get("HOLDFAST_BINARY") or os.path.join(os.path.dirname(__file__), "bin", name)
    if not os.path.isfile(path):
        raise FileNotFoundError(f"{path} does not exist: install a wheel of holdfast-mq, or set HOLDFAST_BINARY to the path of holdfast")
    return path


def main() -> None:
    """The command holdfast."""
    command = [find_binary(), *sys.argv[1:]]
    if sys.platform == "win32":  # its exec does not wait
        sys.exit(subprocess.call(command))
    os.execv(command[0], command)
