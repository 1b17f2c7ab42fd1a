// Each client commits one record and one message under its name. Nothing else that it tries may stay.
const assert = require("node:assert/strict");
const { inspect } = require("node:util");
const { drizzle } = require("drizzle-orm/mysql2");
const { addToOutbox, once } = require("holdfast-mq");
const mysql = require("mysql2/promise");
const { DataSource } = require("typeorm");
const { clients } = require("./clients");

const uri = process.env.DATABASE_URL;
const id = "é'\\😀";
const options = { orderingKey: id, headers: { tenant: id }, type: "paid", notBefore: new Date("2020-01-01T12:00:00+02:00"), leave: true };
const distinctIds = ["a", "A", "é", "è", "x".repeat(200), "x".repeat(201), Buffer.of(254), Buffer.of(255), { id: "m1" }, { id: "m2" }];
const lock = (row) => `SELECT id FROM locks WHERE id = ${row} FOR UPDATE`;
const noTransaction = /needs a transaction/;
const isEnded = (error) => inspect(error).includes("has ended this transaction");

// The caller loses, because its rival has written more.
async function catchDeadlock(execute) {
  await execute(lock(1));
  const rival = await mysql.createConnection(uri);
  await rival.beginTransaction();
  await rival.query("INSERT INTO locks VALUES ?", [Array.from({ length: 100 }, (_, i) => [100 + i])]);
  await rival.query(lock(2));
  await Promise.all([rival.query(lock(1)), assert.rejects(async () => execute(lock(2)), (error) => inspect(error).includes("Deadlock"))]);
  await rival.end();
}

async function wantRefusal(db, error) {
  await assert.rejects(addToOutbox(db, "", "events", "refused"), error);
  await assert.rejects(once(db, "refused", id), error);
}

async function use(name, transaction, execute = (db, sql) => db.query(sql)) {
  await transaction(async (db) => {
    await catchDeadlock((sql) => execute(db, sql));
    await wantRefusal(db, noTransaction);
    await execute(db, "DO 1"); // other transactions are left alone
  });
  const swallowed = transaction(async (db) => {
    assert.equal(await once(db, name, id), true);
    await catchDeadlock((sql) => execute(db, sql));
    await wantRefusal(db, isEnded);
    await assert.rejects(async () => execute(db, "INSERT INTO locks VALUES (3)"), isEnded); // a retry would repeat it
  });
  await assert.rejects(swallowed, isEnded); // a quiet commit would lose the message
  // A test cannot fill the lock table, and only MariaDB has the conflict. So the server just raises their codes.
  for (const code of [1206, 1020]) {
    const signalled = transaction(async (db) => {
      await addToOutbox(db, "", "events", {});
      await execute(db, "SAVEPOINT inner_work");
      await execute(db, "ROLLBACK TO SAVEPOINT inner_work"); // the transaction goes on
      await assert.rejects(async () => execute(db, `SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = ${code}`));
    });
    await assert.rejects(signalled, isEnded);
  }
  await write(name, transaction);
}

async function write(name, transaction) {
  const undone = transaction(async (db) => {
    assert.equal(await once(db, name, id), true);
    assert.equal(await once(db, "another consumer", id), true);
    for (const other of distinctIds) assert.equal(await once(db, name, other), true);
    assert.deepEqual((await Promise.all([once(db, name, "twice"), once(db, name, "twice")])).sort(), [false, true]);
    await addToOutbox(db, "", "events", {});
    throw new Error("undo");
  });
  await assert.rejects(undone, /undo/);
  await transaction(async (db) => {
    await assert.rejects(addToOutbox(db, "", "events", {}, { notBefore: new Date("soon") }), /not_before/);
    await assert.rejects(addToOutbox(db, "", "events", {}, { notBefor: new Date() }), /option/);
    assert.equal(await once(db, name, id), true);
    assert.equal(await once(db, name, id), false);
    console.log(name, await addToOutbox(db, "", "events", Buffer.from("ff00275c", "hex"), { ...options, correlationId: name }));
  });
}

const inMySQL2 = (settings) => async (work) => {
  const db = await mysql.createConnection({ uri, ...settings });
  try {
    await wantRefusal(db, noTransaction);
    await db.beginTransaction();
    await work(db);
    await db.commit();
  } finally {
    await db.end();
  }
};

// MySQL, unlike MariaDB, cannot prepare these statements.
const preparedWherePossible = (db, sql) => (/SAVEPOINT|SIGNAL/.test(sql) ? db.query(sql) : db.execute(sql));

async function main() {
  await use("mysql2", inMySQL2({}));
  await use("arrays", inMySQL2({ rowsAsArray: true, charset: "latin1", namedPlaceholders: true, supportBigNumbers: true, bigNumberStrings: true }), preparedWherePossible);
  await use("callbacks", (work) => inMySQL2({ nestTables: true })((db) => work(db.connection)), (db, sql) => db.promise().query(sql));

  const pool = mysql.createPool(uri);
  await wantRefusal(pool, /a pool/);
  await wantRefusal(drizzle(pool), /a pool/);
  await use("drizzle", (work) => drizzle(pool).transaction(work), (db, sql) => db.execute(sql));
  await pool.end();

  const source = await new DataSource({ type: process.argv[2], url: uri }).initialize();
  await wantRefusal(source, /by itself/);
  await wantRefusal(source.manager, /by itself/);
  await use("typeorm", (work) => source.transaction(work));
  await use("query-runner", (work) => source.transaction((manager) => work(manager.queryRunner)));
  await source.destroy();

  for (const name of ["knex", "prisma", "sequelize"]) {
    const client = await clients[name]();
    await wantRefusal(client.outside, /by itself/);
    await write(name, client.transaction);
    await wantRefusal(await client.transaction(async (tx) => ({ tx })).then(({ tx }) => tx), /has ended|already closed/);
    await client.close();
  }
  await inMySQL2({})((db) => wantRefusal({ query: (sql, values) => db.query(sql, values) }, /this object leads to MySQL/));
}

main();
