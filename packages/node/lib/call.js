"use strict";
// One call of a handler, from the holdfast binary's request until the handler has really ended, also after a timeout.
//
// A call has one message or a batch. The binary needs a verdict for each message: done, retry, busy (run it later
// without spending an attempt), discard and so on. In a queue with the setting sensitive_keys, messages may carry
// secrets.

const { AwaitTracker } = require("./awaits");
const { describe, httpResponse } = require("./exception");
const { ReceivedMessage } = require("./message");
const { verdictLine } = require("./protocol");
const { inboxUseOf } = require("./records");
const { inOwnScope } = require("./sentry");
const { Unacknowledged, withoutSharedDiscards } = require("./verdicts");

/** @import { Result } from "../index" */
/** @import { Ask, Log } from "./log" */
/** @import { Queue } from "./queue" */

const unloggedVerdicts = new Set(["done", "busy", "discard"]);

/**
 * Reports whether a result goes into the program's log as a failure.
 * @param {Result} result
 */
function isLogged({ verdict, error }) {
  if (verdict !== "retry") return !unloggedVerdicts.has(verdict);
  return ![429, 503].includes(httpResponse(error)?.status ?? 0); // the binary takes these statuses for busy
}

/**
 * Returns the verdict's line for a call that has timed out, and has then ended in its own way.
 * @type {(id: string, result: Result) => object}
 */
function lineAfterTimeout(id, result) {
  return { ...verdictLine(id, result, true), despite_timeout: result.error instanceof Unacknowledged || undefined };
}

class Call {
  #queue;
  #rawMessages;
  #log;
  #askToMask;
  #messages;
  #cancellation = new AbortController();
  #awaitTracker;
  /** @type {Error | undefined} set by timeOut */
  #timeoutError;

  /**
   * @param {Queue} queue
   * @param {Record<string, any>[]} requests the messages, as the binary has sent them
   * @param {Log} log
   * @param {Ask} ask has the binary mask the credentials in a text for the log
   */
  constructor(queue, requests, log, ask) {
    this.#queue = queue;
    this.#rawMessages = requests;
    this.#log = log;
    this.#askToMask = ask;
    this.#messages = requests.map((request) => new ReceivedMessage(request, this.#cancellation));
    this.#awaitTracker = requests[0].attempt > 1 ? new AwaitTracker() : undefined; // tracking is slow, so only retries get it
  }

  /** Resolves to the verdicts' lines, and never rejects. */
  async run() {
    const lines = await inOwnScope(this.#queue.settings.sensitive_keys?.length > 0, () => this.#run());
    return this.#messages.map((message, i) => ({ ...lines[i], inbox: inboxUseOf(message)?.report(message) }));
  }

  async #run() {
    const work = () => this.#queue.run(this.#messages);
    const results = await (this.#awaitTracker?.run(work) ?? work());
    const sent = results.length > 1 ? withoutSharedDiscards(results) : results;
    return results.map((result, i) => {
      const { id } = this.#rawMessages[i];
      // An abort's stack shows only who aborted the handler, so it is replaced by one that shows where the handler was.
      if (this.#timeoutError && this.#isAbort(result.error)) return verdictLine(id, { ...result, error: this.#timeoutError });
      if (isLogged(result)) this.#report(this.#messages[i], "has failed", result.error);
      return this.#timeoutError ? lineAfterTimeout(id, sent[i]) : verdictLine(id, sent[i]);
    });
  }

  /**
   * Reports whether error comes from this call's signal. Node's own functions wrap the signal's reason in an
   * AbortError.
   * @param {any} error
   */
  #isAbort(error) {
    const { reason } = this.#cancellation.signal;
    if (error === reason) return true;
    return error?.name === "AbortError" && error.cause === reason;
  }

  /**
   * Marks the call as timed out, and logs that. Returns an exception that shows where the handler waits, or else where
   * it was registered.
   */
  timeOut() {
    const [message] = this.#messages;
    const waiting = this.#awaitTracker?.frames() ?? [];
    const frames = waiting.length > 0 ? waiting : (this.#queue.handlerOf(message)?.registeredAt ?? []);
    this.#timeoutError = Object.assign(new Error("the handler is out of time"), { name: "TimeoutError" });
    this.#timeoutError.stack = [String(this.#timeoutError), ...frames].join("\n");
    this.#report(message, "is late", this.#timeoutError); // at once, because the handler may never end
    return describe(this.#timeoutError);
  }

  /** Returns what the binary must know of the inbox if this call never ends. */
  seenCommits() {
    const reports = this.#messages.map((message) => inboxUseOf(message)?.report(message, { isRunning: true }));
    return reports.some(Boolean) ? reports.map((report) => report ?? {}) : undefined;
  }

  abort() {
    this.#cancellation.abort();
  }

  /** @type {(message: ReceivedMessage, event: string, error: unknown) => void} */
  #report(message, event, error) {
    const { name, settings } = this.#queue;
    const shown = settings.sensitive_keys?.length > 0 ? (describe(error).type ?? "an error") : error; // an error's text may quote the secret
    const subject = message.id ? `message ${JSON.stringify(message.id)}` : "a message";
    this.#log.failure(name, `${subject} of ${name} ${event} at attempt ${message.attempt}`, shown, { ask: this.#askToMask, headers: message.headers });
  }
}

module.exports = { Call, lineAfterTimeout };
