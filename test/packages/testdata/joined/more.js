// What a reader adds to the page's service: a second type of event, a second queue, and ids from the body.
/* eslint-disable no-undef, no-unused-vars -- the samples define them, and the edits use them */

// The same queue, so the same inbox.
app.handler("shop/billing", { ...fromShop, type: "shop.order.refunded", inbox: billing }, async (db, order) => {
  await payBack(db, order);
  await addToOutbox(db, "payments", "payments.refunded", order, { orderingKey: order.id });
});

const loyalty = new Inbox("loyalty", pool); // another queue, so another name

app.handler("shop/loyalty", { ...fromShop, type: "shop.order.placed", inbox: loyalty }, addPoints);

app.handler("shop/loyalty", { ...fromShop, type: "shop.order.refunded" }, () => {}); // or refunds would be parked here

const eventId = (order, kind) => `${order.id}/${kind}`;
