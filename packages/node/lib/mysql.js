"use strict";
// Recognizes a connection to MySQL or MariaDB, and calls the procedures there.

const { guardTransaction } = require("./deadlocks");
const { bytesOf } = require("./text");

/** @typedef {{ query(sql: string, values: unknown[]): Promise<unknown> }} Connection */

/**
 * Returns undefined for any other database.
 * @type {(transaction: any) => Connection | undefined}
 */
function mysqlConnection(transaction) {
  const dataSource = transaction.dataSource ?? transaction.connection ?? transaction; // of TypeORM
  if (["mysql", "mariadb"].includes(dataSource.options?.type)) {
    const runner = transaction.queryRunner ?? transaction;
    if (!runner.isTransactionActive) throw new TypeError("TypeORM commits each statement by itself here: give the argument of transaction's function");
    return transaction;
  }
  const client = transaction.session?.client ?? transaction; // Drizzle wraps mysql2
  if (typeof client.escapeId !== "function") return undefined;
  if (client.getConnection) throw new TypeError("a pool commits each statement by itself: give the connection of your transaction");
  return client.promise?.() ?? client;
}

/** @type {(connection: any) => Promise<object>} */
async function driverConnection(connection) {
  const runner = connection.queryRunner ?? connection; // of TypeORM
  return "isTransactionActive" in runner ? runner.connect() : (connection.connection ?? connection);
}

/**
 * Resolves to the procedure's only value, as text.
 * The arguments go in Base64, which no character set or SQL mode changes.
 * @type {(connection: Connection, procedure: string, values: unknown[]) => Promise<string>}
 */
async function callProcedure(connection, procedure, values) {
  const parameters = values.map(() => "FROM_BASE64(?)").join(", ");
  const encoded = values.map((value) => (value === undefined ? null : (bytesOf(value) ?? Buffer.from(String(value))).toString("base64")));
  let answer = await connection.query(`CALL \`${procedure}\`(${parameters})`, encoded);
  guardTransaction(await driverConnection(connection)); // the call has proved that there is a transaction
  // The depth depends on the library, and on settings such as nestTables.
  while (answer && typeof answer === "object" && !bytesOf(answer)) {
    if ("affectedRows" in answer) break; // no row: its first value is a 0 that would pass for a duplicate
    answer = Object.values(answer)[0];
  }
  return String(answer);
}

/**
 * A procedure has no named arguments, so all but the first four go into one JSON object.
 * @type {(named: Record<string, unknown>) => unknown[]}
 */
function addArguments({ destination, key, payload, ordering_key: orderingKey, headers, ...options }) {
  for (const [name, value] of Object.entries(options)) {
    if (JSON.stringify(value) === "null") throw new TypeError(`${name} is not valid`); // an invalid Date would mean "no time"
  }
  return [destination, key, payload, orderingKey, JSON.stringify({ ...options, headers: JSON.parse(String(headers)) })];
}

module.exports = { addArguments, callProcedure, mysqlConnection };
