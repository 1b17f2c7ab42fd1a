"""Plays the binary, so that it can fail on cue. It says the lines of $SAY, and writes what it hears to $HEARD.

The queue of a publication decides its answer.
"""

import json
import os
import sys
from typing import Any

ANSWERS: dict[str, dict[str, object]] = {
    "confirmed": {},
    "refused": {"error": "no such queue"},
    "unknown": {"error": "no confirm", "unknown": True},
}


def say(line: object) -> None:
    print(json.dumps(line), flush=True)


def answer(request: dict[str, Any], unanswered: list[str]) -> None:
    queue = request["message"]["queue"]
    if queue == "dies":
        sys.exit(1)
    if queue == "overtaken":
        unanswered.append(request["send"])
        return
    say({"sent": request["send"], **ANSWERS[queue]})
    while unanswered:
        say({"sent": unanswered.pop(), **ANSWERS["refused"]})


def main() -> None:
    script = json.loads(os.environ["SAY"])
    verdicts_due = sum(len(line.get("messages", [])) + ("check" in line) for line in script)
    for line in [{"started": True}, {"attached": True}, *script]:
        say(line)
    stopping = False
    unanswered: list[str] = []
    with open(os.environ["HEARD"], "a", buffering=1) as heard:
        for text in filter(str.strip, sys.stdin):
            heard.write(text)
            line = json.loads(text)
            if "send" in line:
                answer(line, unanswered)
            if "mask" in line:
                say({"masked": line["mask"], "text": line["text"].replace("hunter2", "xxxxx"), "shown": "TERMINAL" in os.environ})
            verdicts_due -= "verdict" in line or "checked" in line
            stopping = stopping or "stop" in line
            if stopping and verdicts_due <= 0:
                return


main()
