// Does what places.py does.
const assert = require("node:assert/strict");
const { App, once } = require("holdfast-mq");
const { clients, connect } = require("./clients");

const declared = process.argv[2] === "declared";

async function deliver(app, queue, id, fields, kept) {
  const { verdict, error } = await app.test(queue, { id }, { id: `order-${id}`, ...fields });
  assert.equal(verdict, kept ? "hold" : "done", `${queue}: ${error?.stack}`);
  if (!kept) return;
  assert.ok(error.message.includes(kept) && error.message.endsWith("need a replay"), error.message);
  console.log(error.message);
}

async function use(client, id) {
  const pay = (tx, order) => client.execute(tx, `INSERT INTO payments (order_id) VALUES (${order.id})`);
  const app = new App();
  for (const queue of ["orders", "mail", "renamed"]) app.handler(queue, (order, message) => client.bill(order, message, pay));
  const fields = { type: "é(1);'" };
  for (const [turn, [first, second]] of [["orders", "mail"], ["mail", "orders"]].entries()) {
    for (let i = 0; i < 2; i++) {
      await deliver(app, first, 2 * id + turn, fields);
      await deliver(app, second, 2 * id + turn, fields, !declared && `from queue '${first}', type 'é(1);'"'"'', and now from queue '${second}'`);
    }
  }
  await deliver(app, "renamed", 2 * id, fields, !declared && "--queue 'orders' --queue 'renamed'`");
  await client.close();
}

async function useIdsFromTheBody() {
  const db = await connect();
  const query = db.query.bind(db);
  let statements = 0;
  db.query = (...args) => {
    statements++;
    return query(...args);
  };
  async function record(id) {
    await db.query("BEGIN");
    await once(db, "billing", String(id)).catch((error) => db.query("ROLLBACK").then(() => Promise.reject(error)));
    await db.query("COMMIT");
  }
  const app = new App();
  app.handler("events", (order) => record(order.id));
  app.handler("batches", { batch: 10 }, (orders) => record(orders[0].id));
  await deliver(app, "events", 900, { key: "paid" });
  await deliver(app, "events", 900, { key: "events" });
  await deliver(app, "events", 900, { key: "refunded" }, "--queue 'events' --type 'paid' --type 'refunded'`");
  await deliver(app, "batches", 900, {}, "queue 'batches'");
  await record(901); // outside a handler
  await deliver(app, "events", 901, { type: "shipped" });
  statements = 0;
  await deliver(app, "events", 902, { type: "a\0b" });
  await deliver(app, "events", 903, { type: "é".repeat(513) });
  await deliver(app, "events", 903);
  assert.equal(statements, 9);
  await db.end();
}

// A handler that locks a row and then reads others counts on seeing what was committed until then.
async function readAfterOnce() {
  const [db, rival] = [await connect(), await connect()];
  await db.query("BEGIN");
  for (const [queue, isNew] of [["orders", true], ["orders", false], ["mail", true], ["renamed", false]]) {
    assert.equal(await once(db, "billing", { id: "snapshot", queue }), isNew);
  }
  await rival.query("INSERT INTO payments (order_id) VALUES (-1)");
  const answer = await db.query("SELECT 1 FROM payments WHERE order_id = -1");
  assert.equal((answer.rows ?? answer[0]).length, 1);
  await rival.query("DELETE FROM payments WHERE order_id = -1");
  await Promise.all([db.end(), rival.end()]);
}

async function main() {
  for (const [i, name] of process.argv.slice(3).entries()) {
    console.log(name);
    await use(await clients[name](), i + 1);
  }
  await (declared ? readAfterOnce() : useIdsFromTheBody());
}

main();
