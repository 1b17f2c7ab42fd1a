"""Stores a payment and adds its events to the outbox, once for each order."""

from datetime import UTC, datetime, timedelta

from holdfast_mq import Message, Park, add_to_outbox_async, atomic_session, once_async

from .database import Payment, Session
from .messaging import EXCHANGE, QUEUE, Order, app


@app.handler(QUEUE, type="order.placed", declare=True, bind=[f"{EXCHANGE}=#"], concurrency=8)
async def bill(order: Order, message: Message) -> None:
    if order.amount <= 0:
        raise Park("there is nothing to pay")
    async with atomic_session(Session) as session:
        if await once_async(session, "billing", message):
            session.add(Payment(order_id=order.id, amount=order.amount))
            # These come back to this queue on purpose. Their types lead them to mail.py, and never to this handler.
            await add_to_outbox_async(session, EXCHANGE, order.key, order, type="order.paid")
            next_week = datetime.now(UTC) + timedelta(days=7)
            await add_to_outbox_async(session, EXCHANGE, order.key, order, type="review.due", not_before=next_week)
