// Consumes the queues of its arguments: orders, whose bodies are CLIENT/WAY/NUMBER, or batches of CLIENT.WAY, whose
// bodies are ROLE/NUMBER. It prints when the last call for a message returns.
const { App, once } = require("holdfast-mq");
const { clients } = require("./clients");

const app = new App();
const opened = {};
const open = (name) => (opened[name] ??= clients[name]());
const payment = (number) => `INSERT INTO payments (order_id) VALUES (${number})`;

async function handle(body, message) {
  const [name, way, number] = body.split("/");
  const client = await open(name);
  const isFirst = message.attempt === 1;
  let paid = false;
  await client.transaction(async (tx) => {
    paid = await once(tx, "billing", message, { doneAtCommit: way === "done_at_commit" });
    if (!paid) return;
    if (isFirst && way === "fails_before_commit") throw new Error("declined");
    if (isFirst && way === "publishes_inside") {
      try {
        message.publish("receipt", { queue: "missing" });
      } catch (error) {
        if (error.message.includes("addToOutbox")) console.log(`the outbox is named for ${name}`);
        throw error;
      }
    }
    await client.execute(tx, payment(number));
  });
  if (paid && ["fails_after_commit", "done_at_commit", "sends_afterwards"].includes(way)) throw new Error("the second half has failed");
  if (way === "publishes_afterwards") message.publish("receipt", { queue: isFirst ? "missing" : "receipts" });
  if (way === "sends_afterwards") await app.publish("receipt", { queue: "receipts" });
  if (!isFirst) console.log(`returned ${body}`);
}

const declined = new Set();

async function handleBatch(bodies, messages) {
  const [name, way] = messages[0].queue.split(".");
  const { transaction, execute } = await open(name);
  let paid = false;
  async function bill(tx, message) {
    const [role, number] = message.id.split("/");
    if (!(await once(tx, "billing", way === "ids_from_the_body" ? `order ${number}` : message))) return;
    if (role === "bad" && way !== "fails_after_commit" && !declined.has(message.id)) {
      declined.add(message.id);
      throw new Error("declined");
    }
    await execute(tx, payment(number));
    paid = true;
  }

  const errors = messages.map(() => undefined);
  if (way === "a_transaction_each") {
    for (const message of messages) await transaction((tx) => bill(tx, message));
  } else {
    await transaction(async (tx) => {
      for (const [i, message] of messages.entries()) {
        if (way === "a_savepoint_each") await execute(tx, "SAVEPOINT one");
        errors[i] = await bill(tx, message).catch((error) => error);
        if (errors[i] && way === "rolls_back") throw errors[i];
        if (errors[i] && way === "a_savepoint_each") await execute(tx, "ROLLBACK TO SAVEPOINT one");
      }
    });
  }
  if (paid && way === "fails_after_commit") throw new Error("the second half has failed");
  bodies.filter((_, i) => !errors[i]).forEach((body) => console.log(`returned ${body}`));
  return errors;
}

const settings = { body: "text", backoff: Array(4).fill("100ms") };
for (const queue of process.argv.slice(2)) {
  if (queue === "orders") app.handler(queue, settings, handle);
  else app.handler(queue, { ...settings, batch: 3, batchWait: "500ms", prefetch: 10 }, handleBatch);
}
app.run().then(() => process.exit()); // which closes the pools
