"""Runs holdfast consume as a child, and answers its lines."""

import asyncio
import json
import os
from typing import Any

from ._binary import find_binary
from ._handler import Handler
from ._protocol import read_message, setting_text, settings_line, verdict_line

_MAX_LINE = 1 << 30
_CANCEL_SECONDS = 2


def _arguments(flags: dict[str, Any]) -> list[str]:
    return [
        f"--{name.replace('_', '-')}={setting_text(value)}"
        for name, values in flags.items()
        for value in (values if isinstance(values, (list, tuple)) else [values])
        if value is not None
    ]


class Sidecar:
    """Starts at once. The result of exited is its exit code."""

    def __init__(self, broker: str | None, flags: dict[str, Any], handlers: dict[str, Handler]) -> None:
        self._loop = asyncio.get_running_loop()
        self._handlers = handlers
        self._calls: dict[str, tuple[Handler, asyncio.Task[None]]] = {}
        self._stdin: asyncio.StreamWriter | None = None
        self._unsent = [settings_line({queue: handler.settings for queue, handler in handlers.items()})]
        self.attached: asyncio.Future[None] = self._loop.create_future()
        self.exited = asyncio.create_task(self._run(broker, flags))

    def stop(self) -> None:
        self._send(b'{"stop":true}')

    async def _run(self, broker: str | None, flags: dict[str, Any]) -> int:
        process = await asyncio.create_subprocess_exec(
            find_binary(),
            "consume",
            "--stdio",
            *_arguments(flags),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            env=os.environ | {"HOLDFAST_BROKER": broker} if broker else None,  # other users can see arguments
            limit=_MAX_LINE,
        )
        assert process.stdin and process.stdout
        self._stdin = process.stdin
        self._flush()
        try:
            while (line := await process.stdout.readline()).endswith(b"\n"):
                self._receive(json.loads(line))
        finally:
            process.stdin.close()
            await self._cancel_calls()
        code = await process.wait()
        return code if code >= 0 else 128 - code

    def _receive(self, line: dict[str, Any]) -> None:
        if "messages" in line:
            handler = self._handlers[line["queue"]]
            self._calls[line["messages"][0]["id"]] = handler, asyncio.create_task(self._answer(handler, line["messages"]))
        elif "cancel" in line:
            self._loop.call_soon(self._cancel, line["cancel"])  # after its task has begun
        elif "attached" in line:
            self.attached.set_result(None)

    async def _answer(self, handler: Handler, requests: list[dict[str, Any]]) -> None:
        try:
            results = await handler.run([read_message(request) for request in requests])
            for request, result in zip(requests, results, strict=True):
                self._send(verdict_line(request["id"], result))
        finally:
            del self._calls[requests[0]["id"]]

    def _cancel(self, call_id: str) -> None:
        self._send(json.dumps({"cancelled": call_id}).encode())
        if call_id in self._calls:
            handler, task = self._calls[call_id]
            if handler.is_async:  # a thread goes on, and may still succeed
                task.cancel()

    async def _cancel_calls(self) -> None:
        tasks = [task for _, task in self._calls.values()]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks, timeout=_CANCEL_SECONDS)

    def _send(self, line: bytes) -> None:
        """Writes at once: if the next handler crashes, this verdict must have left."""
        self._unsent.append(line)
        self._flush()

    def _flush(self) -> None:
        if self._stdin and not self._stdin.is_closing():
            self._stdin.write(b"\n".join(self._unsent) + b"\n")
            self._unsent.clear()
