"use strict";
// Collects what one call of a handler has found in the inbox, and what has become of its new records.
//
// A record is the row with which `once` notes a message's id, so that a duplicate is skipped. A call can return
// without committing it, and its work would be lost. Or it can commit and then fail, and its retry would be skipped. The
// holdfast binary fails the first and parks the second, and this file reports the facts that it needs. They also show when
// message.publish would be unsafe.

const { currentCall } = require("./places");

/** @import { Message } from "../index" */
/**
 * @typedef {object} Answer one answer of once
 * @property {"duplicate" | "open" | "maybeCommitted" | "rolledBack"} state only a watched transaction is "open"
 * @property {object} [transaction] the same for the records of one transaction, if that is known
 * @property {boolean} [doneAtCommit] the option of once
 * @property {string} [record] the same for all answers about one record
 * @property {boolean} [isInOuter] its savepoint was released. The transaction around it may be a test's, which never commits
 */

const savepointStatement = /^\s*(SAVEPOINT|RELEASE|ROLLBACK)\s+(?:WORK\s+|TRANSACTION\s+)?(?:TO\s+)?(?:SAVEPOINT\s+)?["`]?([^\s"`;]+)/i;

/** @type {WeakMap<object, InboxUse>} by the running call, and by each of its messages */
const uses = new WeakMap();

/** @type {WeakSet<Message>} the messages whose work a person wants repeated */
const runningAgain = new WeakSet();

/** The answers that once has given in one call. */
class InboxUse {
  #messages;
  /** @type {Map<Message | undefined, Answer[]>} under undefined are those of a batch for ids that no message has */
  #answers = new Map();
  /** @type {Map<object | undefined, Set<object>>} the messages, or else the answers, of each transaction */
  #owners = new Map();
  #publishesBegun = 0;
  #publishesConfirmed = 0;
  #hasThrown = false;

  /** @param {readonly Message[]} messages */
  constructor(messages) {
    this.#messages = messages;
  }

  /** The handler has begun to send a message with app.publish. */
  notePublishing() {
    this.#publishesBegun++;
  }

  /** The broker has confirmed one. */
  notePublished() {
    this.#publishesConfirmed++;
  }

  /** The handler has thrown, so all messages of the call have failed together. */
  noteThrown() {
    this.#hasThrown = true;
  }

  /**
   * Returns the message for which once was called, if that is known.
   * @param {any} given a message or an id
   */
  messageOf(given) {
    if (uses.get(given) === this) return /** @type {Message} */ (given);
    const id = given?.id ?? given;
    const candidates = this.#messages.length === 1 ? this.#messages : this.#messages.filter((message) => message.id === id);
    return candidates.length === 1 ? candidates[0] : undefined;
  }

  /** @type {(message: Message | undefined, answer: Answer) => void} */
  add(message, answer) {
    const answers = this.#answers.get(message) ?? [];
    answers.push(answer);
    this.#answers.set(message, answers);
    if (answer.transaction) this.#owners.set(answer.transaction, (this.#owners.get(answer.transaction) ?? new Set()).add(message ?? answer));
  }

  /** @param {Message} message */
  answersFor(message) {
    return [...(this.#answers.get(message) ?? []), ...(this.#answers.get(undefined) ?? [])];
  }

  /**
   * Returns the field "inbox" of the message's verdict: see docs/reference/formats.md. For a call that is still running,
   * it has only the commits that were seen.
   * @param {Message} message
   */
  report(message, { isRunning = false } = {}) {
    const answers = this.answersFor(message).filter((answer) => !isRunning || isSeenCommit(answer));
    if (answers.length === 0) return undefined;
    const standing = answers.filter((answer) => ["new", "open"].includes(factOf(answer)));
    const facts = {
      record: this.#answers.get(message)?.find(({ doneAtCommit }) => !doneAtCommit)?.record, // never one that may be a neighbour's
      ...Object.fromEntries(answers.map((answer) => [factOf(answer), true])),
      together: standing.some(({ transaction }) => (this.#owners.get(transaction)?.size ?? 0) > 1),
      published: this.#publishesConfirmed > 0,
      publish_failed: this.#publishesConfirmed < this.#publishesBegun,
      whole_batch: this.#hasThrown || isRunning,
    };
    return Object.fromEntries(Object.entries(facts).filter(([, value]) => value));
  }
}

/** @param {Answer} answer */
function isSeenCommit({ state, transaction }) {
  return state === "maybeCommitted" && transaction instanceof UncommittedRecords;
}

/**
 * Returns what has become of a record, as a field of the report.
 * @param {Answer} answer
 */
function factOf({ state, doneAtCommit, isInOuter }) {
  if (state === "rolledBack") return "rolled_back";
  if (state === "open" && !isInOuter) return "open";
  if (doneAtCommit) return "done_at_commit";
  return state === "duplicate" ? "duplicate" : "new";
}

/**
 * Begins to collect. It must run inside the handler's call.
 * @param {readonly Message[]} messages
 */
function beginInboxUse(messages) {
  const use = new InboxUse(messages);
  for (const key of [currentCall() ?? {}, ...messages]) uses.set(key, use);
}

/**
 * Returns the InboxUse of a message's call, or else of the running one.
 * @param {any} [message]
 */
function inboxUseOf(message) {
  return uses.get(message) ?? uses.get(currentCall() ?? {});
}

/** @param {Message} message is called new by once, although it has a record */
function runAgain(message) {
  runningAgain.add(message);
}

/** @param {Message} message */
function isRunningAgain(message) {
  return runningAgain.has(message);
}

/**
 * Notes the database's answer to once, and returns what the handler is told.
 * @param {unknown} given a message or an id
 * @param {boolean} isFirst the database has made a new record
 * @param {{ record?: string, doneAtCommit?: boolean, watched?: UncommittedRecords, transaction?: object }} about watched follows the
 *   transaction, if its end can be seen. Otherwise transaction may identify it.
 */
function noteAnswer(given, isFirst, { record, doneAtCommit, watched, transaction }) {
  const use = inboxUseOf(given);
  const message = use?.messageOf(given);
  const isNew = isFirst || (message !== undefined && runningAgain.has(message));
  /** @type {Answer} */
  const answer = isNew ? { state: "maybeCommitted", transaction: watched ?? transaction, record, doneAtCommit } : { state: "duplicate", record, doneAtCommit };
  if (isNew) watched?.add(answer);
  use?.add(message, answer);
  return isNew;
}

/**
 * Throws if a record that may be the message's waits for its commit.
 * @param {Message} message
 */
function refuseInOpenTransaction(message) {
  if (uses.get(message)?.answersFor(message).some(({ state }) => state === "open")) {
    throw new Error(
      "message.publish would send only after the commit of the inbox's record, and if that failed, the retry would be a duplicate: " +
        "add the message to the outbox with addToOutbox, or publish after the transaction, also for a duplicate, " +
        "and give once the option doneAtCommit",
    );
  }
}

/** The new records of one transaction. A rollback to a savepoint takes the later ones back. */
class UncommittedRecords {
  /** @type {Answer[]} oldest first */
  #answers = [];
  /** @type {{ name: string, recordsBefore: number }[]} */
  #savepoints = [];

  /** @param {Answer} answer */
  add(answer) {
    answer.state = "open";
    this.#answers.push(answer);
  }

  /** @param {"maybeCommitted" | "rolledBack"} state what the end of the transaction has made of its records */
  end(state) {
    for (const answer of this.#answers) answer.state = state;
  }

  /** @param {unknown} sql a statement of the transaction that has succeeded */
  follow(sql) {
    const match = typeof sql === "string" && savepointStatement.exec(sql);
    if (match) this.#followSavepoint(match[1].toUpperCase(), match[2].toLowerCase());
  }

  /** @type {(verb: string, name: string) => void} */
  #followSavepoint(verb, name) {
    // We watch a transaction only from its first write on. So an unknown savepoint is older than all that we know.
    const position = this.#savepoints.findLastIndex((savepoint) => savepoint.name === name);
    if (verb === "SAVEPOINT") {
      this.#savepoints.push({ name, recordsBefore: this.#answers.length });
    } else if (verb === "RELEASE") {
      if (position < 0) for (const answer of this.#answers) answer.isInOuter = true;
      this.#savepoints.splice(Math.max(position, 0)); // this savepoint and all later ones
    } else {
      // ROLLBACK TO removes the later records and savepoints, and keeps the savepoint itself.
      for (const answer of this.#answers.splice(this.#savepoints[position]?.recordsBefore ?? 0)) answer.state = "rolledBack";
      this.#savepoints.splice(position + 1);
    }
  }
}

module.exports = { UncommittedRecords, beginInboxUse, inboxUseOf, isRunningAgain, noteAnswer, refuseInOpenTransaction, runAgain };
