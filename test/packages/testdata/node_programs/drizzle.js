const assert = require("node:assert/strict");
const { drizzle } = require("drizzle-orm/node-postgres");
const { addToOutbox, once } = require("holdfast-mq");

async function bill(tx) {
  if (await once(tx, "billing", "1")) await addToOutbox(tx, "shop", "paid", Buffer.of(255), { notBefore: new Date("2100-01-01Z") });
}

async function main() {
  const db = drizzle(process.env.DATABASE_URL);
  await assert.rejects(addToOutbox(db, "shop", "outside", {}), /commits each statement/);
  await assert.rejects(db.transaction((tx) => addToOutbox(tx, "shop", "undone", {}).then(() => tx.rollback())), /Rollback/);
  await db.transaction(bill);
  await db.transaction(bill);
  await db.$client.end();
}

main();
