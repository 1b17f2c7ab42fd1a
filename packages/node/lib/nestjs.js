"use strict";
// A transport for NestJS: it gives the messages of a queue to the handlers of @EventPattern.

const { Logger } = require("@nestjs/common");
const { Server, Transport } = require("@nestjs/microservices");
const { App } = require("./app");
const { kafkaEvent, queueEvent } = require("./nestjs-events");
const { callHandler, observeExceptions } = require("./nestjs-failures");
const { Park } = require("./verdicts");

/** @import { Message } from "../index" */
/** @import { HoldfastServerOptions } from "../nestjs" */

/** @type {WeakMap<App, { beforeStart: (() => void)[], started?: Promise<void> | undefined }>} the servers of one app start together */
const lifetimes = new WeakMap();

/**
 * Matches as a topic exchange does: * is one word, and # any number of words.
 * @type {(pattern: string[], words: string[]) => boolean}
 */
function matches([first, ...rest], words) {
  if (first === undefined) return words.length === 0;
  if (first === "#") return matches(rest, []) || words.some((_, i) => matches(rest, words.slice(i)));
  return words.length > 0 && (first === "*" || first === words[0]) && matches(rest, words.slice(1));
}

const maxRoutingKeyLength = 255;

class HoldfastServer extends Server {
  #app;
  #lifetime;

  /**
   * @param {App} app
   * @param {HoldfastServerOptions} options
   */
  constructor(app, options) {
    super();
    if (!(app instanceof App) || !options?.queue === !options?.groupId) throw new TypeError("HoldfastServer takes an App, and options with either queue or groupId");
    const refused = ["batch", "body", "decoder", "request", "type"].find((name) => name in options);
    if (refused) throw new TypeError(`HoldfastServer has no option ${refused}: use app.handler for this queue`);
    observeExceptions();
    App.logOf(app).defaultTo(new Logger("Holdfast"));
    this.#app = app;
    this.#lifetime = lifetimes.get(app) ?? { beforeStart: [] };
    lifetimes.set(app, this.#lifetime);

    const { queue, groupId, postfixId = "-server", ...settings } = options;
    this.transportId = queue ? Transport.RMQ : Transport.KAFKA;
    if (queue) {
      // NestJS's producer declares the queue too, and RabbitMQ refuses that if the arguments differ.
      this.#consume(queue, { exact: settings.declare, ...settings }, (message) => queueEvent(message, (pattern) => Boolean(this.#handlerOf(pattern))));
    }
    this.#lifetime.beforeStart.push(() => {
      const patterns = [...this.getHandlers().keys()].sort();
      if (patterns.length === 0) throw new Error(`no controller has an @EventPattern for ${queue ?? groupId}`);
      if (groupId) this.#consume(`${patterns.join(",")}/${groupId}${postfixId}`, settings, kafkaEvent);
    });
  }

  /** @param {(error?: unknown) => void} callback */
  listen(callback) {
    this.#lifetime.started ??= this.#start();
    return this.#lifetime.started.then(() => callback(), callback);
  }

  close() {
    this.#lifetime.started = undefined;
    return this.#app.stop();
  }

  on() {
    throw new Error("HoldfastServer has no events: use app.health or app.onParked");
  }

  /** @returns {any} */
  unwrap() {
    return this.#app;
  }

  async #start() {
    for (const prepare of this.#lifetime.beforeStart.splice(0)) prepare();
    await this.#app.start();
  }

  /** @type {(queue: string, settings: object, read: (message: Message) => import("./nestjs-events").Event) => void} */
  #consume(queue, settings, read) {
    this.#app.handler(queue, { ...settings, body: "bytes" }, (/** @type {Buffer} */ _, /** @type {Message} */ message) => {
      const { pattern, data, context, wantsReply } = read(message);
      const handler = this.#handlerOf(pattern);
      if (!handler) throw new Park(`no handler for the pattern ${JSON.stringify(pattern.slice(0, 200))}`);
      if (wantsReply && !handler.isEventHandler) throw new Park("HoldfastServer sends no replies: use emit, or keep this pattern on NestJS's own transport");
      return callHandler(handler, data, context);
    });
  }

  /** @param {string} pattern */
  #handlerOf(pattern) {
    const exact = this.getHandlerByPattern(pattern);
    if (exact || pattern.length > maxRoutingKeyLength) return exact;
    return [...this.getHandlers()].find(([candidate]) => matches(String(candidate).split("."), pattern.split(".")))?.[1];
  }
}

module.exports = { HoldfastServer };
