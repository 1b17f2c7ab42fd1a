"""Writes to the customer. A plain function runs in a thread, so it may block."""

from .messaging import QUEUE, Order, app, log


@app.handler(QUEUE, type="order.paid")
def send_receipt(order: Order) -> None:
    log.info("receipt for order %d", order.id)


@app.handler(QUEUE, type="review.due")
def ask_for_review(order: Order) -> None:
    log.info("how was order %d?", order.id)
