"use strict";
// COMMIT succeeds although the database has rolled back: on PostgreSQL after any caught error, and on MySQL after a caught deadlock.
// The program would lose its message's effect. So in a transaction that has used the inbox or the outbox, such a COMMIT fails.
// MySQL also commits each further statement by itself, which a retry would repeat. Those fail too, as on PostgreSQL.

const { EventEmitter } = require("./builtins");
const { UncommittedRecords } = require("./records");

/** @typedef {{ used: boolean, endedBy?: Error, hasPromises?: boolean, records?: UncommittedRecords }} State */
/** @typedef {(error: any, result: any) => any} Check returns the error that the program gets, if any */

// A deadlock, a full lock table, and a conflict with MariaDB's snapshot.
const rollbackCodes = [1213, 1206, 1020];
const startsAfresh = /^\s*(BEGIN|START\s+TRANSACTION|ROLLBACK(?!\s+(WORK\s+|TRANSACTION\s+)?TO\b))\b/i;
const commits = /^\s*(COMMIT|END)\b/i;

/** @type {WeakMap<object, State>} */
const states = new WeakMap();

/**
 * Watches the connection's current transaction.
 * @param {any} connection of node-postgres, of mysql2 with callbacks, or of MariaDB's connector
 */
function guardTransaction(connection) {
  if (!states.has(connection)) {
    watchStatements(connection, "query");
    watchStatements(connection, "execute");
    if (connection.escapeId) watchRelease(connection);
    if (connection.info) {
      // MariaDB's connector does not send these through query.
      watchStatements(connection, "beginTransaction", "BEGIN");
      watchStatements(connection, "commit", "COMMIT");
      watchStatements(connection, "rollback", "ROLLBACK");
    }
  }
  const state = states.get(connection) ?? { used: true };
  state.used = true;
  states.set(connection, state);
  return state;
}

/**
 * Follows a new record of the inbox until its transaction ends.
 * @type {(connection: any, message: unknown) => void}
 */
function watchRecord(connection, message) {
  const state = guardTransaction(connection);
  state.records ??= new UncommittedRecords();
  state.records.add(message);
}

/** @param {any} connection */
function watchRelease(connection) {
  const release = connection.release;
  if (!release) return;
  connection.release = (/** @type {unknown[]} */ ...args) => {
    states.set(connection, { used: false });
    return release.apply(connection, args);
  };
}

/** @type {(connection: any, method: string, itsSQL?: string) => void} */
function watchStatements(connection, method, itsSQL) {
  const send = connection[method]?.bind(connection);
  if (!send) return;
  connection[method] = (/** @type {any[]} */ ...args) => {
    const state = states.get(connection);
    if (!state?.used) return send(...args);
    const sql = itsSQL ?? args[0]?.sql ?? args[0]?.text ?? args[0];
    const isCommit = typeof sql === "string" && commits.test(sql);
    const afresh = typeof sql === "string" && startsAfresh.test(sql);
    if (afresh || isCommit) states.set(connection, { used: false });
    if (afresh) return send(...args);
    if (state.endedBy) {
      if (isCommit) rollBack(connection, state); // Knex sends no ROLLBACK after a failed COMMIT
      return refuse(state, args.at(-1)) ?? send(...args);
    }
    return sendChecked(send, args, state, (error, result) => {
      if (rollbackCodes.includes(error?.errno)) state.endedBy = error;
      if (!isCommit || result?.command !== "ROLLBACK") {
        if (!error) state.records?.follow(sql, isCommit);
        return error;
      }
      return new Error("PostgreSQL has rolled this transaction back, because a statement had failed: catch errors outside it, or around a savepoint");
    });
  };
}

/** @type {(send: Function, args: any[], state: State, check: Check) => unknown} */
function sendChecked(send, args, state, check) {
  const callback = args.at(-1);
  if (typeof callback === "function") {
    return send(...args.slice(0, -1), (/** @type {unknown} */ error, /** @type {unknown[]} */ ...results) => callback(check(error, results[0]), ...results));
  }
  const answer = send(...args);
  if (!(answer instanceof Promise)) return answer; // a stream, or a cursor
  state.hasPromises = true;
  return answer.then(
    (result) => {
      const error = check(undefined, result);
      if (error) throw error;
      return result;
    },
    (error) => Promise.reject(check(error, undefined)),
  );
}

/** @type {(connection: any, state: State) => void} */
function rollBack(connection, state) {
  const ignore = () => {}; // a lost connection has rolled back too
  if (state.hasPromises) connection.query("ROLLBACK").catch(ignore);
  else connection.query("ROLLBACK", ignore);
}

/**
 * Returns what the driver's method would, or undefined if the caller would get no error.
 * @type {(state: State, callback: unknown) => object | undefined}
 */
function refuse({ endedBy, hasPromises }, callback) {
  const error = new Error("MySQL has ended this transaction, as it does after a deadlock: roll back, and run all of it again", { cause: endedBy });
  if (typeof callback !== "function") return hasPromises ? Promise.reject(error) : undefined;
  process.nextTick(callback, error);
  return new EventEmitter();
}

module.exports = { guardTransaction, watchRecord };
