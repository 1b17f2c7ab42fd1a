"use strict";
// Calls the procedures of the inbox and the outbox on MySQL and MariaDB. `prefix` begins the names of their objects.
//
// The inbox is a table with a record for each handled message, by consumer and id. A record also notes its
// message's "place", which is its queue and type.
// The outbox is a table of messages to publish.

const { randomUUID } = require("./builtins");
const { firstValue } = require("./clients");
const { bytesOf } = require("./text");

/** @import { Client } from "./clients" */
/** @import { Place } from "./places" */

const recordCondition = "consumer = FROM_BASE64(?) AND id = FROM_BASE64(?)";

/**
 * Converts arguments to Base64, which no character set or SQL mode changes.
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
 * Records an id, and resolves to true if it is new, or to undefined if the answer cannot be read.
 * @type {(client: Client, prefix: string, consumer: string, id: unknown, place?: Place) => Promise<boolean | undefined>}
 */
async function callOnce(client, prefix, consumer, id, place) {
  let answer = place
    ? await call(client, `${prefix}_once_from_v4`, [consumer, id, place.queue, place.type])
    : await call(client, `${prefix}_once`, [consumer, id]);
  if (client.cannotReadProcedures) {
    // Prisma garbles a procedure's rows. The procedure counts each repeat in duplicates, so 0 means that the message is new.
    answer = await client.query(`SELECT duplicates = 0 FROM \`${prefix}_inbox\` WHERE ${recordCondition}`, encoded([consumer, id]));
  }
  /** @type {Record<string, boolean | undefined>} the program's typeCast may turn 0 and 1 into booleans */
  const booleanByText = { 0: false, 1: true, false: false, true: true };
  return booleanByText[firstValue(answer) ?? ""];
}

/**
 * Resolves to the whole text of the error for an id from another place. MySQL's errors are too short for it, so the
 * procedure leaves it in a variable. It comes in hex, which no driver or character set changes.
 * @type {(client: Client) => Promise<string>}
 */
async function wholeErrorOnMySQL(client) {
  return Buffer.from(firstValue(await client.query("SELECT HEX(@holdfast_error) AS result", [])) ?? "", "hex").toString();
}

/**
 * Adds a message to the outbox, and resolves to its id. A procedure has no named arguments, so all but the first four
 * go into one JSON object.
 * @type {(client: Client, prefix: string, named: Record<string, unknown>) => Promise<string>}
 */
async function callAdd(client, prefix, { destination, key, payload, ordering_key: orderingKey, headers, ...options }) {
  for (const [name, value] of Object.entries(options)) {
    if (JSON.stringify(value) === "null") throw new TypeError(`${name} is not valid`); // an invalid Date becomes null, and would be ignored
  }
  if (client.cannotReadProcedures) options.id ??= newID(); // since the id that the procedure makes could not be read
  const json = JSON.stringify({ ...options, headers: JSON.parse(String(headers)) });
  const answer = await call(client, `${prefix}_add`, [destination, key, payload, orderingKey, json]);
  return String(client.cannotReadProcedures ? options.id : firstValue(answer)).toLowerCase();
}

/** Returns a UUID of version 7, as the procedure does: the time, the digit 7, and the rest of a random UUID. */
function newID() {
  const time = Date.now().toString(16).padStart(12, "0");
  return `${time.slice(0, 8)}-${time.slice(8)}-7${randomUUID().slice(15)}`;
}

module.exports = { callAdd, callOnce, wholeErrorOnMySQL };
