"use strict";
// Decides when an event of NestJS is done: at its ack, or when its handler has returned.
//
// A Channel (nestjs-channel.js) replaces amqplib's for one message, and only notes its "settlement": an ack or a nack.
// After a nack, channel.rejection is the error to throw, which retries the message or sets it aside for a person. The
// broker gets the real ack after handle has resolved.
//
// A message is an event, or a request whose caller waits for a reply.

const { callHandler } = require("./nestjs-failures");
const { Unacknowledged } = require("./verdicts");

/** @import { App } from "./app" */
/** @import { Message } from "../index" */
/** @import { Channel } from "./nestjs-channel" */
/** @import { Event } from "./nestjs-events" */

const chooseNoAck =
  "the handler uses the channel, but has returned and never called ack or nack. " +
  "Give HoldfastServer noAck: false if such an event has failed and should be retried, or noAck: true if it is done";

/**
 * With noAck: false, each event waits for its settlement, and with noAck: true it is done when its handler returns.
 * Without the option, it waits if its handler has taken the channel, or has acknowledged an earlier event.
 */
class Settlements {
  /** @type {WeakMap<object, Channel>} by the object delivery.fields, which even a shallow copy of a delivery shares */
  #channels = new WeakMap();
  /** @type {Set<Channel>} those of the events that are running, oldest first */
  #running = new Set();
  /** @type {WeakSet<Function>} the handlers that are known to settle their events by hand */
  #settlingHandlers = new WeakSet();
  #noAck;
  #app;
  #logger;

  /**
   * @param {boolean | undefined} noAck
   * @param {App} app
   * @param {{ warn(text: string): void, error(text: string): void }} logger
   */
  constructor(noAck, app, logger) {
    this.#noAck = noAck;
    this.#app = app;
    this.#logger = logger;
  }

  /**
   * Lets a channel settle other messages too. amqplib has one channel for all messages, so a service may keep the
   * first one that it gets, or acknowledge a whole batch through the last.
   * @param {Channel} channel
   */
  share(channel) {
    this.#channels.set(channel.fields, channel);
    // The channel calls select at each ack(delivery, allUpTo) or nack, for the channels to settle.
    channel.select = (delivery, allUpTo) => {
      const named = this.#channels.get(delivery?.fields) ?? channel;
      if (!allUpTo) return [named];
      const running = [...this.#running];
      const earlier = running.slice(0, Math.max(0, running.indexOf(named))); // none if named is not running
      return [...earlier.filter((other) => !other.isSettled), named];
    };
  }

  /**
   * Resolves when the event is done.
   * @type {(handler: Function, event: Event, message: Message) => Promise<void>}
   */
  async handle(handler, { data, context, channel, pattern }, message) {
    if (!channel) return callHandler(handler, data, context); // a Kafka event cannot be acknowledged by hand
    this.#running.add(channel);
    try {
      await callHandler(handler, data, context);
      const mustWait = this.#noAck === false || this.#settlingHandlers.has(handler) || (this.#noAck === undefined && channel.isTaken);
      if (mustWait) await this.#awaitSettlement(channel, message.signal);
    } finally {
      this.#running.delete(channel);
      // A handler may take the channel only where its work has succeeded. One that only ever calls nack proves nothing.
      if (this.#noAck === undefined && channel.isSettled && !channel.rejection) this.#settlingHandlers.add(handler);
    }
    if (channel.rejection) throw channel.rejection;
    this.#watch(handler, channel, message, pattern);
  }

  /**
   * Watches for a late settlement of a request that has been answered. Even with noAck: false, a request is done at
   * its reply, because it never runs again.
   * @type {(handler: Function, event: Event, message: Message) => void}
   */
  watchRequest(handler, { channel, pattern }, message) {
    if (channel) this.#watch(handler, channel, message, pattern);
  }

  /** @type {(channel: Channel, timeout: AbortSignal) => Promise<void>} */
  async #awaitSettlement(channel, timeout) {
    const hasReturnedInTime = !timeout.aborted;
    await channel.settlement(timeout);
    if (channel.isSettled) return;
    // Only the option tells whether the work has failed. A retry could repeat work that has succeeded.
    if (this.#noAck === undefined && hasReturnedInTime) throw new Unacknowledged(chooseNoAck);
    throw new Error("the handler has returned, but has not called ack or nack in time");
  }

  /**
   * Prepares for a settlement that comes after the message has counted as done, from a handler that has shown no sign
   * of it before it returned. It is too late for a retry then, so a nack publishes the message again. Nothing happens
   * if the channel is settled already.
   * @type {(handler: Function, channel: Channel, message: Message, pattern: string) => void}
   */
  #watch(handler, channel, message, pattern) {
    channel.onSettled = () => {
      if (!this.#settlingHandlers.has(handler)) {
        this.#logger.warn(`holdfast: the handler of ${JSON.stringify(pattern)} returns before its ack or nack, so a crash can lose a message: return the promise of its work`);
      }
      this.#settlingHandlers.add(handler);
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

module.exports = { Settlements };
