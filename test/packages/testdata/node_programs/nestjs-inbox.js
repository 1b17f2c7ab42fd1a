// Both handlers of a pattern pay in the event's one transaction.
const assert = require("node:assert/strict");
const { test } = require("node:test");
const { newService } = require("./nestjs-support");
const { EventPattern } = require("@nestjs/microservices");
const { App, Inbox } = require("holdfast-mq");
const { HoldfastServer } = require("holdfast-mq/nestjs");
const { Pool } = require("pg");

test("a failure of one handler undoes the other, and a duplicate runs neither", async (t) => {
  const pool = new Pool({ connectionString: process.env.DATABASE_URL, max: 1 });
  t.after(() => pool.end());
  const app = new App();
  const pay = (amount) => async (order, { transaction, message }) => {
    await transaction.query("INSERT INTO payments (order_id, amount) VALUES ($1, $2)", [order.id, amount]);
    if (amount === 2 && message.attempt === 1) throw new Error("declined");
  };
  const strategy = new HoldfastServer(app, { queue: "orders", inbox: new Inbox("billing", pool), inboxId: (order) => `${order.id}/placed` });
  await newService(t, strategy, [[pay(1), EventPattern("placed")], [pay(2), EventPattern("placed")]]);
  const verdicts = [];
  for (const attempt of [1, 2, 1]) verdicts.push((await app.test("orders", { id: 7 }, { type: "placed", attempt })).verdict);
  assert.deepEqual(verdicts, ["retry", "done", "done"]);
});
