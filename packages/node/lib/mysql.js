"use strict";
// Calls the procedures of MySQL and MariaDB.

const { randomUUID } = require("./builtins");
const { firstValue } = require("./clients");
const { bytesOf } = require("./text");

/** @import { Client } from "./clients" */
/** @import { Place } from "./places" */

const isRecord = "consumer = FROM_BASE64(?) AND id = FROM_BASE64(?)";

/**
 * The arguments go in Base64, which no character set or SQL mode changes.
 * @param {unknown[]} values
 */
function encoded(values) {
  return values.map((value) => (value === undefined ? null : (bytesOf(value) ?? Buffer.from(String(value))).toString("base64")));
}

/** @type {(client: Client, procedure: string, values: unknown[]) => Promise<unknown>} */
function call(client, procedure, values) {
  return client.query(`CALL \`${procedure}\`(${values.map(() => "FROM_BASE64(?)").join(", ")})`, encoded(values));
}

/**
 * Resolves to undefined if the answer cannot be read.
 * @type {(client: Client, prefix: string, consumer: string, id: unknown, place?: Place) => Promise<boolean | undefined>}
 */
async function callOnce(client, prefix, consumer, id, place) {
  let answer = await (place ? call(client, `${prefix}_once_from`, [consumer, id, place.queue, place.type]) : call(client, `${prefix}_once`, [consumer, id]));
  if (client.garblesCalls) {
    answer = await client.query(`SELECT duplicates = 0 FROM \`${prefix}_inbox\` WHERE ${isRecord}`, encoded([consumer, id]));
  }
  return { 0: false, 1: true, false: false, true: true }[firstValue(answer) ?? ""]; // the program's typeCast may make booleans
}

/**
 * Finds first_queue in the inbox, where it is null, or else in the outer query. It reads no row.
 * A query of information_schema would begin the snapshot of the program's transaction, before that has taken its locks.
 * @type {(client: Client, prefix: string) => Promise<boolean>}
 */
async function notesPlacesOnMySQL(client, prefix) {
  const inner = `SELECT first_queue IS NULL FROM (SELECT 1) one LEFT JOIN (SELECT * FROM \`${prefix}_inbox\` LIMIT 0) no_rows ON TRUE`;
  const answer = await client.query(`SELECT (${inner}) AS result FROM (SELECT 1 AS first_queue) fallback`, []);
  return ["1", "true"].includes(firstValue(answer) ?? "");
}

/**
 * A dump may have restored the columns without the procedure, and a user may have grants on the older objects alone.
 * Each library wraps these errors in its own way, but keeps their text. None of them ends the transaction.
 * @param {unknown} error
 */
function lacksPlacesOnMySQL(error) {
  return /once_from does not exist|command denied|Unknown column 'first_/.test(String(error));
}

/**
 * Resolves to the record's queue and type in hex, with a space between them. A read without a lock would begin the transaction's snapshot.
 * @type {(client: Client, prefix: string, consumer: string, id: unknown) => Promise<string | undefined>}
 */
async function firstPlaceOnMySQL(client, prefix, consumer, id) {
  const columns = "CONCAT(HEX(COALESCE(first_queue, '')), ' ', HEX(COALESCE(first_type, '')))";
  return firstValue(await client.query(`SELECT ${columns} AS result FROM \`${prefix}_inbox\` WHERE ${isRecord} FOR UPDATE`, encoded([consumer, id])));
}

/**
 * Resolves to the message's id. A procedure has no named arguments, so all but the first four go into one JSON object.
 * @type {(client: Client, prefix: string, named: Record<string, unknown>) => Promise<string>}
 */
async function callAdd(client, prefix, { destination, key, payload, ordering_key: orderingKey, headers, ...options }) {
  for (const [name, value] of Object.entries(options)) {
    if (JSON.stringify(value) === "null") throw new TypeError(`${name} is not valid`); // an invalid Date would mean "no time"
  }
  if (client.garblesCalls) options.id ??= newID();
  const json = JSON.stringify({ ...options, headers: JSON.parse(String(headers)) });
  const answer = await call(client, `${prefix}_add`, [destination, key, payload, orderingKey, json]);
  return String(client.garblesCalls ? options.id : firstValue(answer)).toLowerCase();
}

/** Returns a UUID of version 7, as the procedure does. */
function newID() {
  const time = Date.now().toString(16).padStart(12, "0");
  return `${time.slice(0, 8)}-${time.slice(8)}-7${randomUUID().slice(15)}`;
}

module.exports = { callAdd, callOnce, firstPlaceOnMySQL, lacksPlacesOnMySQL, notesPlacesOnMySQL };
