# What a reader adds to the page's service: a second type of event, a second queue, and ids from the body.
# ruff: noqa: F821 (the samples define them)


@app.handler("shop/billing", type="shop.order.refunded", inbox=billing)    # the same queue, so the same inbox
def refund(session, order: Order) -> None:
    pay_back(session, order)
    add_to_outbox(session, "payments", "payments.refunded", order, ordering_key=order.id)


loyalty = Inbox("loyalty", Session)    # another queue, so another name


@app.handler("shop/loyalty", type="shop.order.placed", inbox=loyalty, declare=True, bind=["shop=#"], concurrency=4)
def reward(session, order: Order) -> None:
    add_points(session, order)


@app.handler("shop/loyalty", type="shop.order.refunded")
def keep_points(order: Order) -> None:
    pass    # without a handler, refunds would be parked here


def event_id(order: Order, kind: str) -> str:
    return f"{order.id}/{kind}"
