// Consumes orders, whose bodies are WAY/NUMBER, with more calls than its pool has connections.
const { once } = require("node:events");
const { App, Inbox } = require("holdfast-mq");
const { login, onMySQL } = require("./clients");

const knex = require("knex")({ client: onMySQL ? "mysql2" : "pg", connection: { ...login }, pool: { min: 0, max: 2 } });
const app = new App();

app.use(async (message, next) => {
  await next();
  if (message.id.startsWith("middleware_fails/") && message.attempt === 1) throw new Error("the answer to the commit is lost");
  console.log("handled", message.id);
});

const settings = { body: "text", declare: true, concurrency: 8, timeout: "2s", backoff: Array(20).fill("100ms") };
app.handler("orders", { ...settings, inbox: new Inbox("billing", () => knex) }, async (tx, body, message) => {
  const [way, number] = body.split("/");
  await tx.raw(`INSERT INTO payments (order_id) VALUES (${number})`);
  if (way === "late" && message.attempt === 1 && !message.signal.aborted) await once(message.signal, "abort");
  if (way === "sends_commit") await tx.raw("COMMIT");
});

app.run();
