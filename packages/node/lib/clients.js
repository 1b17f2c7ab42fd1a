"use strict";
// Runs a statement through any client of a database, and finds out which database that is.
//
// A "transaction" is whatever the program has passed to once or addToOutbox, which write to the inbox and outbox
// tables. Their rows must commit together with the program's own work, so a pool or an ended transaction is refused
// where that can be seen. The libraries are recognised by their properties: escapeId, for example, marks a driver of
// MySQL.

const { types } = require("./builtins");
const { bytesOf } = require("./text");

/**
 * @typedef {object} Client
 * @property {(sql: string, values: unknown[]) => Promise<any>} query
 * @property {boolean} [isMySQL]
 * @property {object} [identity] an object that outlives the transaction, under which facts about its database are cached
 * @property {any} [driver] the connection that will get the COMMIT, if it is reachable: commits.js watches it for a silent rollback
 * @property {boolean} [cannotReadProcedures] the library (Prisma) garbles the rows that a procedure returns
 */

const supported = "a transaction of node-postgres, mysql2, Drizzle, Knex, Prisma, Sequelize or TypeORM";

/** @type {WeakMap<object, boolean>} the results of askIfMySQL, by a Client's identity */
const isMySQLByAnswer = new WeakMap();

/**
 * Returns a Client for the transaction, with isMySQL set. It throws a TypeError for what cannot be used.
 * @type {(transaction: any) => Promise<Client>}
 */
async function clientOf(transaction) {
  const client = await unwrap(transaction);
  client.isMySQL ??= await askIfMySQL(client, transaction);
  // After a deadlock, MySQL lets COMMIT succeed, so the driver's connection must be watched. Only Prisma, the one
  // library with cannotReadProcedures, is accepted without it.
  if (client.isMySQL && !client.driver && !client.cannotReadProcedures) {
    throw new TypeError(`${nameOf(transaction)} leads to MySQL, but hides the connection whose deadlocks we must see: give ${supported}`);
  }
  return client;
}

/**
 * Recognises the library, and returns a Client for it. Anything unknown is taken for a driver's connection.
 * @type {(transaction: any) => Client | Promise<Client>}
 */
function unwrap(transaction) {
  if (transaction?.queryBuilder && transaction.client?.acquireConnection) return ofKnex(transaction);
  if (transaction?.getQueryInterface) return ofSequelize(transaction); // the Sequelize object itself, which is refused there
  if (transaction?.sequelize && transaction.afterCommit) return ofSequelize(transaction);
  // An object with a query method of its own is left to the later tests, whatever else it has.
  const lacksQuery = typeof transaction?.query !== "function";
  if (lacksQuery && typeof transaction?.$queryRawUnsafe === "function") return ofPrisma(transaction);
  // Drizzle on mysql2: use that connection.
  if (transaction?.session?.client?.escapeId) return ofDriver(transaction.session.client);
  // Drizzle on other drivers.
  if (lacksQuery && typeof transaction?._?.session?.prepareQuery === "function") return ofDrizzle(transaction);
  // TypeORM has an EntityManager, a QueryRunner and a DataSource. The first two point to the last, by one of two names.
  const dataSource = transaction?.dataSource ?? transaction?.connection ?? transaction;
  if (dataSource?.options?.type && transaction.query) return ofTypeORM(transaction);
  return ofDriver(transaction);
}

/**
 * Wraps a connection of a driver, or anything with a method query. name is for errors.
 * @type {(connection: any, name?: string) => Client}
 */
function ofDriver(connection, name = nameOf(connection)) {
  const isPostgresPool = connection?.idleCount !== undefined;
  const isMySQLPool = connection?.escapeId && connection.getConnection;
  if (isPostgresPool || isMySQLPool) {
    throw new TypeError("a pool commits each statement by itself: give the connection of your transaction");
  }
  if (typeof connection?.query !== "function") throw new TypeError(`the inbox and the outbox cannot use ${name}: give ${supported}, on PostgreSQL or MySQL`);
  if (typeof connection.escapeId !== "function") { // not a driver of MySQL
    const driver = ifNodePostgres(connection);
    return { query: (sql, values) => connection.query(sql, values), identity: connection, driver, ...(driver && { isMySQL: false }) };
  }
  // mysql2 has a connection with callbacks, and a wrapper with promises around it. The program may pass either. Queries
  // go through the wrapper, and the driver to watch is the inner one, which a wrapper has in its property connection.
  const promises = connection.promise?.() ?? connection;
  /** @type {Client["query"]} */
  const query = (sql, values) => {
    const answer = promises.query(sql, values);
    if (typeof answer?.then !== "function") throw new TypeError(`${name} has no promises: give ${supported}`);
    return answer;
  };
  return { query, isMySQL: true, driver: connection.connection ?? connection };
}

/**
 * Returns the connection if it is one of node-postgres.
 * @type {(connection: any) => object | undefined}
 */
function ifNodePostgres(connection) {
  return connection?.escapeIdentifier ? connection : undefined;
}

/** @type {(transaction: any) => Promise<Client>} */
async function ofKnex(transaction) {
  if (!transaction.isTransaction) throw new TypeError("Knex commits each statement by itself here: give the argument of transaction's function");
  if (transaction.isCompleted()) throw new TypeError("this transaction of Knex has ended");
  exposeFailedCommit(transaction);
  const driver = await transaction.client.acquireConnection(); // a transaction's client always returns the same one
  if (!driver.escapeId) return ofDriver(driver, `Knex on ${transaction.client.dialect}`);
  // On MySQL, send through Knex itself, and watch the connection beneath it.
  return { query: (sql, values) => transaction.raw(sql, values), isMySQL: true, driver };
}

/** @type {WeakSet<object>} the transactions of Knex whose commit has been replaced */
const exposedCommits = new WeakSet();

/**
 * Makes commit reject if COMMIT has failed, in this transaction and its parents. Knex's commit resolves all the same, and
 * only executionPromise has the error.
 * @param {any} transaction
 */
function exposeFailedCommit(transaction) {
  if (!transaction || exposedCommits.has(transaction)) return;
  exposedCommits.add(transaction);
  exposeFailedCommit(transaction.parentTransaction);
  const { commit } = transaction;
  transaction.commit = (/** @type {unknown} */ value) => {
    if (transaction.isCompleted()) return commit(value); // nothing is left to commit
    const committed = Promise.all([commit(value), transaction.executionPromise]).then(([answer]) => answer);
    committed.catch(() => {}); // no unhandled rejection if the program awaits only the transaction
    return committed;
  };
}

/** @type {(transaction: any) => Client} */
function ofSequelize(transaction) {
  if (!transaction.afterCommit) throw new TypeError("Sequelize commits each statement by itself here: give the argument of transaction's function");
  for (let outer = transaction; outer; outer = outer.parent) { // a savepoint's parents too
    if (outer.finished) throw new TypeError("this transaction of Sequelize has ended"); // another transaction may have its connection by now
  }
  return ofDriver(transaction.connection, `Sequelize on ${transaction.sequelize.getDialect()}`);
}

/** @type {(transaction: any) => Client} */
function ofPrisma(transaction) {
  // A transaction lacks $connect.
  if (transaction.$connect) throw new TypeError("Prisma's client commits each statement by itself: give the argument of $transaction's function");
  return { query: (sql, values) => transaction.$queryRawUnsafe(sql, ...values), identity: transaction._engine ?? transaction, cannotReadProcedures: true };
}

/** @type {(transaction: any) => Client} */
function ofDrizzle(transaction) {
  if (!transaction.rollback) throw new TypeError("Drizzle's database commits each statement by itself: give the argument of transaction's function");
  const { session } = transaction._;
  /** @type {Client["query"]} */
  const query = (sql, values) => {
    const params = values.map((value) => (types.isDate(value) ? value.toISOString() : value)); // Drizzle turns off the driver's conversion
    return session.prepareQuery({ sql, params }).execute();
  };
  return { query, identity: transaction.dialect ?? transaction, driver: ifNodePostgres(session.client) };
}

/** @type {(transaction: any) => Promise<Client>} */
async function ofTypeORM(transaction) {
  const dataSource = transaction.dataSource ?? transaction.connection ?? transaction;
  const runner = transaction.queryRunner ?? transaction; // an EntityManager has one; a QueryRunner is one
  if (!runner.isTransactionActive) throw new TypeError("TypeORM commits each statement by itself here: give the argument of transaction's function");
  const driver = await runner.connect();
  /** @type {Client["query"]} */
  const query = (sql, values) => transaction.query(sql, values);
  if (!["mysql", "mariadb"].includes(dataSource.options.type)) return { query, identity: dataSource, driver: ifNodePostgres(driver) };
  return { query, isMySQL: true, driver };
}

/**
 * Asks the database for its version, and remembers the answer. That of MySQL and MariaDB begins with its number. That
 * of PostgreSQL, and of compatible databases, begins with a name.
 * @type {(client: Client, transaction: unknown) => Promise<boolean>}
 */
async function askIfMySQL({ query, identity = {} }, transaction) {
  const known = isMySQLByAnswer.get(identity);
  if (known !== undefined) return known;
  let answer;
  try {
    answer = await query("SELECT version() AS result", []);
  } catch (cause) {
    if (!(await isAlive(query))) throw cause; // otherwise the database works, but has no version()
    throw new TypeError(`the inbox and the outbox need PostgreSQL, MySQL or MariaDB, and ${nameOf(transaction)} leads to another database`, { cause });
  }
  const isMySQL = /^\d+\.\d/.test(firstValue(answer?.rows ?? answer) ?? ""); // "8.4.0", but not "PostgreSQL 16.2"
  isMySQLByAnswer.set(identity, isMySQL);
  return isMySQL;
}

/** @param {Client["query"]} query is tried, to see whether the connection and its transaction still work */
async function isAlive(query) {
  try {
    await query("SELECT 1", []);
    return true;
  } catch {
    return false;
  }
}

/**
 * Returns the first column of the first row as text. How deeply that value is nested depends on the library, and on
 * settings such as mysql2's nestTables.
 * @type {(answer: any) => string | undefined}
 */
function firstValue(answer) {
  while (answer && typeof answer === "object" && !bytesOf(answer)) {
    // MySQL answers some statements with a status instead of rows. Its first value is a 0, which must not pass for the
    // answer "duplicate" of the inbox.
    if ("affectedRows" in answer) return undefined;
    answer = Object.values(answer)[0];
  }
  return answer === undefined ? undefined : String(bytesOf(answer) ?? answer);
}

/** @param {any} transaction is named for an error, as in "this Pool" */
function nameOf(transaction) {
  const name = transaction?.constructor?.name;
  return name && name !== "Object" ? `this ${name}` : `this ${typeof transaction}`;
}

module.exports = { clientOf, firstValue };
