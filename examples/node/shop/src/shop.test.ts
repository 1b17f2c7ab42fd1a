import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "holdfast-mq";
import { createShop } from "./shop";

test("the route publishes an order", async (t) => {
  const nest = await createShop();
  t.after(() => nest.close());
  await nest.listen(0, "127.0.0.1");
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: '{"id":1,"amount":5}' };
  const published = await nest.get(App).recording(async () => fetch(`${await nest.getUrl()}/orders`, request));
  assert.deepEqual(published.map(({ type, body }) => [type, String(body)]), [["order.placed", request.body]]);
});

test("an order without an amount is malformed", async (t) => {
  const nest = await createShop();
  t.after(() => nest.close());
  const { verdict } = await nest.get(App).test("shop/events", { id: 1 }, { type: "order.placed" });
  assert.equal(verdict, "malformed");
});
