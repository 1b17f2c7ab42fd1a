"use strict";
// The application: its handlers, its hooks and its lifetime. index.d.ts documents the public methods.
//
// An App does not talk to the broker itself. It runs the holdfast binary as a child process, the sidecar, which
// consumes the queues and asks for each call of a handler. A program either calls run, which owns the signals and the
// exit, or start and stop, as alongside a web server.

const { encode } = require("./body");
const { AsyncLocalStorage } = require("./builtins");
const { Log } = require("./log");
const { ReceivedMessage } = require("./message");
const { runTest } = require("./outcomes");
const { PublishError, outgoing } = require("./outgoing");
const { publication } = require("./protocol");
const { Queue } = require("./queue");
const { inboxUseOf } = require("./records");
const { flushSentry } = require("./sentry");
const { Sidecar, exitError } = require("./sidecar");

/** @import { App as DeclaredApp, AppOptions, Middleware, Result } from "../index" */
/** @typedef {Record<"start" | "stop" | "afterMessage" | "parked" | "health", Function[]> & { middleware: Middleware[] }} Hooks */
/** @typedef {Pick<Sidecar, "ready" | "broken" | "exited" | "stop" | "finishHooks">} Consumer a Sidecar, or its stand-in inside recording */
/**
 * @typedef {object} Lifetime one start of the app
 * @property {Promise<Consumer>} sidecar resolves after the start hooks
 * @property {Promise<number>} ended the exit code, after the stop hooks
 * @property {boolean} stopping the program has called stop
 * @property {boolean} [inBackground] start has resolved
 * @property {() => void} [allowStopHooks] set only after the binary has failed in the background. The stop hooks then
 *   wait for the program's own shutdown, and calling this lets them begin
 */

// For this long, a repeated signal counts as the same one. A wrapper such as npm may pass on a signal that the terminal
// has already sent to both processes.
const duplicateSignalMs = 1000;
// How long the stop hooks get if the binary has reported the program as "broken", which means that it needs a restart.
// A hook may then wait for a connection that a hung handler never returns.
const brokenHooksMs = 10_000;
// How long a program may take to shut down after its binary has failed. It must end, even if its shutdown does not.
const shutdownMs = 60_000;
// The longest timeout of a publish.
const maxPublishSeconds = 3600;

/**
 * Collects what the handler of a running app.test gives to app.publish.
 * @type {import("node:async_hooks").AsyncLocalStorage<Result["published"]>}
 */
const publishedInTest = new AsyncLocalStorage();

/** @implements {DeclaredApp} */
class App {
  #options;
  #log;
  /** @type {Map<string, Queue>} */
  #queues = new Map();
  /** @type {Hooks} */
  #hooks = { start: [], stop: [], afterMessage: [], parked: [], health: [], middleware: [] };
  /** @type {Lifetime | undefined} */
  #running;
  /** @type {Sidecar | undefined} the one that start or run has made last */
  #consumer;
  /** @type {Sidecar | undefined} for publishing while there is no consumer */
  #publisher;
  /** @type {Set<Result["published"]>} */
  #recordings = new Set(); // a list for each running call of recording

  /** @param {AppOptions} options */
  constructor(options = {}) {
    if (typeof options !== "object") throw new TypeError("App takes options: new App({ broker })");
    this.#options = options;
    this.#log = new Log(options);
  }

  /**
   * Returns the app's log, so that the NestJS transport can set a default logger.
   * @param {App} app
   */
  static logOf(app) {
    return app.#log;
  }

  /**
   * Notes that a queue also carries requests. The NestJS transport learns of its controllers only after it has
   * registered its queue.
   * @type {(app: App, queue: string) => void}
   */
  static expectRequests(app, queue) {
    Object.assign(app.#queues.get(queue)?.settings ?? {}, { has_requests: true });
  }

  /**
   * Gives the binary a reply to a request of NestJS, and resolves to the binary's error, if it has one. `when` says
   * when to send it, such as "now" or "done". name is the request's pattern, for the log. Without a request, this only
   * asks whether replies are possible.
   * @type {(app: App, when: string, request?: import("../index").Message, message?: object, name?: string) => Promise<string | undefined>}
   */
  static async reply(app, when, request, message, name) {
    const call = request && ReceivedMessage.callIdOf(request);
    // In a test, there is no binary to ask, and a message has no call id.
    const isTest = request ? !call : !app.#consumer?.canAnswer; // without a request, no running binary means a test
    if (isTest) return undefined;
    if (!app.#consumer?.canAnswer) return "the app has stopped";
    return (await app.#consumer.ask("send", { when, call, message, name })).error;
  }

  /**
   * @param {string} name
   * @param {object | Function} options
   * @param {Function} [handle]
   * @returns {this}
   */
  handler(name, options, handle) {
    if (typeof options === "function" && !handle) return this.handler(name, {}, options);
    // "~standard" marks a Standard Schema, given by mistake in place of { body: schema }.
    if (typeof name !== "string" || typeof options !== "object" || "~standard" in options || typeof handle !== "function") {
      throw new TypeError("handler takes a queue, options such as { body: schema }, and a function");
    }
    if (this.#running) throw new Error("the app is running: register handlers before it starts");
    const queue = this.#queues.get(name) ?? new Queue(name, this.#hooks, this.#log);
    queue.add(options, handle);
    this.#queues.set(name, queue); // only now, so that a refused handler leaves no empty queue behind
    return this;
  }

  /** @param {Middleware} middleware */
  use(middleware) {
    return this.#addBeforeStart("use", this.#hooks.middleware, middleware);
  }

  /** @param {Function} hook */
  onParked(hook) {
    return this.#addBeforeStart("onParked", this.#hooks.parked, hook);
  }

  /** @param {Function} check */
  healthCheck(check) {
    return this.#addBeforeStart("healthCheck", this.#hooks.health, check);
  }

  /** @param {Function} hook */
  onStart(hook) {
    this.#hooks.start.push(hook);
    return this;
  }

  /** @param {Function} hook */
  onStop(hook) {
    this.#hooks.stop.unshift(hook); // the last one registered runs first
    return this;
  }

  /** @param {Function} hook */
  afterMessage(hook) {
    this.#hooks.afterMessage.push(hook);
    return this;
  }

  /** @type {DeclaredApp["publish"]} */
  async publish(body, { timeout, ...options } = {}) {
    const isInRange = typeof timeout === "number" && timeout > 0 && timeout <= maxPublishSeconds;
    if (timeout !== undefined && !isInRange) {
      throw new TypeError(`timeout must be a number of seconds, above 0 and up to ${maxPublishSeconds}`);
    }
    const message = outgoing(body, options);
    message.id = String(message.id ?? "") || crypto.randomUUID(); // made here, so that it is known even if the binary dies
    // Inside test or recording, the message is only collected.
    const test = publishedInTest.getStore();
    if (test || this.#recordings.size > 0) {
      for (const recording of [test, ...this.#recordings]) recording?.push(message);
      return message.id;
    }
    inboxUseOf()?.notePublishing();
    const answer = await this.#sender().ask("send", { message: publication(message), declare: message.declare, timeout });
    if (answer.error) throw new PublishError(answer.error, { outcomeUnknown: answer.unknown, messageId: message.id });
    inboxUseOf()?.notePublished();
    return message.id;
  }

  // As the binary's /health/live and /health/ready. An app that was stopped needs no restart; one whose binary has
  // failed does.
  async health() {
    // Inside recording, no binary runs.
    if (this.#recordings.size > 0) return { live: true, ready: true, reason: "" };
    const binaryHasFailed = Boolean(this.#running?.allowStopHooks);
    if (!this.#consumer?.canAnswer) return { live: !binaryHasFailed, ready: false, reason: "the app is not running" };
    const { live = false, ready = false, reason, error } = await this.#consumer.ask("health", {});
    return { live, ready, reason: reason ?? error ?? "" };
  }

  async run() {
    const running = this.#begin({ onlyHooks: false });
    const sidecar = await running.sidecar;
    if (this.#queues.size === 0) {
      this.#log.error("the program names no queue: register a handler before run. Publishing needs no run");
      await this.stop();
      return this.#exit(2); // the exit code for wrong usage
    }
    for (const signal of ["SIGINT", "SIGTERM"]) {
      process.on(signal, function stop() {
        sidecar.stop();
        setTimeout(() => process.off(signal, stop), duplicateSignalMs); // a later signal has its default effect
      });
    }
    // If the binary reports that the program needs a restart, stop, and exit with a failure even if the binary ends
    // cleanly.
    let codeIfBroken = 0;
    void sidecar.broken.then(async () => {
      codeIfBroken = 1;
      sidecar.stop();
      await sidecar.exited;
      setTimeout(() => this.#exit(codeIfBroken), brokenHooksMs); // in case a stop hook hangs
    });
    return this.#exit((await running.ended) || codeIfBroken);
  }

  async start() {
    const running = this.#begin({ onlyHooks: this.#recordings.size > 0 });
    const sidecar = await running.sidecar;
    const earlyExitCode = await Promise.race([sidecar.ready, running.ended]); // ready has no value
    if (earlyExitCode !== undefined && !running.stopping) throw exitError(earlyExitCode);
    running.inBackground = true;
    // If the binary ends although nobody has called stop, the program must not go on without it.
    void running.ended.then((code) => (running.stopping ? undefined : this.#endProgram(code)));
  }

  async stop() {
    const running = this.#running;
    if (!running) return this.#stopPublisher();
    running.stopping = true;
    running.allowStopHooks?.();
    (await running.sidecar).stop();
    const code = await running.ended;
    const wasReported = Boolean(running.allowStopHooks); // #shutDownProgram has logged the failure already
    if (code !== 0 && !wasReported) throw exitError(code);
  }

  /** @type {DeclaredApp["test"]} */
  async test(name, body, { transaction, ...fields } = {}) {
    const queue = this.#queues.get(name);
    if (!queue) throw new Error(`the queue ${name} has no handler`);
    // Make an empty message, and fill in the encoded body and the caller's fields below.
    const cancellation = new AbortController();
    const message = new ReceivedMessage({ queue: name, body: "", message_id: crypto.randomUUID() }, cancellation, transaction);
    Object.assign(message, encode(body), fields);
    /** @type {Result["published"]} */
    const published = [];
    const { result, parked } = await publishedInTest.run(published, () => runTest(this.#options, this.#queues, queue, message, cancellation));
    if (parked) await publishedInTest.run(published, () => this.#log.runHooks("onParked", this.#hooks.parked, parked));
    // The first list has what went to app.publish, and the second what went to message.publish.
    return { ...result, published: [...published, ...result.published] };
  }

  /** @type {DeclaredApp["recording"]} */
  async recording(work) {
    /** @type {Result["published"]} */
    const published = [];
    this.#recordings.add(published); // not by async context, which a test's HTTP request to its own server would lose
    try {
      await work();
    } finally {
      this.#recordings.delete(published);
    }
    return published;
  }

  /**
   * Adds a hook that must be known before the binary starts. A start hook can still do that. method is for errors.
   * @type {(method: string, hooks: Function[], hook: Function) => this}
   */
  #addBeforeStart(method, hooks, hook) {
    if (typeof hook !== "function") throw new TypeError(`${method} takes a function`);
    if (this.#consumer?.canAnswer) throw new Error(`the app is running: call ${method} before it starts`);
    hooks.push(hook);
    return this;
  }

  /**
   * Returns the sidecar to publish through, and starts one without queues if none is running. A publisher that is
   * running wins over a consumer that was started later, so that new messages do not overtake those that it has.
   */
  #sender() {
    if (this.#publisher?.canAnswer) return this.#publisher;
    if (this.#consumer?.canAnswer) return this.#consumer;
    // A publisher must not exit when idle or after checking its settings, and must not publish the store's outbox.
    const options = { ...this.#options, untilIdle: undefined, check: undefined, store: undefined };
    this.#publisher = new Sidecar(options, new Map(), { parked: [], health: [], afterMessage: [] }, this.#log);
    return this.#publisher;
  }

  async #stopPublisher() {
    this.#publisher?.stop();
    await this.#publisher?.exited.catch(() => {}); // each call of publish has already got that error
  }

  /**
   * Starts a lifetime. With onlyHooks, as inside recording, it runs the hooks but no binary.
   * @param {{ onlyHooks: boolean }} options
   */
  #begin({ onlyHooks }) {
    if (this.#running) throw new Error("the app is running already");
    const sidecar = this.#startConsumer(onlyHooks);
    const ended = sidecar.then((consumer) => this.#awaitEnd(consumer)).finally(() => (this.#running = undefined));
    ended.catch(() => {}); // if the start fails, the caller gets the error by awaiting sidecar
    this.#running = { sidecar, ended, stopping: false };
    return this.#running;
  }

  /** @type {(onlyHooks: boolean) => Promise<Consumer>} */
  async #startConsumer(onlyHooks) {
    for (const hook of this.#hooks.start) await hook();
    if (onlyHooks) return consumerWithoutBinary();
    this.#consumer = new Sidecar(this.#options, this.#queues, this.#hooks, this.#log);
    return this.#consumer;
  }

  /**
   * Waits for the binary's exit, runs the stop hooks, and resolves to the exit code.
   * @param {Consumer} consumer
   */
  async #awaitEnd(consumer) {
    try {
      const code = await consumer.exited;
      const running = this.#running;
      if (code !== 0 && running?.inBackground && !running.stopping) await this.#shutDownProgram(running, code);
      return code;
    } finally {
      await consumer.finishHooks(); // the onParked hooks that are running
      await this.#log.runHooks("onStop", this.#hooks.stop);
      await this.#stopPublisher();
    }
  }

  /**
   * Asks the program to shut down after the binary has failed, by emitting SIGTERM. A web server can then finish its
   * requests, which may still need what the stop hooks close. It resolves when the program calls stop or has nothing
   * left to do, or at once if nobody listens for SIGTERM.
   * @type {(running: Lifetime, code: number) => Promise<void>}
   */
  #shutDownProgram(running, code) {
    this.#log.error(exitError(code).message);
    process.once("exit", (programCode) => (process.exitCode = programCode || code)); // the program must not exit with 0
    setTimeout(() => this.#exit(code), shutdownMs).unref();
    return new Promise((resolve) => {
      running.allowStopHooks = resolve;
      process.once("beforeExit", () => resolve()); // it has nothing left to do
      const hasListener = process.emit("SIGTERM", "SIGTERM"); // emit only calls the listeners, and kills nothing
      if (!hasListener) resolve();
    });
  }

  /**
   * Ends the program after the binary has ended by itself. After a clean end, as with untilIdle, a listener for
   * SIGTERM may shut it down in its own way.
   * @param {number} code
   */
  async #endProgram(code) {
    if (code === 0) {
      const hasListener = process.emit("SIGTERM", "SIGTERM");
      if (hasListener) return;
    }
    await this.#exit(code);
  }

  /** @param {number} code with which to exit, once Sentry has sent its events */
  async #exit(code) {
    await flushSentry().catch(() => {}); // ignore a failure: the log has what Sentry would have got
    return process.exit(code);
  }
}

/** @returns {Consumer} a stand-in that is ready at once, never broken, and exits with 0 when it is stopped */
function consumerWithoutBinary() {
  /** @type {PromiseWithResolvers<number>} */
  const { promise: exited, resolve } = Promise.withResolvers();
  return { ready: Promise.resolve(), broken: new Promise(() => {}), exited, stop: () => resolve(0), finishHooks: async () => {} };
}

module.exports = { App };
