"""The handler that every variant calls. It writes its own rate to the file $RESULT."""
import json
import os
import time
from pathlib import Path

LAST = int(os.environ["MESSAGES"])
WARM_UP = LAST // 8
count = 0
began = 0.0


def handle(body: bytes | str) -> None:
    global count, began
    json.loads(body)
    count += 1
    if count == WARM_UP:
        began = time.perf_counter()
    if count == LAST:
        rate = (LAST - WARM_UP) / (time.perf_counter() - began)
        Path(os.environ["RESULT"]).write_text(f"{rate}\n")
