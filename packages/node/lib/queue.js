"use strict";
// A queue's settings, and its handler for each type of message.

const { isDeepStrictEqual } = require("./builtins");
const { Handler } = require("./handler");
const { inCall } = require("./places");
const { snakeCaseEntries } = require("./protocol");
const { beginInboxUse } = require("./records");
const { Park, failed } = require("./verdicts");

/** @import { Message, Result } from "../index" */
/** @import { Hooks } from "./app" */
/** @import { Log } from "./log" */
/** @import { ReceivedMessage } from "./message" */

const maxQuotedLength = 200;

/**
 * Returns the message's type, or else its routing key.
 * @param {Message} message
 */
function typeOf(message) {
  return message.type || message.key;
}

class Queue {
  /** @type {Record<string, any>} in snake case */
  settings = {};
  /** @type {Map<string | undefined, Handler>} by type; the key undefined is for all other types */
  #handlers = new Map();
  #hooks;
  #log;

  /**
   * @param {string} name
   * @param {Hooks} hooks
   * @param {Log} log
   */
  constructor(name, hooks, log) {
    this.name = name;
    this.#hooks = hooks;
    this.#log = log;
  }

  /**
   * Adds a handler, and merges its settings into those of the queue.
   * @type {(options: Record<string, any>, handle: Function) => void}
   */
  add({ type, body, decoder, inbox, inboxId, ...settings }, handle) {
    if (type !== undefined && typeof type !== "string") throw new TypeError("type must be a string");
    if (this.#handlers.has(type)) throw new Error(`the queue ${this.name} has a handler${type === undefined ? "" : ` for the type ${type}`} already`);
    const hasBatches = settings.batch || this.settings.batch;
    const routesByType = type !== undefined || this.#handlers.size > 0;
    if (hasBatches && routesByType) {
      throw new Error(`a batch mixes types, so the queue ${this.name} cannot have both batch and type`);
    }
    const hasInbox = inbox !== undefined || this.#handlers.values().some((handler) => handler.hasInbox);
    if (hasInbox && hasBatches) throw new Error(`an inbox gives each message its own transaction, so ${this.name} cannot have batch: raise its concurrency instead`);
    if (hasInbox && (settings.request || this.settings.request)) throw new Error(`an inbox skips a duplicate, whose caller would get no reply, so ${this.name} cannot have request`);
    const entries = snakeCaseEntries(settings);
    const conflict = entries.find(([name, value]) => name in this.settings && !isDeepStrictEqual(this.settings[name], value));
    if (conflict) throw new Error(`the handlers of the queue ${this.name} disagree on ${conflict[0]}: set it once`);
    this.#handlers.set(type, new Handler({ body, decoder, inbox, inboxId }, handle, this.settings, this.#hooks.middleware));
    Object.assign(this.settings, Object.fromEntries(entries));
  }

  /** @param {Message} message */
  handlerOf(message) {
    return this.#handlers.get(typeOf(message)) ?? this.#handlers.get(undefined);
  }

  /**
   * Runs the handler and the afterMessage hooks, and resolves to a result for each message. It never rejects. A
   * message without a handler is parked, which sets it aside for a person.
   * @type {(messages: ReceivedMessage[]) => Promise<Result[]>}
   */
  async run(messages) {
    const handler = this.handlerOf(messages[0]);
    if (!handler) return [failed(new Park(`no handler for the message type ${JSON.stringify(typeOf(messages[0]).slice(0, maxQuotedLength))}`))];
    const results = await inCall(messages, () => {
      beginInboxUse(messages);
      return handler.run(messages);
    });
    if (this.#hooks.afterMessage.length > 0) await this.#log.runHooks("afterMessage", this.#hooks.afterMessage);
    return results;
  }
}

module.exports = { Queue };
