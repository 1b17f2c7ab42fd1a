"use strict";
// The inbox and the outbox: calls of their SQL functions on PostgreSQL, or procedures on MySQL, in the program's
// transaction.
//
// The inbox is a table with a record for each handled message, by which `once` recognises duplicates. A record also
// notes its message's "place", which is its queue and type, so that an id from another place is no duplicate. The outbox
// is a table of messages that a relay publishes after the commit.

const { encode, toJSON } = require("./body");
const { types } = require("./builtins");
const { clientOf } = require("./clients");
const { guardTransaction, watchRecords } = require("./commits");
const { ReceivedMessage } = require("./message");
const { callAdd, callOnce, wholeErrorOnMySQL } = require("./mysql");
const { withReceivedValues } = require("./passed-headers");
const { placeOf } = require("./places");
const { snakeCaseEntries } = require("./protocol");
const { inboxUseOf, noteAnswer } = require("./records");
const { asKey, asText, bytesOf, isBinaryKey } = require("./text");
const { withTrace } = require("./trace");
const { Hold, Outage, Park } = require("./verdicts");

/** @import * as declared from "../index" */
/** @import { Client } from "./clients" */
/** @import { Place } from "./places" */

/**
 * @type {Record<string, string | undefined>} the SQL types of those arguments of the outbox's function add that are not
 * text. With leave, a person decides about a message if nobody knows whether the broker has got it.
 */
const nonTextArgumentTypes = { headers: "jsonb", id: "uuid", not_before: "timestamptz", expires_at: "timestamptz", leave: "boolean" };

/** @param {string} name */
function checkedIdentifier(name) {
  if (!/^\w+$/.test(name)) throw new TypeError(`${JSON.stringify(name)} is not a name in SQL`);
  return name;
}

/** @param {string} name */
function quoted(name) {
  return `"${checkedIdentifier(name)}"`;
}

/**
 * Resolves to the value of an SQL expression. Some libraries answer with the rows, others with an object that has them.
 * @type {(client: Client, call: string, values: unknown[]) => Promise<unknown>}
 */
async function selectValue(client, call, values) {
  const answer = await client.query(`SELECT ${call} AS result`, values);
  return (Array.isArray(answer) ? answer : answer.rows)[0].result;
}

/** @type {WeakMap<object, Promise<unknown>>} the newest write of each transaction */
const lastWrites = new WeakMap();

/**
 * Runs the writes of one transaction one after the other. Prisma cannot read a procedure's answer, so `once` needs a
 * second statement to read the record. If two calls for one id overlapped, both would then see a duplicate.
 * @type {(transaction: object, work: () => Promise<unknown>) => Promise<unknown>}
 */
function inTurn(transaction, work) {
  const result = Promise.resolve(lastWrites.get(transaction)).then(work, work); // also after a failed write
  lastWrites.set(transaction, result);
  return result;
}

/**
 * Runs statement with a Client for the transaction. A database may roll a transaction back after an error that the
 * program has caught, and still let COMMIT succeed. So if the driver's connection is reachable, this makes such a
 * COMMIT fail.
 * @type {(transaction: object, statement: (client: Client) => Promise<unknown>) => Promise<unknown>}
 */
async function write(transaction, statement) {
  const client = await clientOf(transaction);
  const answer = await (client.cannotReadProcedures ? inTurn(transaction, () => statement(client)) : statement(client));
  if (client.driver) guardTransaction(client.driver);
  return answer;
}

/**
 * Returns the id to record. A message without one is parked, which sets it aside for a person.
 * @param {any} message or an id
 */
function inboxId(message) {
  const id = typeof message === "object" && !bytesOf(message) ? message?.id : message;
  const text = asKey("the id", id ?? "");
  if (text === "") throw new Park("the message has no id for the inbox: let its producer set one, or take an id from the body");
  if (Number.isInteger(id) && !Number.isSafeInteger(id)) {
    throw new TypeError("the id is too large for a number, so other ids may be rounded to it: give a string or a BigInt");
  }
  // Any id but bytes is passed on as it is. The database driver then spells it, just as it did for the existing
  // records.
  return bytesOf(id) ? text : id;
}

/**
 * Converts one named argument of the outbox's function add. asKey spells even a binary ordering key as text.
 * @type {(entry: [string, unknown]) => unknown}
 */
function outboxArgument([name, value]) {
  if (name === "payload" || types.isDate(value)) return value;
  if (name === "ordering_key") return asKey(name, value);
  return nonTextArgumentTypes[name] ? value : asText(name, value); // the database checks what is not text
}

// The errors of a database that needs holdfast migrate. Each library wraps them in its own way, but keeps their text.
// PostgreSQL also misses the function for an id of another type, such as a float, which no migration would mend.
const unmigratedErrors = [
  /schema "\w+" does not exist/,
  /\.once\((unknown|text|character varying), (unknown|text|character varying|smallint|integer|bigint|uuid)[,)]/,
  /_(once|once_from_v4|savepoint) does not exist/,
];

// The database's error for an id from another place, within whatever a library adds to it.
const otherPlaceError = /the inbox has this id from another queue or type, so the message is kept\..*?(need a replay|says what to run)/s;

/**
 * Throws the verdict that an error of the database stands for, or else that error. Old tables are an Outage. The package
 * first sees the database inside a handler, where a plain error would spend the attempts of good messages, and park some.
 * @type {(error: any, client: Client, schema: string) => Promise<never>}
 */
async function throwVerdict(error, client, schema) {
  const text = `${error}\n${error?.cause}`; // Drizzle has the database's text only in the cause
  const otherPlace = otherPlaceError.exec(text);
  if (otherPlace) throw new Hold(client.isMySQL ? await wholeErrorOnMySQL(client) : otherPlace[0]);
  if (!unmigratedErrors.some((pattern) => pattern.test(text))) throw error;
  const advice = `run holdfast migrate, or check that the schema "${schema}" is the right one`;
  throw new Outage(`the inbox's tables are missing or too old: ${advice}`, { cause: error });
}

/**
 * Inserts the record, and resolves to the database's answer: whether the message is new.
 * @type {(client: Client, schema: string, consumer: string, id: unknown, place?: Place) => Promise<unknown>}
 */
function record(client, schema, consumer, id, place) {
  if (client.isMySQL) return callOnce(client, checkedIdentifier(schema), asText("consumer", consumer), id, place);
  if (!place) return selectValue(client, `${quoted(schema)}.once($1, $2)`, [consumer, id]);
  // 9 is the version of the tables that compares places. Older ones have no function with that argument.
  return selectValue(client, `${quoted(schema)}.once($1, $2, $3, $4, 9)`, [consumer, id, place.queue, place.type]);
}

/** @type {(schema: string, consumer: string, id: unknown) => string} */
function recordName(schema, consumer, id) {
  return JSON.stringify([schema, consumer, asKey("the id", id)]);
}

/** @type {typeof declared.once} */
async function once(transaction, consumer, message, { schema = "holdfast", doneAtCommit } = {}) {
  const id = inboxId(message);
  const place = placeOf(message);
  const name = recordName(schema, consumer, id);
  if (ReceivedMessage.inboxRecordOf(inboxUseOf(message)?.messageOf(message)) === name) {
    throw new Error("the handler's Inbox has already recorded this message, so once would call it a duplicate: remove the call of once");
  }
  const isNew = await write(transaction, async (client) => {
    const answer = await record(client, schema, consumer, id, place).catch((error) => throwVerdict(error, client, schema));
    if (typeof answer !== "boolean") return answer;
    // Prisma hides its connection, but makes an object for each transaction.
    const about = client.driver ? { watched: watchRecords(client.driver) } : { transaction: client.cannotReadProcedures ? transaction : undefined };
    return noteAnswer(message, answer, { ...about, doneAtCommit, record: name });
  });
  // An unreadable answer must not count as "duplicate", which would lose the message.
  if (typeof isNew !== "boolean") throw new TypeError("query must resolve to rows as objects, as in node-postgres");
  return isNew;
}

/** @type {typeof declared.addToOutbox} */
async function addToOutbox(transaction, destination, key, body, { schema = "holdfast", ...options } = {}) {
  // key is the routing key. A key for a Kafka record, which may be binary, has its own option.
  if (isBinaryKey(key)) throw new TypeError("key must be text: give the key of a Kafka record as orderingKey");
  const encoded = encode(body);
  // The headers are stored as JSON, which has no bytes.
  const headers = Object.entries(withTrace(withReceivedValues(options.headers))).map(([name, value]) => [name, bytesOf(value) ? asText(name, value) : value]);
  const entries = snakeCaseEntries({
    ...options,
    destination,
    key,
    // add exists for bytea and for text, and the type of this value chooses between them below.
    payload: bytesOf(body) ? encoded.body : encoded.body.toString(),
    contentType: options.contentType ?? encoded.contentType,
    headers: toJSON(Object.fromEntries(headers)),
  });
  const values = entries.map(outboxArgument);
  const id = await write(transaction, (client) => {
    if (client.isMySQL) return callAdd(client, checkedIdentifier(schema), Object.fromEntries(entries.map(([name], i) => [name, values[i]])));
    // Named arguments, such as "key" => $2::text, so that the function's defaults apply to the others.
    const named = entries.map(([name], i) => {
      const type = nonTextArgumentTypes[name] ?? (Buffer.isBuffer(values[i]) ? "bytea" : "text");
      return `${quoted(name)} => $${i + 1}::${type}`;
    });
    return selectValue(client, `${quoted(schema)}.add(${named.join(", ")})`, values);
  });
  return String(id);
}

module.exports = { addToOutbox, checkedIdentifier, inboxId, once, record, recordName, throwVerdict };
