"use strict";
// Replaces amqplib's channel in a NestJS handler that acknowledges by hand.
//
// Nothing here reaches the broker. An ack or nack is only noted, and decides later what becomes of the message. For an
// event that is not done yet, a nack with requeue is a Retry, and one without is a Park, which sets the message aside
// for a person. Requests and late nacks differ: see nestjs-requests.js and nestjs-settlements.js.

const { Park, Retry } = require("./verdicts");

/** The channel of one message. It is "settled" after its first ack or nack. */
class Channel {
  isSettled = false;
  isTaken = false; // the program has asked the context for it
  /** @type {Error | undefined} the Retry or Park of a nack */
  rejection;
  /** @type {() => void} called at the first ack or nack */
  onSettled = () => {};
  /**
   * Returns the channels of the messages that an ack or nack applies to. nestjs-settlements.js may replace it.
   * @type {(delivery: any, allUpTo?: boolean) => Channel[]}
   */
  select = () => [this];
  #onRejected;

  /**
   * @param {object} fields the property fields of amqplib's message, by which the message is recognised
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
   * Resolves at the first ack or nack, or at the call's timeout.
   * @type {(signal: AbortSignal) => Promise<void>}
   */
  async settlement(signal) {
    if (this.isSettled) return;
    await new Promise((resolve) => {
      this.onSettled = () => resolve(undefined);
      signal.addEventListener("abort", resolve);
      if (signal.aborted) resolve(undefined);
    });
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
