"""Compares the typed settings with the binary's flags."""

import re
import subprocess

from holdfast_mq._binary import find_binary
from holdfast_mq._settings import AppSettings, QueueSettings

NOT_SETTINGS = {"broker", "config", "exec", "help", "http", "pass_env", "queue", "stdio", "worker"}
SECOND_NAMES = {"ladder"}

usage = subprocess.check_output([find_binary(), "consume", "--help"], text=True)
flags = {name.replace("-", "_") for name in re.findall(r"^  (?:-\w,|   ) --([a-z-]+)", usage, re.MULTILINE)}
difference = (flags - NOT_SETTINGS | SECOND_NAMES) ^ {*AppSettings.__annotations__, *QueueSettings.__annotations__}
assert not difference, difference
