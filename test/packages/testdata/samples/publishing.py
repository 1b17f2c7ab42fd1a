"""Publishes to the page's first handler, and from a handler."""
# ruff: noqa: F401

import asyncio

from holdfast_mq import App, Message
from pydantic import BaseModel


class Order(BaseModel):
    id: int


app = App()
# sample: message.publish({"order"


async def main():
    handled = asyncio.Queue()

    @app.after_message
    async def note():
        handled.put_nowait(None)

    async with app:
        order = Order(id=2)  # noqa: F841
        # sample: # in a route
        await handled.get()

    reader = App()
    invoices = asyncio.Queue()

    @reader.handler("mail/invoices", declare=True)
    async def read(invoice):
        invoices.put_nowait(invoice)

    async with reader:
        assert await invoices.get() in ({"order": 1}, {"order": 2})


asyncio.run(main())
