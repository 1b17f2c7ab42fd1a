"use strict";
// The inbox and the outbox: calls of their SQL functions on PostgreSQL, in the program's transaction.

const { encode, toJSON } = require("./body");
const { types } = require("./builtins");
const { snakeCaseEntries } = require("./protocol");
const { asKey, asText, bytesOf, isBinaryKey } = require("./text");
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

/** @type {(transaction: any, sql: string, values: unknown[]) => ReturnType<declared.Transaction["query"]>} */
function query(transaction, sql, values) {
  if ("idleCount" in transaction) throw new TypeError("a pool commits each statement by itself: give the client of your transaction");
  if (typeof transaction.query === "function") return transaction.query(sql, values);
  if (typeof transaction.$queryRawUnsafe === "function") {
    if (transaction.$connect) throw new TypeError("Prisma's client commits each statement by itself: give the argument of $transaction's function");
    return transaction.$queryRawUnsafe(sql, ...values);
  }
  if (typeof transaction._?.session?.prepareQuery === "function") {
    if (!transaction.rollback) throw new TypeError("Drizzle's database commits each statement by itself: give the argument of transaction's function");
    const params = values.map((value) => (types.isDate(value) ? value.toISOString() : value)); // Drizzle turns off the driver's conversion
    return transaction._.session.prepareQuery({ sql, params }).execute();
  }
  throw new TypeError("give a transaction of node-postgres, TypeORM, Drizzle or Prisma, or an object with query(sql, values)");
}

/** @type {(transaction: object, call: string, values: unknown[]) => Promise<unknown>} */
async function select(transaction, call, values) {
  const answer = await query(transaction, `SELECT ${call} AS result`, values);
  return (Array.isArray(answer) ? answer : answer.rows)[0].result;
}

/** @param {any} message or an id */
function inboxId(message) {
  const id = typeof message === "object" && !bytesOf(message) ? message?.id : message;
  const text = asKey("the id", id ?? "");
  if (text === "") throw new Park("the message has no id for the inbox: let its producer set one, or give once an id from the body");
  if (Number.isInteger(id) && !Number.isSafeInteger(id)) {
    throw new TypeError("the id is too large for a number, so other ids may be rounded to it: give a string or a BigInt");
  }
  return bytesOf(id) ? text : id; // the driver spells any other id, as in the records that exist
}

/** @type {(entry: [string, unknown]) => unknown} */
function outboxArgument([name, value]) {
  if (name === "payload" || types.isDate(value)) return value;
  if (name === "ordering_key") return asKey(name, value);
  return argumentTypes[name] ? value : asText(name, value); // PostgreSQL checks what is not text
}

/** @type {typeof declared.once} */
async function once(transaction, consumer, message, { schema = "holdfast" } = {}) {
  const isNew = await select(transaction, `${quoted(schema)}.once($1, $2)`, [consumer, inboxId(message)]);
  // Taking an answer that we cannot read for a duplicate would lose the message.
  if (typeof isNew !== "boolean") throw new TypeError("query must resolve to rows as objects, as in node-postgres");
  return isNew;
}

/** @type {typeof declared.addToOutbox} */
async function addToOutbox(transaction, destination, key, body, { schema = "holdfast", ...options } = {}) {
  if (isBinaryKey(key)) throw new TypeError("key must be text: give the key of a Kafka record as orderingKey");
  const encoded = encode(body);
  const headers = Object.entries(withTrace(options.headers)).map(([name, value]) => [name, bytesOf(value) ? asText(name, value) : value]);
  const entries = snakeCaseEntries({
    ...options,
    destination,
    key,
    payload: bytesOf(body) ? encoded.body : encoded.body.toString(),
    contentType: options.contentType ?? encoded.contentType,
    headers: toJSON(Object.fromEntries(headers)),
  });
  const values = entries.map(outboxArgument);
  const named = entries.map(([name], i) => `${quoted(name)} => $${i + 1}::${argumentTypes[name] ?? (Buffer.isBuffer(values[i]) ? "bytea" : "text")}`);
  return String(await select(transaction, `${quoted(schema)}.add(${named.join(", ")})`, values));
}

module.exports = { addToOutbox, once };
