const { App } = require("holdfast-mq");
const { z } = require("zod");

const app = new App();
const Order = z.object({ id: z.int() });

app.handler("shop/orders", { body: Order, declare: true }, async (order) => {
  console.log("shipping order", order.id);
});

app.run();
