// Gives one id to two queues through each client, and then to two types.
const assert = require("node:assert/strict");
const { App, once } = require("holdfast-mq");
const { clients, connect } = require("./clients");

let warnings = [];
const newApp = () => new App({ logger: { error: console.error, warn: (text) => warnings.push(text) } });

async function deliver(app, queue, id, fields, warning) {
  warnings = [];
  const { error } = await app.test(queue, { id }, { id: `order-${id}`, ...fields });
  if (error) throw error;
  assert.deepEqual(warnings.map((text) => text.includes(warning)), warning ? [true] : [], `${queue}: ${warnings}`);
}

async function use(name, client, id) {
  const pay = (tx, order) => client.execute(tx, `INSERT INTO payments (order_id) VALUES (${order.id})`);
  const app = newApp();
  for (const queue of ["orders", name]) app.handler(queue, (order, message) => client.bill(order, message, pay));
  const fields = { type: "é(1);" };
  await deliver(app, "orders", id, fields);
  await deliver(app, "orders", id, fields);
  const places = ["orders", name].sort().map((queue) => `queue "${queue}", type "é(1);"`);
  await deliver(app, name, id, fields, places.join("; "));
  await deliver(app, name, id, fields);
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
    await once(db, "billing", String(id));
    await db.query("COMMIT");
  }
  const app = newApp();
  app.handler("events", (order) => record(order.id));
  app.handler("batches", { batch: 10 }, (orders) => record(orders[0].id));
  await deliver(app, "events", 900, { key: "paid" });
  await deliver(app, "events", 900, { key: "events" });
  await deliver(app, "events", 900, { key: "refunded" }, 'type "paid"; queue "events", type "refunded"');
  await deliver(app, "batches", 900, {}, 'queue "batches"');
  await record(901); // outside a handler
  await deliver(app, "events", 901, { type: "shipped" });
  statements = 0;
  await deliver(app, "events", 902, { type: "a\0b" });
  await deliver(app, "events", 903, { type: "é".repeat(513) });
  assert.equal(statements, 6);
  await db.end();
}

// A handler that locks a row and then reads others counts on seeing what was committed until then.
async function readAfterOnce() {
  const [db, rival] = [await connect(), await connect()];
  await db.query("BEGIN");
  for (const isNew of [true, false]) assert.equal(await once(db, "snapshot", { id: "1", queue: "orders" }), isNew);
  await rival.query("INSERT INTO payments (order_id) VALUES (-1)");
  const answer = await db.query("SELECT 1 FROM payments WHERE order_id = -1");
  assert.equal((answer.rows ?? answer[0]).length, 1);
  await rival.query("DELETE FROM payments WHERE order_id = -1");
  await Promise.all([db.end(), rival.end()]);
}

async function main() {
  for (const [i, name] of process.argv.slice(2).entries()) {
    console.log(name);
    await use(name, await clients[name](), i + 1);
  }
  await useIdsFromTheBody();
  await readAfterOnce();
}

main();
