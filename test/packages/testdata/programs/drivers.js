// Uses what the example leaves out of the inbox and the outbox.
const assert = require("node:assert/strict");
const { addToOutbox, once } = require("holdfast-mq");
const { Pool } = require("pg");

async function main() {
  const pool = new Pool({ connectionString: process.env.DATABASE_URL });
  const db = await pool.connect();
  await assert.rejects(addToOutbox(pool, "shop", "pool", {}), /a pool/);
  await assert.rejects(once(db, "pg", "1"), /needs a transaction/);
  await addToOutbox(db, "shop", "pg", Buffer.of(255), { orderingKey: 7, headers: { tenant: "acme" }, notBefore: new Date(), leave: false });
  db.release();
  await pool.end();
}

main();
