"use strict";
// Stands for amqplib's channel in a handler that acknowledges by hand.

const { Park, Retry } = require("./verdicts");

/** @import { App } from "./app" */
/** @import { Message } from "../index" */
/** @import { Event } from "./nestjs-events" */

class Channel {
  isSettled = false;
  /** @type {Error | undefined} */
  rejection;
  /** @type {() => void} called at the first ack or nack */
  onSettled = () => {};
  #onRejected;

  /** @param {(verdict: Error) => void} onRejected */
  constructor(onRejected) {
    this.#onRejected = onRejected;
  }

  ack = () => this.#settle();

  /** @type {(delivery: unknown, allUpTo?: boolean, requeue?: boolean) => void} */
  nack = (rejected, _, requeue) => this.reject(rejected, requeue);

  /** @type {(delivery: unknown, requeue?: boolean) => void} */
  reject = (_, requeue = true) => {
    this.rejection = new (requeue ? Retry : Park)("the handler has rejected the message");
    this.#onRejected(this.rejection);
    this.#settle();
  };

  #settle() {
    if (this.isSettled) return;
    this.isSettled = true;
    this.onSettled();
  }
}

/** Follows the handlers that return first, and acknowledge when their work has ended. Only the first such call shows that. */
class LateSettlements {
  /** @type {WeakSet<Function>} */
  #handlers = new WeakSet();
  #app;
  #logger;

  /**
   * @param {App} app
   * @param {{ warn(text: string): void, error(text: string): void }} logger
   */
  constructor(app, logger) {
    this.#app = app;
    this.#logger = logger;
  }

  /**
   * Call it when the handler of an event has returned. It rejects if the message is rejected.
   * @type {(handler: Function, event: Event, message: Message) => Promise<void>}
   */
  async wait(handler, event, message) {
    const { channel } = event;
    if (!channel) return;
    if (!channel.isSettled && this.#handlers.has(handler)) await settlementOf(channel, message.signal);
    if (channel.rejection) throw channel.rejection;
    this.watch(handler, event, message);
  }

  /**
   * Call it when the message counts as done.
   * @type {(handler: Function, event: Event, message: Message) => void}
   */
  watch(handler, { channel, pattern }, message) {
    if (!channel) return;
    channel.onSettled = () => {
      if (!this.#handlers.has(handler)) {
        this.#logger.warn(`holdfast: the handler of ${JSON.stringify(pattern)} returns before its ack or nack, so a crash can lose a message: return the promise of its work`);
      }
      this.#handlers.add(handler);
      if (channel.rejection) void this.#publishAgain(message);
    };
  }

  /** @param {Message} message */
  async #publishAgain({ body, queue, id, type, contentType, correlationId, orderingKey, headers }) {
    try {
      await this.#app.publish(body, { queue, id, type, contentType, correlationId, orderingKey, headers });
    } catch (error) {
      this.#logger.error(`holdfast: message ${JSON.stringify(id)} of ${queue} is lost: it was rejected after its handler had returned, and ${error}`);
    }
  }
}

/** @type {(channel: Channel, signal: AbortSignal) => Promise<void>} */
function settlementOf(channel, signal) {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    signal.addEventListener("abort", () => reject(signal.reason));
    channel.onSettled = resolve;
  });
}

module.exports = { Channel, LateSettlements };
