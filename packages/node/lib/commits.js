"use strict";
// Makes a COMMIT fail if the database has already rolled the transaction back.
//
// Such a COMMIT normally succeeds: on PostgreSQL after any caught error, and on MySQL after a caught deadlock. The
// handler would return, and its message would be acknowledged without its effect. After a deadlock, MySQL also commits
// each further statement by itself, and a retry would repeat their effects. So this file makes those statements fail.
//
// This file replaces methods of the driver's connection. They change only the transactions that have written to
// Holdfast's inbox (ids of handled messages) or outbox (messages to publish).

const { EventEmitter } = require("./builtins");
const { UncommittedRecords } = require("./records");

/**
 * @typedef {object} State what is known about a connection's current transaction
 * @property {boolean} hasWritten it has written to the inbox or the outbox
 * @property {Error} [endedBy] the error with which MySQL has rolled it back
 * @property {boolean} [hasPromises] the connection's methods were seen to return promises
 * @property {UncommittedRecords} [records] its new rows of the inbox
 * @property {UncommittedRecords} [rolledBack] those of the transaction before, until the next one begins
 */
/** @typedef {(error: any, result: any) => any} Check returns the error that the program gets, if any */

// The errors that roll back a whole transaction on MySQL: a deadlock, a full lock table, and a conflict with
// MariaDB's snapshot.
const rollbackCodes = [1213, 1206, 1020];
// Matches a statement that begins or rolls back a transaction. "ROLLBACK TO" a savepoint is neither: the transaction
// goes on.
const beginOrRollbackStatement = /^\s*(BEGIN|START\s+TRANSACTION|ROLLBACK(?!\s+(WORK\s+|TRANSACTION\s+)?TO\b))\b/i;
const commitStatement = /^\s*(COMMIT|END)\b/i; // END is PostgreSQL's synonym

/** @type {WeakMap<object, State>} by connection; one that is in here has had its methods replaced */
const states = new WeakMap();

/**
 * Watches the connection's current transaction, and returns its state. The first call replaces the connection's
 * methods.
 * @param {any} connection of node-postgres, of mysql2 with callbacks, or of MariaDB's connector
 */
function guardTransaction(connection) {
  if (!states.has(connection)) {
    watchStatements(connection, "query");
    watchStatements(connection, "execute");
    if (connection.escapeId) watchRelease(connection); // a driver of MySQL
    watchClose(connection, connection.escapeId ? "destroy" : "end");
    if (connection.info) {
      // The property info marks MariaDB's connector, which does not send these statements through query.
      watchStatements(connection, "beginTransaction", "BEGIN");
      watchStatements(connection, "commit", "COMMIT");
      watchStatements(connection, "rollback", "ROLLBACK");
    }
  }
  const state = states.get(connection) ?? { hasWritten: true };
  state.hasWritten = true;
  states.set(connection, state);
  return state;
}

/**
 * Returns the new rows of the inbox in the connection's transaction, which are followed until that ends.
 * @param {any} connection
 */
function watchRecords(connection) {
  const state = guardTransaction(connection);
  return (state.records ??= new UncommittedRecords());
}

/**
 * Forgets the transaction when the connection goes back to its pool. Otherwise the next user's statements could be
 * refused for a deadlock that was not theirs. Its records stay open, since nothing has committed them.
 * @param {any} connection
 */
function watchRelease(connection) {
  const release = connection.release;
  if (!release) return;
  connection.release = (/** @type {unknown[]} */ ...args) => {
    states.set(connection, { hasWritten: false });
    return release.apply(connection, args);
  };
}

/**
 * Replaces the method that closes the connection, and so rolls its transaction back. A pool of node-postgres calls it for
 * release(true).
 * @type {(connection: any, method: string) => void}
 */
function watchClose(connection, method) {
  const close = connection[method];
  if (!close) return;
  connection[method] = (/** @type {unknown[]} */ ...args) => {
    states.get(connection)?.records?.end("rolledBack");
    return close.apply(connection, args);
  };
}

/**
 * Replaces one method that sends statements. impliedSQL is the statement of a method that takes none, such as commit.
 * @type {(connection: any, method: string, impliedSQL?: string) => void}
 */
function watchStatements(connection, method, impliedSQL) {
  const send = connection[method]?.bind(connection);
  if (!send) return;
  connection[method] = (/** @type {any[]} */ ...args) => {
    const state = states.get(connection);
    if (!state?.hasWritten && !state?.rolledBack) return send(...args);
    // A query is a string, or an object of mysql2 or of node-postgres.
    const sql = impliedSQL ?? args[0]?.sql ?? args[0]?.text ?? args[0];
    const isCommit = typeof sql === "string" && commitStatement.test(sql);
    const isBeginOrRollback = typeof sql === "string" && beginOrRollbackStatement.test(sql);
    // The next transaction gets a new state. The code below still uses that of the transaction which is ending.
    if (isBeginOrRollback || isCommit) {
      const isRollback = /^\s*ROLLBACK/i.test(sql);
      states.set(connection, { hasWritten: false, rolledBack: isRollback ? state.records : undefined });
      // A COMMIT can take effect although it fails, and MySQL's BEGIN commits too.
      state.records?.end(state.endedBy || isRollback ? "rolledBack" : "maybeCommitted");
      // A helper has rolled back, and the program has gone on. Its later statements are committed, so a retry would repeat them.
      if (isCommit) state.rolledBack?.end("maybeCommitted");
    }
    if (isBeginOrRollback || !state.hasWritten) return send(...args);
    // MySQL has rolled the transaction back, so fail each further statement until the program rolls back too.
    if (state.endedBy) {
      if (isCommit) rollBack(connection, state); // Knex sends no ROLLBACK after a failed COMMIT
      return refuse(state, args.at(-1)) ?? send(...args); // the last argument may be a callback
    }
    return sendChecked(send, args, state, (error, result) => {
      if (rollbackCodes.includes(error?.errno)) state.endedBy = error;
      // PostgreSQL answers the COMMIT of an aborted transaction with the command tag ROLLBACK.
      const ranAsWritten = !isCommit || result?.command !== "ROLLBACK";
      if (ranAsWritten) {
        if (!error) state.records?.follow(sql); // notes savepoints
        return error;
      }
      state.records?.end("rolledBack");
      return new Error("PostgreSQL has rolled this transaction back, because a statement had failed: catch errors outside it, or around a savepoint");
    });
  };
}

/**
 * Sends a statement, and passes its outcome through check, whether it comes by callback or by promise.
 * @type {(send: Function, args: any[], state: State, check: Check) => unknown}
 */
function sendChecked(send, args, state, check) {
  const callback = args.at(-1);
  if (typeof callback === "function") {
    return send(...args.slice(0, -1), (/** @type {unknown} */ error, /** @type {unknown[]} */ ...results) => callback(check(error, results[0]), ...results));
  }
  const answer = send(...args);
  if (!(answer instanceof Promise)) return answer; // a stream, or a cursor
  state.hasPromises = true; // so that refuse and rollBack use promises too
  return answer.then(
    (result) => {
      const error = check(undefined, result);
      if (error) throw error;
      return result;
    },
    (error) => Promise.reject(check(error, undefined)),
  );
}

/**
 * Sends ROLLBACK, without waiting.
 * @type {(connection: any, state: State) => void}
 */
function rollBack(connection, state) {
  const ignore = () => {}; // a lost connection has rolled back too
  if (state.hasPromises) connection.query("ROLLBACK").catch(ignore);
  else connection.query("ROLLBACK", ignore);
}

/**
 * Fails a statement without sending it, and returns what the driver's method would return. If there is no callback, and
 * the connection is not known to use promises, the error has no way to reach the program. It then returns undefined,
 * and the statement is sent after all.
 * @type {(state: State, callback: unknown) => object | undefined}
 */
function refuse({ endedBy, hasPromises }, callback) {
  const error = new Error("MySQL has ended this transaction, as it does after a deadlock: roll back, and run all of it again", { cause: endedBy });
  if (typeof callback !== "function") return hasPromises ? Promise.reject(error) : undefined;
  process.nextTick(callback, error);
  return new EventEmitter(); // stands in for the driver's query object
}

module.exports = { guardTransaction, rollbackCodes, watchRecords };
