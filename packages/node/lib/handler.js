"use strict";
// Calls a handler: decodes its bodies, and turns its end into results.

const { types } = require("node:util");
const { decoder, encode } = require("./body");
const { ReceivedMessage } = require("./message");
const { continueTrace } = require("./trace");
const { failed } = require("./verdicts");

/** @import { QueueOptions, Result } from "../index" */

/** @type {(name: string, hooks: (() => unknown)[]) => Promise<void>} */
async function runLoggingFailures(name, hooks) {
  for (const hook of hooks) {
    try {
      await hook();
    } catch (error) {
      console.error(`holdfast: a hook of ${name} has failed:`, error);
    }
  }
}

class Handler {
  #handle;
  #decode;
  #cleanups;

  /**
   * @param {QueueOptions} options
   * @param {Function} handle
   * @param {(() => unknown)[]} cleanups
   */
  constructor({ body, ...settings }, handle, cleanups) {
    this.settings = settings;
    this.#decode = decoder(body);
    this.#handle = handle;
    this.#cleanups = cleanups;
  }

  /**
   * Never rejects. The call leaves out the messages that cannot be decoded.
   * @param {ReceivedMessage[]} messages
   */
  async run(messages) {
    /** @type {Result[]} */
    const results = [];
    const positions = [];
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
    if (this.#cleanups.length > 0) await runLoggingFailures("afterMessage", this.#cleanups);
    return results;
  }

  /** @type {(bodies: unknown[], messages: ReceivedMessage[]) => Promise<Result[]>} */
  async #call(bodies, messages) {
    const handle = this.#handle;
    const trace = messages.length === 1 ? messages[0].trace : {};
    try {
      if (!this.settings.batch) return [this.#result(messages[0], await continueTrace(trace, () => handle(bodies[0], messages[0])))];
      const returned = (await continueTrace(trace, () => handle(bodies, [...messages]))) ?? messages.map(() => undefined);
      if (!Array.isArray(returned) || returned.length !== messages.length) {
        throw new TypeError("a handler of batches returns nothing, or an array with one entry for each message");
      }
      const settled = await Promise.allSettled(returned.map(unsettle));
      return settled.map((entry, i) => (entry.status === "fulfilled" ? this.#result(messages[i], entry.value) : failed(entry.reason)));
    } catch (error) {
      messages.forEach(ReceivedMessage.takePublished);
      return messages.map(() => failed(error));
    }
  }

  /** @type {(message: ReceivedMessage, value: any) => Result} */
  #result(message, value) {
    const published = ReceivedMessage.takePublished(message);
    if (value === undefined) return { verdict: "done", published };
    if (value instanceof Error || types.isNativeError(value)) return failed(value);
    if (types.isGeneratorObject(value) || (typeof value?.subscribe === "function" && typeof value.pipe === "function")) {
      throw new TypeError("the handler has returned a generator or an Observable, so its work is not done: return a promise");
    }
    return this.settings.request ? { verdict: "done", published, reply: encode(value) } : { verdict: "done", published };
  }
}

/**
 * Reads an entry of Promise.allSettled, whose failure would otherwise pass for a success.
 * @param {any} entry
 */
function unsettle(entry) {
  if (entry?.status === "rejected" && "reason" in entry) return Promise.reject(entry.reason);
  return entry?.status === "fulfilled" && "value" in entry ? entry.value : entry;
}

module.exports = { Handler, runLoggingFailures };
