"use strict";
// The Message that a handler gets. index.d.ts documents its fields.

const { outgoing } = require("./outgoing");
const { noteReceivedValues } = require("./passed-headers");
const { setInboxType } = require("./places");
const { refuseInOpenTransaction, runAgain } = require("./records");

/** @import { Message, Result } from "../index" */

/** @implements {Message} */
class ReceivedMessage {
  #cancellation;
  #callId;
  /** @type {Result["published"] | undefined} what publish has collected; undefined once the handler has ended */
  #published = [];
  /** @type {string | undefined} while it is inside an Inbox, the name of its record there */
  #inboxRecord;
  #testTransaction;

  /**
   * @param {Record<string, any>} request the message, as the holdfast binary has sent it
   * @param {AbortController} cancellation
   * @param {unknown} [testTransaction] the transaction that app.test has got for the Inbox
   */
  constructor(request, cancellation, testTransaction) {
    this.#testTransaction = testTransaction;
    this.#cancellation = cancellation;
    this.#callId = request.id;
    this.body = Buffer.from(request.body, "base64");
    this.id = request.message_id ?? "";
    this.queue = request.queue ?? "";
    this.exchange = request.exchange ?? "";
    this.key = request.key ?? "";
    this.type = request.type ?? "";
    this.orderingKey = request.ordering_key ?? "";
    this.correlationId = request.correlation_id ?? "";
    this.replyTo = request.reply_to ?? "";
    this.contentType = request.content_type ?? "";
    this.contentEncoding = request.content_encoding ?? "";
    this.appId = request.app_id ?? "";
    this.timestamp = request.timestamp ?? "";
    this.partition = request.partition;
    this.offset = request.offset?.toString();
    this.headers = request.headers ?? {};
    if (request.typed_headers) noteReceivedValues(this.headers, request.typed_headers);
    this.trace = request.trace ?? {};
    this.attempt = request.attempt ?? 1;
    this.lap = request.lap ?? 0; // how often it was held: a long wait that spends no attempt
    this.redelivered = request.redelivered ?? false;
    this.tombstone = request.tombstone ?? false;
    if (request.id) setInboxType(this, request.inbox_type ?? "");
    if (request.run_again) runAgain(this);
  }

  // A getter, because Node makes the signal at its first use, and that is slow.
  get signal() {
    return this.#cancellation.signal;
  }

  /** @type {Message["publish"]} */
  publish = (body, options) => {
    if (!this.#published) throw new Error("the handler of this message has ended, so it can publish no more");
    if (this.#inboxRecord) {
      throw new Error(
        "message.publish would send only after the inbox's commit, and if that failed, the retry would be skipped as a duplicate: " +
          "call addToOutbox with the handler's transaction",
      );
    }
    refuseInOpenTransaction(this);
    this.#published.push(outgoing(body, options));
  };

  /**
   * Returns the id under which the binary knows this delivery. A message of app.test has none.
   * @type {(message: Message) => string | undefined}
   */
  static callIdOf(message) {
    return #callId in message ? message.#callId : undefined;
  }

  /** @type {(message: Message) => any} */
  static testTransactionOf(message) {
    return /** @type {ReceivedMessage} */ (message).#testTransaction;
  }

  /**
   * Runs work, and refuses publish meanwhile.
   * @type {(message: Message, record: string, work: () => Promise<void>) => Promise<void>}
   */
  static async insideInbox(message, record, work) {
    const received = /** @type {ReceivedMessage} */ (message);
    received.#inboxRecord = record;
    await work().finally(() => (received.#inboxRecord = undefined));
  }

  /** @type {(message?: Message) => string | undefined} */
  static inboxRecordOf(message) {
    return message && #inboxRecord in message ? message.#inboxRecord : undefined;
  }

  /**
   * Returns what publish has collected, and makes further calls of publish fail.
   * @param {ReceivedMessage} message
   */
  static takePublished(message) {
    const published = message.#published ?? [];
    message.#published = undefined;
    return published;
  }
}

module.exports = { ReceivedMessage };
