"""The build backend that pip calls. It leaves the work to packages/pack, as a release does."""

import shutil
import subprocess
from pathlib import Path


class UnsupportedOperation(Exception):
    """Tells a frontend to build the wheel directly."""


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    go = shutil.which("go")
    if go is None:
        raise SystemExit("holdfast-mq needs Go to build from source: install Go, or install a wheel of a release")
    command = [go, "run", "./packages/pack", "-only", "python", "-out", wheel_directory]
    return Path(subprocess.check_output(command, encoding="utf-8").strip()).name


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    raise UnsupportedOperation("holdfast-mq has no source distribution: build a wheel")
