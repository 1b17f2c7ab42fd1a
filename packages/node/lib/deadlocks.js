"use strict";
// After a deadlock, MySQL commits each further statement by itself, and COMMIT succeeds. A program that catches the error would
// lose its message's effect, or have it twice. So a transaction that has used the inbox or the outbox refuses them, as on PostgreSQL.

/** @typedef {{ used: boolean, endedBy?: Error }} State */

// A deadlock, a full lock table, and a conflict with MariaDB's snapshot.
const rollbackCodes = [1213, 1206, 1020];
const startsAfresh = /^\s*(BEGIN|START\s+TRANSACTION|ROLLBACK(?!\s+(WORK\s+)?TO\b))\b/i;
const commits = /^\s*COMMIT\b/i;

/** @type {WeakMap<object, State>} */
const states = new WeakMap();

/**
 * Watches the connection's current transaction.
 * @param {any} connection of mysql2, with callbacks
 */
function guardTransaction(connection) {
  if (!states.has(connection)) {
    watchStatements(connection, "query");
    watchStatements(connection, "execute");
    watchRelease(connection);
  }
  const state = states.get(connection) ?? { used: true };
  state.used = true;
  states.set(connection, state);
}

/** @param {any} connection */
function watchRelease(connection) {
  const release = connection.release;
  if (!release) return;
  connection.release = () => {
    states.set(connection, { used: false });
    return release.call(connection);
  };
}

/** @type {(connection: any, method: string) => void} */
function watchStatements(connection, method) {
  const send = connection[method];
  if (!send) return;
  connection[method] = (/** @type {any[]} */ ...args) => {
    const state = states.get(connection);
    if (!state?.used) return send.apply(connection, args);
    const sql = args[0]?.sql ?? args[0];
    const callback = args.at(-1);
    const afresh = startsAfresh.test(sql);
    if (afresh || commits.test(sql)) states.set(connection, { used: false });
    if (afresh || typeof callback !== "function") return send.apply(connection, args);
    if (state.endedBy) return process.nextTick(callback, endedError(state.endedBy));
    return send.call(connection, ...args.slice(0, -1), (/** @type {any} */ error, /** @type {unknown[]} */ ...results) => {
      if (rollbackCodes.includes(error?.errno)) state.endedBy = error;
      callback(error, ...results);
    });
  };
}

/** @param {Error} cause */
function endedError(cause) {
  return new Error("MySQL has ended this transaction, as it does after a deadlock: roll back, and run all of it again", { cause });
}

module.exports = { guardTransaction };
