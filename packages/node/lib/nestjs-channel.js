"use strict";
// Stands for amqplib's channel in a handler that acknowledges by hand.

const { Park, Retry } = require("./verdicts");

/** Each message has its own. */
class Channel {
  isSettled = false;
  /** @type {Error | undefined} */
  rejection;
  /** @type {() => void} called at the first ack or nack */
  onSettled = () => {};
  /** @type {(delivery: any, allUpTo?: boolean) => Channel[]} the channels of the messages that an ack or nack means */
  select = () => [this];
  #onRejected;

  /**
   * @param {object} fields those of its delivery
   * @param {(verdict: Error) => void} onRejected
   */
  constructor(fields, onRejected) {
    this.fields = fields;
    this.#onRejected = onRejected;
  }

  /** @type {(delivery?: unknown, allUpTo?: boolean) => void} */
  ack = (delivery, allUpTo) => this.select(delivery, allUpTo).forEach((channel) => channel.#settle());

  /** @type {(delivery: unknown, allUpTo?: boolean, requeue?: boolean) => void} */
  nack = (delivery, allUpTo, requeue = true) => this.select(delivery, allUpTo).forEach((channel) => channel.#reject(requeue));

  /** @type {(delivery: unknown, requeue?: boolean) => void} */
  reject = (delivery, requeue) => this.nack(delivery, false, requeue);

  /**
   * Resolves at the first ack or nack, and rejects at the call's timeout.
   * @type {(signal: AbortSignal) => Promise<void>}
   */
  async settlement(signal) {
    if (this.isSettled) return;
    await new Promise((resolve) => {
      this.onSettled = () => resolve(undefined);
      signal.addEventListener("abort", resolve);
      if (signal.aborted) resolve(undefined);
    });
    if (!this.isSettled) throw new Error("the handler has returned, but has not called ack or nack in time");
  }

  /** @param {boolean} requeue */
  #reject(requeue) {
    this.rejection = new (requeue ? Retry : Park)("the handler has rejected the message");
    this.#onRejected(this.rejection);
    this.#settle();
  }

  #settle() {
    if (this.isSettled) return;
    this.isSettled = true;
    this.onSettled();
  }
}

module.exports = { Channel };
