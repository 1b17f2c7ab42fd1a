"use strict";
// Runs a handler in a transaction that the package begins and ends, so that each message takes effect once.
//
// The inbox is a table with a record for each handled message. The steps are: begin, set a savepoint, record the message,
// call the handler, look for the record, release the savepoint, and commit.
//
// The savepoint shows that the transaction is still the one that has the record. Looking for the record is not enough:
// after a rollback or a deadlock, a duplicate may have written it. inbox-transaction.js has what differs between clients.

const { clientOf, firstValue } = require("./clients");
const { guardTransaction, rollbackCodes } = require("./commits");
const { inTransaction } = require("./inbox-transaction");
const { ReceivedMessage } = require("./message");
const { oneAtATime } = require("./one-at-a-time");
const { placeOf } = require("./places");
const { isRunningAgain, noteAnswer } = require("./records");
const { checkedIdentifier, inboxId, record, recordName, throwVerdict } = require("./sql");
const { asKey } = require("./text");
const { Park } = require("./verdicts");

/** @import { Message } from "../index" */
/** @import { Client } from "./clients" */
/** @import { Owned } from "./inbox-transaction" */

const maxNameBytes = 255;
const caughtError = "the transaction cannot commit, although the handler has returned: let a database's error leave the handler, or catch it around a savepoint";
const endedEarly =
  "the inbox's transaction has ended while the handler went on, so a part of its work may be committed: check your tables before you replay the message";

class Inbox {
  #database;

  /**
   * @param {string} name
   * @param {any} database
   * @param {{ schema?: string }} options
   */
  constructor(name, database, { schema = "holdfast" } = {}) {
    const isName = typeof name === "string" && name !== "" && Buffer.byteLength(name) <= maxNameBytes;
    if (!isName) throw new TypeError(`an inbox has a name of 1 to ${maxNameBytes} bytes: new Inbox("billing", pool)`);
    if (!database || typeof database === "string") throw new TypeError("Inbox takes your own pool or ORM, not a URL");
    this.name = name;
    this.schema = checkedIdentifier(schema);
    this.#database = database;
  }

  /**
   * Checks the options inbox and inboxId. It returns a function that calls work with the transaction, unless the
   * message is a duplicate.
   * @type {(inbox: unknown, makeId: unknown) => ((body: unknown, message: Message, work: (transaction: any) => Promise<unknown>) => Promise<void>) | undefined}
   */
  static runner(inbox, makeId) {
    if (makeId !== undefined && (!inbox || typeof makeId !== "function")) throw new TypeError("inboxId is a function that makes an id from the body, for a handler with an inbox");
    if (inbox === undefined) return undefined;
    if (!(inbox instanceof Inbox)) throw new TypeError('inbox takes an Inbox: new Inbox("billing", pool)');
    return async (body, message, work) => {
      const id = typeof makeId === "function" ? await makeId(body, message) : message.id;
      await new Delivery(inbox, message, asKey("the id", inboxId({ id }))).run(inbox.#database, work);
    };
  }
}

/**
 * One message's way through the inbox, and what the holdfast binary must know of it.
 *
 * The binary parks a message as possibly half done if a failed call reports a new record, and the retry finds a
 * duplicate. Here the record commits with all the work, so it is normally not reported.
 */
class Delivery {
  #inbox;
  #message;
  #id;
  #place;
  #recordName;
  #isFirst = false; // the database has made a new record
  #isCommitting = false;
  #hasCommittedEarly = false;
  #isCommitted = false; // as far as the ORM tells

  /**
   * @param {Inbox} inbox
   * @param {Message} message
   * @param {string} id
   */
  constructor(inbox, message, id) {
    this.#inbox = inbox;
    this.#message = message;
    this.#id = id;
    this.#place = placeOf(message);
    this.#recordName = recordName(inbox.schema, inbox.name, id);
  }

  /** @type {(database: unknown, work: (transaction: any) => Promise<unknown>) => Promise<void>} */
  async run(database, work) {
    try {
      await inTransaction(database, this.#message, (owned) => this.#apply(owned, work));
    } catch (error) {
      const mayHaveUsedPermission = this.#isCommitting && isRunningAgain(this.#message); // which is good for one commit
      if (this.#hasCommittedEarly || this.#isCommitted || mayHaveUsedPermission) this.#report(true);
      throw error;
    }
  }

  /** @type {(owned: Owned, work: (transaction: any) => Promise<unknown>) => Promise<void>} */
  async #apply(owned, work) {
    const client = await clientOf(owned.transaction);
    const savepoint = savepointStatements(client, this.#inbox.schema);
    await client.query(savepoint.set, []).catch((error) => throwVerdict(error, client, this.#inbox.schema));
    let hasCalled = false;
    try {
      if (!(await this.#record(client))) return;
      hasCalled = true;
      owned.transaction.afterCommit?.(() => (this.#isCommitted = true)); // Sequelize then runs the handler's hooks, which can fail
      await oneAtATime(client, () => ReceivedMessage.insideInbox(this.#message, this.#recordName, () => owned.lend(work)));
      // A handler may return early at its timeout, without the rest of its work.
      this.#message.signal.throwIfAborted();
      await this.#check(client, savepoint.release);
    } catch (error) {
      const hasRecord = owned.hasEnded() ? undefined : await this.#recordAfterEarlyEnd(client, savepoint.rollBack);
      if (hasCalled && hasRecord !== undefined) this.#throwForEarlyEnd(client, error, hasRecord);
      throw error;
    }
    this.#isCommitting = true;
  }

  /**
   * Resolves to true if the handler must run.
   * @param {Client} client
   */
  async #record(client) {
    const { name, schema } = this.#inbox;
    const isFirst = await record(client, schema, name, this.#id, this.#place).catch((error) => throwVerdict(error, client, schema));
    // An unreadable answer must not count as "duplicate", which would lose the message.
    if (typeof isFirst !== "boolean") throw new TypeError("query must resolve to rows as objects, as in node-postgres");
    if (client.driver) guardTransaction(client.driver); // on MySQL, it fails the statements after a deadlock
    this.#isFirst = isFirst;
    if (isFirst || isRunningAgain(this.#message)) return true;
    return this.#report(false); // an earlier call may have left the message half done
  }

  /** @param {boolean} isFirst */
  #report(isFirst) {
    return noteAnswer(this.#message, isFirst, { record: this.#recordName });
  }

  /** @type {(client: Client, release: string) => Promise<void>} */
  async #check(client, release) {
    try {
      if (!(await this.#hasRecord(client))) throw new Error("the inbox's record is gone");
      await client.query(release, []);
    } catch (cause) {
      throw new Error(caughtError, { cause }); // which names a statement that the program has never sent
    }
  }

  /**
   * A record that this call has written must also have its place, because another place may have one for the same id.
   * @param {Client} client
   */
  async #hasRecord(client) {
    const { name, schema } = this.#inbox;
    const place = this.#isFirst ? this.#place : undefined;
    const hex = (/** @type {string} */ text) => Buffer.from(text).toString("hex");
    const values = [name, this.#id, place ? ` ${hex(place.queue)}:${hex(place.type)} ` : " "]; // as in the column later_places
    const answer = await (client.isMySQL
      ? client.query(findOnMySQL(schema), values.map((value) => Buffer.from(value).toString("base64")))
      : client.query(findOnPostgres(schema), values));
    return firstValue(answer?.rows ?? answer) === "found";
  }

  /**
   * Rolls back a failed call. If its transaction had ended before, this resolves to whether the message has a record.
   * It resolves to undefined if the transaction was still open, or if the connection is lost, which rolls back too.
   * @type {(client: Client, rollBack: string) => Promise<boolean | undefined>}
   */
  async #recordAfterEarlyEnd(client, rollBack) {
    try {
      await client.query(rollBack, []);
      return undefined;
    } catch {
      // On PostgreSQL, that failure has aborted a transaction which the handler may have begun since. After a deadlock
      // on MySQL, commits.js refuses the lookup, as it has refused the handler's later statements.
      const ended = client.isMySQL ? Promise.resolve() : client.query("ROLLBACK", []);
      return ended.then(() => this.#hasRecord(client)).catch(() => undefined);
    }
  }

  /**
   * Deals with a transaction that has ended during the handler's call. Its later statements have committed by
   * themselves, so a retry is safe only if the handler has stopped at the deadlock that has ended it.
   * @type {(client: Client, error: unknown, hasRecord: boolean) => void}
   */
  #throwForEarlyEnd(client, error, hasRecord) {
    if (client.isMySQL && isDeadlockOfPrisma(error)) return;
    this.#hasCommittedEarly = hasRecord && this.#isFirst;
    throw new Park(endedEarly, { cause: error });
  }
}

/**
 * Prisma prepares each statement, and MySQL cannot prepare those for savepoints. So it calls procedures. With autocommit
 * on, as it always is there, an open transaction is the same one.
 * @type {(client: Client, schema: string) => { set: string, release: string, rollBack: string }}
 */
function savepointStatements({ isMySQL, cannotReadProcedures }, schema) {
  if (isMySQL && cannotReadProcedures) {
    return { set: `CALL \`${schema}_savepoint\`(FALSE)`, release: `CALL \`${schema}_check_transaction\`(TRUE)`, rollBack: `CALL \`${schema}_savepoint\`(TRUE)` };
  }
  return { set: "SAVEPOINT holdfast_inbox", release: "RELEASE SAVEPOINT holdfast_inbox", rollBack: "ROLLBACK TO SAVEPOINT holdfast_inbox" };
}

/** @param {string} schema */
function findOnPostgres(schema) {
  const first = ["first_queue", "first_type"].map((column) => `encode(convert_to(coalesce(${column}, ''), 'UTF8'), 'hex')`).join(" || ':' || ");
  return `SELECT 'found'::text AS result FROM "${schema}".inbox WHERE consumer = $1 AND id = $2 AND strpos(concat_ws(' ', '', ${first}, later_places, ''), $3) > 0`;
}

/** @param {string} prefix */
function findOnMySQL(prefix) {
  const places = "CONCAT_WS(' ', '', LOWER(CONCAT(HEX(COALESCE(first_queue, '')), ':', HEX(COALESCE(first_type, '')))), later_places, '')";
  return `SELECT 'found' AS result FROM \`${prefix}_inbox\` WHERE consumer = FROM_BASE64(?) AND id = FROM_BASE64(?) AND LOCATE(FROM_BASE64(?), CAST(${places} AS BINARY))`;
}

/**
 * Recognises Prisma's error for a statement with which MySQL has rolled the transaction back, also as another error's cause.
 * @param {any} error
 */
function isDeadlockOfPrisma(error) {
  for (const seen = new Set(); error && !seen.has(error); error = error.cause) {
    seen.add(error);
    const code = Number(error.meta?.driverAdapterError?.cause?.originalCode ?? error.originalCode);
    if (error.code === "P2034" || rollbackCodes.includes(code)) return true;
  }
  return false;
}

module.exports = { Inbox };
