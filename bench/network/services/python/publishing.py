"""Keeps $AT_ONCE publications in flight, and counts the confirmed ones."""

import asyncio
import os
from collections.abc import Awaitable, Callable

from work import counter

BODY = {"pad": "x" * 240}
QUEUE = os.environ["QUEUE"]


async def keep_publishing(publish: Callable[[], Awaitable[object]]) -> None:
    async def one_at_a_time() -> None:
        while True:
            await publish()
            counter[0] += 1

    await asyncio.gather(*(one_at_a_time() for _ in range(int(os.environ["AT_ONCE"]))))
