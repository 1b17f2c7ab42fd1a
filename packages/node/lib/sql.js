"use strict";
// The inbox and the outbox: calls of their SQL functions on PostgreSQL, or procedures on MySQL, in the program's transaction.

const { encode, toJSON } = require("./body");
const { types } = require("./builtins");
const { addArguments, callProcedure, mysqlConnection } = require("./mysql");
const { snakeCaseEntries } = require("./protocol");
const { asKey, asText, bytesOf, isBinaryKey } = require("./text");
const { withTrace } = require("./trace");
const { Park } = require("./verdicts");

/** @import * as declared from "../index" */

/** @type {Record<string, string | undefined>} */
const argumentTypes = { headers: "jsonb", id: "uuid", not_before: "timestamptz", expires_at: "timestamptz", leave: "boolean" };

/** @param {string} name */
function checked(name) {
  if (!/^\w+$/.test(name)) throw new TypeError(`${JSON.stringify(name)} is not a name in SQL`);
  return name;
}

/** @param {string} name */
function quoted(name) {
  return `"${checked(name)}"`;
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
  throw new TypeError("give a transaction of node-postgres, mysql2, TypeORM, Drizzle or Prisma, or an object with query(sql, values)");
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
  return argumentTypes[name] ? value : asText(name, value); // the database checks what is not text
}

/** @type {(transaction: object, schema: string, consumer: string, id: unknown) => Promise<unknown>} */
async function record(transaction, schema, consumer, id) {
  const mysql = mysqlConnection(transaction);
  if (!mysql) return select(transaction, `${quoted(schema)}.once($1, $2)`, [consumer, id]);
  const answer = await callProcedure(mysql, `${checked(schema)}_once`, [asText("consumer", consumer), id]);
  return { 0: false, 1: true, false: false, true: true }[answer]; // the program's typeCast may make booleans
}

/** @type {typeof declared.once} */
async function once(transaction, consumer, message, { schema = "holdfast" } = {}) {
  const isNew = await record(transaction, schema, consumer, inboxId(message));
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
  const mysql = mysqlConnection(transaction);
  if (mysql) {
    const byName = Object.fromEntries(entries.map(([name], i) => [name, values[i]]));
    return callProcedure(mysql, `${checked(schema)}_add`, addArguments(byName));
  }
  const named = entries.map(([name], i) => `${quoted(name)} => $${i + 1}::${argumentTypes[name] ?? (Buffer.isBuffer(values[i]) ? "bytea" : "text")}`);
  return String(await select(transaction, `${quoted(schema)}.add(${named.join(", ")})`, values));
}

module.exports = { addToOutbox, once };
