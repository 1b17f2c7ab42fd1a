// Publishes to the page's first handler, and from a handler.
/* eslint-disable no-undef, no-unused-vars */
const assert = require("node:assert/strict");
const { App } = require("holdfast-mq");
const { z } = require("zod");

const app = new App();
const Order = z.object({ id: z.int() });
app.handler("shop/orders", { type: "shop.order.placed", declare: true }, (order) => console.log("shipping order", order.id));
// sample: message.publish({ order

async function main() {
  let calls = 0;
  const handled = new Promise((resolve) => app.afterMessage(() => ++calls === 2 && resolve()));
  await app.start();
  const order = { id: 2 };
  // sample: const id = await app.publish(
  assert.ok(id);
  await app.publish(order, { exchange: "shop", key: "shop.order.refunded" });
  await handled;
  await app.stop();

  const reader = new App();
  const mail = new Promise((resolve) => reader.handler("mail/returns", { declare: true }, resolve));
  await reader.start();
  assert.deepEqual(await mail, { order: 2 });
  await reader.stop();
}

main();
