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
 * A dump may have restored the columns without the procedure. A user sees neither without a grant.
 * @type {(client: Client, prefix: string) => Promise<boolean>}
 */
async function notesPlacesOnMySQL(client, prefix) {
  const column = `SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE() AND table_name = '${prefix}_inbox' AND column_name = 'first_queue'`;
  const procedure = `SELECT 1 FROM information_schema.routines WHERE routine_schema = DATABASE() AND routine_name = '${prefix}_once_from'`;
  const answer = await client.query(`SELECT EXISTS (${column}) AND EXISTS (${procedure}) AS result`, []);
  return ["1", "true"].includes(firstValue(answer) ?? "");
}

/**
 * Resolves to the record's queue and type in hex, with a space between them.
 * @type {(client: Client, prefix: string, consumer: string, id: unknown) => Promise<string | undefined>}
 */
async function firstPlaceOnMySQL(client, prefix, consumer, id) {
  const columns = "CONCAT(HEX(COALESCE(first_queue, '')), ' ', HEX(COALESCE(first_type, '')))";
  return firstValue(await client.query(`SELECT ${columns} AS result FROM \`${prefix}_inbox\` WHERE ${isRecord}`, encoded([consumer, id])));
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

module.exports = { callAdd, callOnce, firstPlaceOnMySQL, notesPlacesOnMySQL };
