"""Stores a payment and adds its events to the outbox, once for each order."""

from datetime import UTC, datetime, timedelta

from holdfast_mq import Inbox, Park, add_to_outbox_async
from sqlalchemy.ext.asyncio import AsyncSession

from .database import Payment, Session
from .messaging import EXCHANGE, QUEUE, Order, app


@app.handler(QUEUE, type="order.placed", inbox=Inbox("billing", Session), declare=True, bind=[f"{EXCHANGE}=#"], concurrency=8)
async def bill(session: AsyncSession, order: Order) -> None:
    if order.amount <= 0:
        raise Park("there is nothing to pay")
    session.add(Payment(order_id=order.id, amount=order.amount))
    # These come back to this queue on purpose. Their types lead them to mail.py, and never to this handler.
    await add_to_outbox_async(session, EXCHANGE, order.key, order, type="order.paid")
    next_week = datetime.now(UTC) + timedelta(days=7)
    await add_to_outbox_async(session, EXCHANGE, order.key, order, type="review.due", not_before=next_week)
