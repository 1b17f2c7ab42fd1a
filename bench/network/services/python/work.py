"""The handler of both programs. It counts its calls in the file $COUNTER."""

import asyncio
import mmap
import os

from pydantic import BaseModel

AT_ONCE = 64
counter = memoryview(mmap.mmap(os.open(os.environ["COUNTER"], os.O_RDWR), 8)).cast("Q")


class Body(BaseModel):
    pad: str


async def handle(body: Body) -> None:
    await asyncio.sleep(0.01)
    counter[0] += 1
