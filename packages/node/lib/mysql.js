"use strict";
// Calls the procedures of MySQL and MariaDB.

const { randomUUID } = require("./builtins");
const { firstValue } = require("./clients");
const { bytesOf } = require("./text");

/** @import { Client } from "./clients" */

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
 * @type {(client: Client, prefix: string, consumer: string, id: unknown) => Promise<boolean | undefined>}
 */
async function callOnce(client, prefix, consumer, id) {
  let answer = await call(client, `${prefix}_once`, [consumer, id]);
  if (client.garblesCalls) {
    answer = await client.query(`SELECT duplicates = 0 FROM \`${prefix}_inbox\` WHERE consumer = FROM_BASE64(?) AND id = FROM_BASE64(?)`, encoded([consumer, id]));
  }
  return { 0: false, 1: true, false: false, true: true }[firstValue(answer) ?? ""]; // the program's typeCast may make booleans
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

module.exports = { callAdd, callOnce };
