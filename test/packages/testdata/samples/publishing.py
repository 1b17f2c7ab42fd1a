"""Publishes to the page's first handler, and from a handler."""
# ruff: noqa: F401

import asyncio

from holdfast_mq import App, Message
from pydantic import BaseModel


class Order(BaseModel):
    id: int


app = App()


@app.handler("shop/orders", type="shop.order.placed", declare=True)
async def ship(order: Order):
    print("shipping order", order.id, flush=True)


# sample: message.publish({"order"


async def main():
    handled = asyncio.Queue()

    @app.after_message
    async def note():
        handled.put_nowait(None)

    async with app:
        order = Order(id=2)
        # sample: # in a route
        await app.publish(order, exchange="shop", key="shop.order.refunded")
        for _ in range(3):
            await handled.get()

    reader = App()
    mails = asyncio.Queue()

    @reader.handler("mail/returns", declare=True)
    async def read(mail):
        mails.put_nowait(mail)

    async with reader:
        assert await mails.get() == {"order": 2}


asyncio.run(main())
