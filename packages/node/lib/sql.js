"use strict";
// The inbox and the outbox: calls of their SQL functions on PostgreSQL, or procedures on MySQL, in the program's transaction.

const { encode, toJSON } = require("./body");
const { types } = require("./builtins");
const { clientOf } = require("./clients");
const { guardTransaction } = require("./commits");
const { callAdd, callOnce } = require("./mysql");
const { snakeCaseEntries } = require("./protocol");
const { asKey, asText, bytesOf, isBinaryKey } = require("./text");
const { withTrace } = require("./trace");
const { Park } = require("./verdicts");

/** @import * as declared from "../index" */
/** @import { Client } from "./clients" */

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

/** @type {(client: Client, call: string, values: unknown[]) => Promise<unknown>} */
async function select(client, call, values) {
  const answer = await client.query(`SELECT ${call} AS result`, values);
  return (Array.isArray(answer) ? answer : answer.rows)[0].result;
}

/** @type {WeakMap<object, Promise<unknown>>} */
const lastWrites = new WeakMap();

/**
 * Lets the calls on one transaction take turns. Where once needs two statements, two calls for one id would both see a duplicate.
 * @type {(transaction: object, work: () => Promise<unknown>) => Promise<unknown>}
 */
function inTurn(transaction, work) {
  const result = Promise.resolve(lastWrites.get(transaction)).then(work, work);
  lastWrites.set(transaction, result);
  return result;
}

/** @type {(transaction: object, statement: (client: Client) => Promise<unknown>) => Promise<unknown>} */
async function write(transaction, statement) {
  const client = await clientOf(transaction);
  const answer = await (client.garblesCalls ? inTurn(transaction, () => statement(client)) : statement(client));
  if (client.driver) guardTransaction(client.driver);
  return answer;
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

/** @type {typeof declared.once} */
async function once(transaction, consumer, message, { schema = "holdfast" } = {}) {
  const id = inboxId(message);
  const isNew = await write(transaction, (client) =>
    client.isMySQL ? callOnce(client, checked(schema), asText("consumer", consumer), id) : select(client, `${quoted(schema)}.once($1, $2)`, [consumer, id]),
  );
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
  const id = await write(transaction, (client) => {
    if (client.isMySQL) return callAdd(client, checked(schema), Object.fromEntries(entries.map(([name], i) => [name, values[i]])));
    const named = entries.map(([name], i) => `${quoted(name)} => $${i + 1}::${argumentTypes[name] ?? (Buffer.isBuffer(values[i]) ? "bytea" : "text")}`);
    return select(client, `${quoted(schema)}.add(${named.join(", ")})`, values);
  });
  return String(id);
}

module.exports = { addToOutbox, once };
