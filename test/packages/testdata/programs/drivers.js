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
  await db.query("BEGIN");
  for (const id of ["a", "A", "é", "è", "x".repeat(200), "x".repeat(201), Buffer.of(254), Buffer.of(255), { id: "m1" }, { id: "m2" }]) {
    assert.deepEqual([await once(db, "pg", id), await once(db, "another consumer", id), await once(db, "pg", id)], [true, true, false]);
  }
  await assert.rejects(addToOutbox(db, "shop", "refused", {}, { id: "no UUID" }), /uuid/);
  await assert.rejects(once(db, "pg", "2"), /aborted/);
  await db.query("ROLLBACK");
  db.release();
  await pool.end();
}

main();
