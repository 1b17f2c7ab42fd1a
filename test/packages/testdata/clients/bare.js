// Does what bare.py does.
const { App, once } = require("holdfast-mq");

const url = process.env.DATABASE_URL;
const onMySQL = url.startsWith("mysql:");
const pool = onMySQL ? require("mysql2/promise").createPool(url.split("?")[0]) : new (require("pg").Pool)({ connectionString: url });
const close = (db) => (onMySQL ? db.destroy() : db.release(true));
const forgotten = new Map();
const app = new App({ grace: "1s" });

app.handler(process.argv[2], { body: "text", backoff: Array(4).fill("100ms"), declare: true }, async (body, message) => {
  const [way, number] = body.split("/");
  const mistake = message.attempt === 1 && process.argv[3] === "before" ? way : "";
  if (forgotten.has(number)) close(forgotten.get(number));
  const db = await (onMySQL ? pool.getConnection() : pool.connect());
  await db.query("BEGIN");
  if (await once(db, "billing", message, { doneAtCommit: way === "done_at_commit" })) {
    if (way === "goes_on_after_a_rollback") await db.query("ROLLBACK");
    await db.query(`INSERT INTO payments (order_id) VALUES (${number})`);
  }
  if (mistake === "leaves_it_open") return void forgotten.set(number, db);
  if (mistake === "closes") return void close(db);
  await db.query(["rolls_back", "done_at_commit"].includes(mistake) ? "ROLLBACK" : "COMMIT");
  db.release();
  if (mistake === "hangs") {
    console.log("committed");
    await new Promise(() => {});
  }
  if (!mistake || ["commits", "goes_on_after_a_rollback"].includes(way)) console.log(`returned ${body}`);
});

app.onParked(({ message, reason }) => console.log(`${message.id} is parked as ${reason}`));
app.run().then(() => process.exit()); // which closes the pool
