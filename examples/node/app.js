const { App, Park } = require("holdfast-mq");
const { z } = require("zod");

const app = new App();
const Order = z.object({ id: z.int() });

app.handler("shop/orders", { type: "shop.order.placed", body: Order, declare: true }, async (order) => {
  if (order.id < 0) {
    throw new Park("no such order"); // never; Busy means later, and other errors are retried
  }
  console.log("shipping order", order.id);
});

app.run();
