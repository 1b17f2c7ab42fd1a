// The orders whose id begins with "hangs" never end their transaction, and fill Knex's default pool. The health check uses that pool.
const { App } = require("holdfast-mq");

const db = require("knex")({ client: "pg", connection: process.env.DATABASE_URL });
const app = new App({ grace: "5s" });
app.healthCheck(() => db.raw("SELECT 1"));
app.handler("shop/orders", { body: "text", concurrency: 16, timeout: "3s", backoff: ["1s"] }, (order) =>
  db.transaction(async (tx) => {
    await tx(process.env.TABLE).insert({ id: order });
    if (order.startsWith("hangs")) await new Promise(() => {});
  }),
);
app.run();
