"use strict";
// A transport for NestJS: it gives the messages of a queue to the handlers of @EventPattern and @MessagePattern.
//
// It registers one handler with the App, which reads each message as NestJS would, and dispatches it by its pattern. A
// message is an event, or a request whose caller waits for a reply. Throwing Park sets a message aside for a person,
// and Discard drops it. nestjs.d.ts documents the options.

const { Logger } = require("@nestjs/common");
const { Server, Transport } = require("@nestjs/microservices");
const { App } = require("./app");
const { Inbox } = require("./inbox");
const { deserializedEvent, kafkaEvent, queueEvent } = require("./nestjs-events");
const { observeExceptions } = require("./nestjs-failures");
const { Request } = require("./nestjs-requests");
const { Settlements } = require("./nestjs-settlements");
const { Discard, Park } = require("./verdicts");

/** @import { Message } from "../index" */
/** @import { HoldfastServerOptions } from "../nestjs" */
/** @import { Event } from "./nestjs-events" */

/**
 * The servers of one app start together. The first listen runs the beforeStart functions of all, and starts the app.
 * @type {WeakMap<App, { beforeStart: (() => void)[], started?: Promise<void> | undefined }>}
 */
const lifetimes = new WeakMap();

/**
 * Matches as a topic exchange does: * is one word, and # any number of words. Both arguments are split at their dots.
 * @type {(pattern: string[], words: string[]) => boolean}
 */
function matches([first, ...rest], words) {
  if (first === undefined) return words.length === 0;
  if (first === "#") return matches(rest, []) || words.some((_, i) => matches(rest, words.slice(i)));
  return words.length > 0 && (first === "*" || first === words[0]) && matches(rest, words.slice(1));
}

const maxRoutingKeyLength = 255; // AMQP's limit
const maxQuotedLength = 200; // how much of an unknown pattern, which a producer has chosen, goes into an error
const noRepliesOnKafka = "requests beside events are answered only on RabbitMQ";

// HoldfastServer replaces Transport.RMQ if its options have queue, and Transport.KAFKA if they have groupId.
class HoldfastServer extends Server {
  #app;
  #inInbox;
  #lifetime;
  #settlements;
  #logger = new Logger("Holdfast");

  /**
   * @param {App} app
   * @param {HoldfastServerOptions} options
   */
  constructor(app, options) {
    super();
    const hasOneSource = Boolean(options?.queue) !== Boolean(options?.groupId);
    if (!(app instanceof App) || !hasOneSource) throw new TypeError("HoldfastServer takes an App, and options with either queue or groupId");
    // These options of app.handler change what a handler gets or returns, which is up to NestJS here.
    const refused = ["batch", "body", "decoder", "request", "type"].find((name) => name in options);
    if (refused) throw new TypeError(`HoldfastServer has no option ${refused}: use app.handler for this queue`);
    if (options.groupId && (options.serializer || options.deserializer)) throw new TypeError("serializer and deserializer need queue, not groupId");
    if (typeof (options.noAck ?? true) !== "boolean") throw new TypeError("noAck must be true or false");
    if (options.groupId && options.noAck !== undefined) throw new TypeError("noAck needs queue, not groupId: a KafkaContext has no ack");
    observeExceptions(); // NestJS would hide a handler's error from us
    App.logOf(app).defaultTo(this.#logger); // unless the app has a logger of its own
    this.#app = app;
    this.#lifetime = lifetimes.get(app) ?? { beforeStart: [] };
    lifetimes.set(app, this.#lifetime);

    // "-server" is what NestJS appends to the group's name, so a service that switches to Holdfast keeps its offsets.
    const { queue, groupId, postfixId = "-server", serializer, deserializer, noAck, inbox, inboxId, ...settings } = options;
    this.#inInbox = Inbox.runner(inbox, inboxId);
    this.#settlements = new Settlements(noAck ?? undefined, app, this.#logger);
    this.initializeSerializer({ serializer });
    this.transportId = queue ? Transport.RMQ : Transport.KAFKA;
    if (queue) {
      const hasHandler = (/** @type {string} */ pattern) => Boolean(this.#handlerOf(pattern));
      const read = (/** @type {Message} */ message) => (deserializer ? deserializedEvent(message, deserializer) : queueEvent(message, hasHandler));
      // NestJS's producer declares the queue too, and RabbitMQ refuses that if the arguments differ. So if Holdfast
      // declares the queue (declare), it adds no arguments of its own (exact), unless the options say otherwise.
      this.#consume(queue, { exact: settings.declare, ...settings }, read);
    }
    // NestJS adds the controllers' handlers only after this constructor.
    this.#lifetime.beforeStart.push(() => {
      const patterns = [...this.getHandlers().keys()].sort();
      if (patterns.length === 0) throw new Error(`no controller has an @EventPattern or a @MessagePattern for ${queue ?? groupId}`);
      // On Kafka, each pattern is a topic, and a queue's name is "TOPIC,TOPIC/GROUP".
      if (groupId) this.#consume(`${patterns.join(",")}/${groupId}${postfixId}`, settings, kafkaEvent);
      if (queue && this.#requestPatterns().length > 0) App.expectRequests(app, queue);
    });
  }

  /** @param {(error?: unknown) => void} callback is told that the start has succeeded, or gets its error */
  listen(callback) {
    this.#lifetime.started ??= this.#start();
    return this.#lifetime.started.then(() => this.#warnOfRequests()).then(() => callback(), callback);
  }

  close() {
    this.#lifetime.started = undefined;
    return this.#app.stop();
  }

  // NestJS's Server requires on and unwrap, which normally expose the client of the broker.
  on() {
    throw new Error("HoldfastServer has no events: use app.health or app.onParked");
  }

  /** @returns {any} */
  unwrap() {
    return this.#app;
  }

  async #start() {
    // splice empties the list, so that a listen after close does not register the Kafka handlers again.
    for (const prepare of this.#lifetime.beforeStart.splice(0)) prepare();
    await this.#app.start();
  }

  /**
   * Resolves to the reason why requests cannot be answered, if there is one. App.reply with "never" sends nothing, and
   * only asks whether the broker supports replies.
   */
  async #whyNoReplies() {
    return this.transportId === Transport.KAFKA ? noRepliesOnKafka : App.reply(this.#app, "never");
  }

  #requestPatterns() {
    return [...this.getHandlers()].filter(([, handler]) => !handler.isEventHandler).map(([pattern]) => pattern);
  }

  async #warnOfRequests() {
    const patterns = this.#requestPatterns();
    if (patterns.length === 0) return;
    const whyUnanswerable = await this.#whyNoReplies();
    if (whyUnanswerable) this.#logger.warn(`holdfast: requests for ${patterns.join(", ")} will be parked, and their callers get no answer: ${whyUnanswerable}`);
  }

  /**
   * Registers the App's handler for queue. It takes the body as bytes, so that the App leaves the parsing to read.
   * @type {(queue: string, settings: object, read: (message: Message) => Event | Promise<Event>) => void}
   */
  #consume(queue, settings, read) {
    this.#app.handler(queue, { ...settings, body: "bytes" }, async (/** @type {Buffer} */ _, /** @type {Message} */ message) => {
      await this.#dispatch(await read(message), message);
    });
  }

  /**
   * Answers a request, or runs an event. A request that cannot be answered is parked, unless #takesAsEvent.
   * @type {(event: Event, message: Message) => Promise<void>}
   */
  async #dispatch(event, message) {
    const handler = this.#handlerOf(event.pattern);
    if (event.channel) this.#settlements.share(event.channel); // so that it can ack other messages too
    if (event.requestId !== undefined) {
      const request = new Request(this.#app, message, this.serializer);
      // open makes sure that the caller gets an error reply if anything fails from here on.
      const whyUnanswerable = this.transportId === Transport.KAFKA ? noRepliesOnKafka : await request.open(event.pattern);
      const isAnswerable = !whyUnanswerable;
      if (isAnswerable && handler) {
        await request.answer(this, handler, event);
        return this.#settlements.watchRequest(handler, event, message);
      }
      if (isAnswerable) {
        await request.refuseUnknownPattern(event.requestId);
        throw new Discard("no handler has this pattern");
      }
      // The request cannot be answered. Unless it is parked here or for lack of a handler, it runs as an event.
      if (handler && !(await this.#takesAsEvent(handler, message))) throw new Park(`the request cannot be answered: ${whyUnanswerable}`);
    }
    if (!handler) throw new Park(`no handler for the pattern ${JSON.stringify(event.pattern.slice(0, maxQuotedLength))}`);
    if (!this.#inInbox) return this.#settlements.handle(handler, event, message);
    return this.#inInbox(event.data, message, (transaction) => {
      Object.assign(event.context, { transaction });
      return this.#settlements.handle(handler, event, message);
    });
  }

  /**
   * Reports whether a request that cannot be answered runs as an event. That needs an @EventPattern handler, and
   * either no reply address or a transport that cannot reply.
   * @type {(handler: { isEventHandler?: boolean }, message: Message) => Promise<boolean>}
   */
  async #takesAsEvent(handler, message) {
    if (!handler.isEventHandler) return false;
    return !message.replyTo || Boolean(await this.#whyNoReplies());
  }

  /**
   * Returns the handler of exactly this pattern, or else the first one whose wildcards match it.
   * @param {string} pattern
   */
  #handlerOf(pattern) {
    const exact = this.getHandlerByPattern(pattern);
    // The pattern comes from the message, and the time to match # grows with its length. No routing key is longer.
    if (exact || pattern.length > maxRoutingKeyLength) return exact;
    return [...this.getHandlers()].find(([candidate]) => matches(String(candidate).split("."), pattern.split(".")))?.[1];
  }
}

module.exports = { HoldfastServer };
