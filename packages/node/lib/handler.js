"use strict";
// Calls a handler: decodes its bodies, and turns its end into a result for each message.
//
// A result's verdict tells the holdfast binary what becomes of the message: done, retry and so on.

const { programFrames } = require("./awaits");
const { decoder, encode, ownDecoder } = require("./body");
const { types } = require("./builtins");
const { Inbox } = require("./inbox");
const { ReceivedMessage } = require("./message");
const { runMiddleware } = require("./middleware");
const { inboxUseOf } = require("./records");
const { continueTrace } = require("./trace");
const { failed, isError } = require("./verdicts");

/** @import { Middleware, QueueOptions, Result } from "../index" */

class Handler {
  #handle;
  #decode;
  #inInbox;
  #settings;
  #middleware;
  /** Where the program has registered it. A timeout shows these frames if it has no better ones. */
  registeredAt = programFrames(new Error().stack);

  /**
   * @param {{ body?: QueueOptions["body"], decoder?: (body: Buffer) => unknown, inbox?: unknown, inboxId?: unknown }} options
   *   body is a built-in format or a schema, and decoder the program's own function instead
   * @param {Function} handle the program's function
   * @param {{ batch?: number, request?: boolean }} settings of the queue; with request, callers wait for a reply
   * @param {Middleware[]} middleware
   */
  constructor(options, handle, settings, middleware) {
    if (options.body && options.decoder) throw new TypeError("give either body or decoder");
    this.#decode = options.decoder ? ownDecoder(options.decoder) : decoder(options.body);
    this.#inInbox = Inbox.runner(options.inbox, options.inboxId);
    this.hasInbox = Boolean(this.#inInbox);
    this.#handle = handle;
    this.#settings = settings;
    this.#middleware = middleware;
  }

  /**
   * Resolves to a result for each message, and never rejects. A message that cannot be decoded fails by itself, and
   * the handler gets the others.
   * @param {ReceivedMessage[]} messages
   */
  async run(messages) {
    /** @type {Result[]} */
    const results = [];
    const positions = []; // for each of bodies, the index of its message
    const bodies = [];
    for (const [position, message] of messages.entries()) {
      try {
        bodies.push(await this.#decode(message));
        positions.push(position);
      } catch (error) {
        results[position] = failed(error);
      }
    }
    if (positions.length > 0) {
      const handled = await this.#call(bodies, positions.map((position) => messages[position]));
      positions.forEach((position, i) => (results[position] = handled[i]));
    }
    return results;
  }

  /**
   * Runs the handler inside the messages' OpenTelemetry trace and the middleware. If that throws, all messages fail.
   * @type {(bodies: unknown[], messages: ReceivedMessage[]) => Promise<Result[]>}
   */
  async #call(bodies, messages) {
    const work = () => this.#callFunction(bodies, messages);
    try {
      // Middleware, like a handler of batches, gets a copy of the array, so that it cannot disturb the order of the
      // results.
      const wrappedWork = this.#middleware.length > 0 ? () => runMiddleware(this.#middleware, [...messages], work) : work;
      const settled = await continueTrace(messages, wrappedWork);
      return settled.map((entry, i) => (entry.status === "fulfilled" ? this.#result(messages[i], entry.value) : failed(entry.reason)));
    } catch (error) {
      // message.publish only collects, until the verdict. Taking what it has collected drops that.
      messages.forEach(ReceivedMessage.takePublished);
      inboxUseOf(messages[0])?.noteThrown();
      return messages.map(() => failed(error));
    }
  }

  /**
   * Calls the program's function, and resolves to its outcome for each message, in the form of Promise.allSettled.
   * @type {(bodies: unknown[], messages: ReceivedMessage[]) => Promise<PromiseSettledResult<unknown>[]>}
   */
  async #callFunction(bodies, messages) {
    const handle = this.#handle; // so that it is not called as a method of this object
    if (this.#inInbox) {
      await this.#inInbox(bodies[0], messages[0], async (transaction) => {
        const value = await handle(transaction, bodies[0], messages[0]);
        if (isError(value)) throw value;
        refuseUnfinishedWork(value);
      });
      return [{ status: "fulfilled", value: undefined }];
    }
    if (!this.#settings.batch) {
      const value = await handle(bodies[0], messages[0]);
      if (isError(value)) throw value; // so that middleware sees it
      return [{ status: "fulfilled", value }];
    }
    const returned = (await handle(bodies, [...messages])) ?? messages.map(() => undefined);
    if (!Array.isArray(returned) || returned.length !== messages.length) {
      throw new TypeError("a handler of batches returns nothing, or an array with one entry for each message");
    }
    return Promise.allSettled(returned.map(unwrapSettled)); // an entry may be a promise
  }

  /**
   * Interprets the value that the handler has returned for one message. An Error is a failure. Any other value but
   * undefined is the reply, if the queue takes requests.
   * @type {(message: ReceivedMessage, value: any) => Result}
   */
  #result(message, value) {
    // What the handler has given to message.publish is sent only if the message is done.
    const published = ReceivedMessage.takePublished(message);
    if (value === undefined) return { verdict: "done", published };
    if (isError(value)) return failed(value);
    refuseUnfinishedWork(value);
    return this.#settings.request ? { verdict: "done", published, reply: encode(value) } : { verdict: "done", published };
  }
}

/**
 * Turns an entry of Promise.allSettled back into a value or a rejection. A handler may return such entries, and a
 * rejected one would otherwise pass for a success.
 * @param {any} entry
 */
function unwrapSettled(entry) {
  if (entry?.status === "rejected" && "reason" in entry) return Promise.reject(entry.reason);
  return entry?.status === "fulfilled" && "value" in entry ? entry.value : entry;
}

/** @param {any} value what a handler has returned */
function refuseUnfinishedWork(value) {
  const isObservable = typeof value?.subscribe === "function" && typeof value.pipe === "function";
  if (isObservable || types.isGeneratorObject(value)) {
    throw new TypeError("the handler has returned a generator or an Observable, so its work is not done: return a promise");
  }
}

module.exports = { Handler };
