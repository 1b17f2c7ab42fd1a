"use strict";
// Begins and ends the transaction of a handler with an Inbox, through each client of a database.
//
// A helper's commit would save the inbox's record with half of the work. So the handler gets a transaction that refuses
// to commit, and the call fails even if the helper catches that. The clients are recognised by their properties,
// because none of them is a dependency.

const { ReceivedMessage } = require("./message");

/** @import { Message } from "../index" */
/**
 * @typedef {object} Owned an open transaction
 * @property {any} transaction takes the package's own statements
 * @property {(work: (transaction: any) => Promise<unknown>) => Promise<void>} lend calls the handler
 * @property {() => boolean} hasEnded the ORM has rolled back, and another call may have its connection
 */
/** @typedef {(owned: Owned) => Promise<void>} Apply */

const supported = "a pool of node-postgres, mysql2 or mariadb, or Drizzle, Knex, Prisma, Sequelize or TypeORM";

// Matches a statement that begins or ends a transaction. "ROLLBACK TO" a savepoint does neither.
const endingStatement = /^\s*(BEGIN(?!\s+NOT\s+ATOMIC)|START\s+TRANSACTION|COMMIT|END|ABORT|ROLLBACK(?!\s+(WORK\s+|TRANSACTION\s+)?TO\b))\b/i;
const endingMethods = new Set(["beginTransaction", "commit", "rollback", "release", "end", "destroy", "reset", "changeUser"]);

/**
 * Commits if apply resolves, and rolls back if it rejects. In a test's own transaction it does neither, and the
 * savepoint of inbox.js stands in for it.
 * @type {(database: any, message: Message, apply: Apply) => Promise<void>}
 */
async function inTransaction(database, message, apply) {
  const borrowed = ReceivedMessage.testTransactionOf(message);
  if (borrowed) return apply(isDriver(borrowed) ? ofDriver(borrowed) : ofORM(borrowed));
  const isFactory = typeof database === "function" && !database.transaction; // Knex is a function too
  const source = isFactory ? await database() : database;
  if (source?.idleCount !== undefined) return inPool(await source.connect(), apply);
  if (source?.getConnection && source.escapeId) return inPool(await (source.promise?.() ?? source).getConnection(), apply);
  if (typeof source?.$connect === "function") return inORM((work) => source.$transaction(work), apply);
  // What a transaction calls transaction is a savepoint, after which the message would be done without a commit.
  const isTransaction = source?.isTransaction || source?.rollback || source?.queryRunner;
  if (typeof source?.transaction === "function" && !isTransaction) return inORM((work) => source.transaction(work), apply);
  throw new TypeError(`each call needs its own connection and transaction, so Inbox takes ${supported}`);
}

/** @param {any} transaction */
function isDriver(transaction) {
  return typeof transaction.query === "function" && Boolean(transaction.escapeIdentifier ?? transaction.escapeId);
}

/** @type {(connection: any, apply: Apply) => Promise<void>} */
async function inPool(connection, apply) {
  const ignore = () => {}; // without a listener, a lost connection would end the process. The next statement fails
  connection.on("error", ignore);
  try {
    await connection.query("BEGIN");
    await apply(ofDriver(connection));
    await connection.query("COMMIT");
  } catch (error) {
    const isClean = await connection.query("ROLLBACK").then(() => true, () => false);
    if (isClean) release(connection, ignore);
    else if (connection.escapeId) connection.destroy();
    else connection.release(true);
    throw error;
  }
  release(connection, ignore);
}

/** @type {(connection: any, listener: () => void) => void} */
function release(connection, listener) {
  connection.off("error", listener);
  connection.release();
}

/** @type {(transact: (work: (transaction: any) => Promise<void>) => Promise<unknown>, apply: Apply) => Promise<void>} */
async function inORM(transact, apply) {
  /** @type {Promise<void> | undefined} */
  let applied;
  // Knex resolves as soon as a helper rolls back, and an ORM may replace the handler's error with that of its rollback.
  await transact((transaction) => (applied = apply(ofORM(transaction)))).finally(() => applied);
}

/** @param {string} action */
function refusalOf(action) {
  return new Error(`the inbox ends this transaction, so the handler must not ${action}: return to commit, and throw to roll back`);
}

/**
 * Lends a stand-in for the connection. Once the handler has ended, it refuses everything: a branch of Promise.all may
 * still be running, and another call may have the connection.
 * @type {(connection: any) => Owned}
 */
function ofDriver(connection) {
  /** @type {Error | undefined} */
  let refusal;
  let isLent = true;
  let running = 0; // statements
  /** @type {(name: string, method: Function) => Function} */
  const checked = (name, method) => (/** @type {any[]} */ ...args) => {
    if (!isLent) throw new Error("the handler of this transaction has ended");
    const sql = name === "query" || name === "execute" ? (args[0]?.sql ?? args[0]?.text ?? args[0]) : undefined;
    const ending = typeof sql === "string" ? endingStatement.exec(sql)?.[1] : undefined;
    if (ending || endingMethods.has(name)) throw (refusal ??= refusalOf(ending ? `send ${ending.toUpperCase()}` : `call ${name}`));
    const answer = method.apply(connection, args);
    if (!(answer instanceof Promise)) return answer;
    running++;
    return answer.finally(() => running--);
  };
  /** @type {Map<string | symbol, unknown>} commits.js or a library may wrap a method, which must not outlast the stand-in */
  const replaced = new Map();
  const standIn = new Proxy(connection, {
    set: (_, name, value) => (typeof value === "function" ? Boolean(replaced.set(name, value)) : Reflect.set(connection, name, value)),
    get(_, name) {
      if (replaced.has(name)) return replaced.get(name);
      const value = connection[name];
      return typeof value === "function" && typeof name === "string" && name !== "constructor" ? checked(name, value) : value;
    },
  });
  return {
    transaction: connection,
    hasEnded: () => false,
    async lend(work) {
      await work(standIn).finally(() => (isLent = false));
      if (refusal) throw refusal;
      if (running > 0) throw new Error("the handler has returned while one of its statements is running, so a part of its work may be missing: await all of it");
    },
  };
}

/**
 * Unlike the other ORMs, Drizzle sends statements after the end of their transaction. So the handler gets a copy of the
 * transaction, which uses the stand-in for the connection.
 * @type {(transaction: any) => Owned}
 */
function ofDrizzle(transaction) {
  const owned = ofDriver(transaction.session.client);
  /** @param {unknown} client */
  function copyWith(client) {
    const session = Object.assign(Object.create(transaction.session), { client });
    return Object.assign(Object.create(transaction), { session, _: { ...transaction._, session } });
  }
  return { ...owned, transaction, lend: (work) => owned.lend((standIn) => work(copyWith(standIn))) };
}

/**
 * Lends an ORM's transaction. Knex and Sequelize refuse all statements after a rollback, so that may pass. Prisma has no
 * method that commits.
 * @type {(transaction: any) => Owned}
 */
function ofORM(transaction) {
  if (isDriver(transaction.session?.client ?? {})) return ofDrizzle(transaction);
  const hasEnded = () => Boolean(transaction.isTransaction ? transaction.isCompleted() : transaction.afterCommit && transaction.finished);
  const runner = transaction.queryRunner; // of TypeORM, whose methods also end the savepoints of nested transactions
  const depth = runner?.transactionDepth;
  const [owner, names] = runner ? [runner, ["commitTransaction", "rollbackTransaction"]] : [transaction, transaction.isTransaction || transaction.afterCommit ? ["commit"] : []];
  return {
    transaction,
    hasEnded,
    async lend(work) {
      /** @type {Error | undefined} */
      let refusal;
      let isLent = true;
      for (const name of names) {
        const method = owner[name];
        owner[name] = async (/** @type {unknown[]} */ ...args) => {
          if (isLent && runner?.transactionDepth === depth) throw (refusal ??= refusalOf(`call ${name}`));
          return method.apply(owner, args);
        };
      }
      await work(transaction).finally(() => (isLent = false));
      if (refusal) throw refusal;
      if (hasEnded()) throw new Error("the handler has returned, but its transaction was rolled back: let the error leave the handler, or catch it around a savepoint");
    },
  };
}

module.exports = { inTransaction };
