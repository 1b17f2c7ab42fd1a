"use strict";
// The inbox and the outbox: calls of their SQL functions on PostgreSQL, in the program's transaction.

const { encode } = require("./body");
const { snakeCaseEntries } = require("./protocol");
const { withTrace } = require("./trace");
const { Park } = require("./verdicts");

/** @import * as declared from "../index" */

/** @type {Record<string, string | undefined>} */
const argumentTypes = { headers: "jsonb", id: "uuid", not_before: "timestamptz", expires_at: "timestamptz", leave: "boolean" };

/** @param {string} name */
function quoted(name) {
  if (!/^\w+$/.test(name)) throw new TypeError(`${JSON.stringify(name)} is not a name in SQL`);
  return `"${name}"`;
}

/** @type {(transaction: declared.Transaction, call: string, values: unknown[]) => Promise<unknown>} */
async function select(transaction, call, values) {
  if ("idleCount" in transaction) throw new TypeError("a pool commits each statement by itself: give the client of your transaction");
  const answer = await transaction.query(`SELECT ${call} AS result`, values);
  return (Array.isArray(answer) ? answer : answer.rows)[0].result;
}

/** @type {typeof declared.once} */
async function once(transaction, consumer, message, { schema = "holdfast" } = {}) {
  const id = typeof message === "object" ? message?.id : message;
  if ((id ?? "") === "") throw new Park("the message has no id for the inbox: let its producer set one, or give once an id from the body");
  const isNew = await select(transaction, `${quoted(schema)}.once($1, $2)`, [consumer, id]);
  // Taking an answer that we cannot read for a duplicate would lose the message.
  if (typeof isNew !== "boolean") throw new TypeError("query must resolve to rows as objects, as in node-postgres");
  return isNew;
}

/** @type {typeof declared.addToOutbox} */
async function addToOutbox(transaction, destination, key, body, { schema = "holdfast", ...options } = {}) {
  const encoded = encode(body);
  const entries = snakeCaseEntries({
    ...options,
    destination,
    key,
    payload: body instanceof Uint8Array ? encoded.body : encoded.body.toString(),
    contentType: options.contentType ?? encoded.contentType,
    headers: JSON.stringify(withTrace(options.headers)),
  });
  const named = entries.map(([name, value], i) => `${quoted(name)} => $${i + 1}::${argumentTypes[name] ?? (Buffer.isBuffer(value) ? "bytea" : "text")}`);
  return String(await select(transaction, `${quoted(schema)}.add(${named.join(", ")})`, entries.map(([, value]) => value)));
}

module.exports = { addToOutbox, once };
