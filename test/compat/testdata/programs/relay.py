"""Gives its sidecar a database, and ends when the relay has published the row that waits there."""

import asyncio
import os

from holdfast_mq import App

app = App(
    store={
        "url": os.environ["SHOP_DATABASE"],
        "relay": True,
        "strict": ["ORDERS"],
        "optional": ["AUDIT"],
        "declare": False,
        "prune": "billing",
        "prune_queues": ["ORDERS/billing"],
        "prune_keep": "720h",
    }
)
finished = asyncio.Event()


@app.handler("ORDERS/billing")
async def bill(body: bytes) -> None:
    print("the handler got:", body.decode())
    finished.set()


async def main() -> None:
    async with app:
        await finished.wait()


asyncio.run(main())
