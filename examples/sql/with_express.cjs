// An Express route behind the sidecar. It stores a payment and adds an event to the outbox, once for each message.
const express = require("express");
const { Pool } = require("pg");

const pool = new Pool();
// Without these listeners, a lost connection ends the process.
pool.on("error", console.error).on("connect", (client) => client.on("error", console.error));

const app = express();
app.post("/", express.json({ type: () => true }), async (req, res) => {
  const messageId = Buffer.from(req.get("Holdfast-Message-Id"), "latin1"); // the server has read UTF-8 as Latin-1
  const place = [req.get("Holdfast-Queue"), req.get("Holdfast-Inbox-Type")];
  const db = await pool.connect(); // pool.query would commit each statement by itself
  try {
    await db.query("BEGIN");
    const { rows } = await db.query("SELECT holdfast.once('billing', $1, $2, $3)", [messageId, ...place]);
    if (rows[0].once) {
      await db.query("INSERT INTO payments (order_id, amount) VALUES ($1, $2)", [req.body.id, req.body.amount]);
      await db.query("SELECT holdfast.add('shop', 'order.paid', $1, ordering_key => $2)", [req.body, req.body.id]);
    }
    const { command } = await db.query("COMMIT");
    if (command !== "COMMIT") throw new Error("a caught error has rolled the transaction back");
  } catch (error) {
    db.release(true); // closes the connection, which rolls back
    throw error;
  }
  db.release();
  res.end();
});
app.listen(process.argv[2], "127.0.0.1");
