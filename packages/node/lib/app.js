"use strict";
// The application: its handlers, its hooks and its lifetime.

const { encode } = require("./body");
const { Handler, runLoggingFailures } = require("./handler");
const { ReceivedMessage } = require("./message");
const { Sidecar } = require("./sidecar");

/** @import { App as DeclaredApp, AppOptions, QueueOptions } from "../index" */
/** @typedef {() => unknown} Hook */

// A wrapper such as npm may pass on a signal that the terminal has sent to both.
const duplicateSignalMs = 1000;

/** @param {number} code */
function exitError(code) {
  return new Error(`holdfast has ended with exit code ${code}: see its log on stderr`);
}

/**
 * Lets the program shut down in its own way after a clean stop, as when a signal has reached both processes.
 * @param {number} code
 */
function endProgram(code) {
  if (code !== 0) console.error(exitError(code).message);
  if (code !== 0 || !process.emit("SIGTERM", "SIGTERM")) process.exit(code);
}

/** @implements {DeclaredApp} */
class App {
  #options;
  /** @type {Map<string, Handler>} */
  #handlers = new Map();
  /** @type {{ start: Hook[], stop: Hook[], cleanup: Hook[] }} */
  #hooks = { start: [], stop: [], cleanup: [] };
  /** @type {{ sidecar: Promise<Sidecar>, ended: Promise<number>, stopping: boolean } | undefined} */
  #running;

  /** @param {AppOptions} options */
  constructor(options = {}) {
    if (typeof options !== "object") throw new TypeError("App takes options: new App({ broker })");
    this.#options = options;
  }

  /**
   * @param {string} queue
   * @param {QueueOptions | Function} options
   * @param {Function} [handle]
   * @returns {this}
   */
  handler(queue, options, handle) {
    if (typeof options === "function" && !handle) return this.handler(queue, {}, options);
    if (typeof queue !== "string" || typeof options !== "object" || "~standard" in options || typeof handle !== "function") {
      throw new TypeError("handler takes a queue, options such as { body: schema }, and a function");
    }
    if (this.#running) throw new Error("the app is running: register handlers before it starts");
    if (this.#handlers.has(queue)) throw new Error(`the queue ${queue} has a handler already`);
    this.#handlers.set(queue, new Handler(options, handle, this.#hooks.cleanup));
    return this;
  }

  /** @param {Hook} hook */
  onStart(hook) {
    this.#hooks.start.push(hook);
    return this;
  }

  /** @param {Hook} hook */
  onStop(hook) {
    this.#hooks.stop.unshift(hook);
    return this;
  }

  /** @param {Hook} hook */
  afterMessage(hook) {
    this.#hooks.cleanup.push(hook);
    return this;
  }

  async run() {
    const running = this.#begin();
    const sidecar = await running.sidecar;
    for (const signal of ["SIGINT", "SIGTERM"]) {
      process.on(signal, function stop() {
        sidecar.stop();
        setTimeout(() => process.off(signal, stop), duplicateSignalMs);
      });
    }
    return process.exit(await running.ended);
  }

  async start() {
    const running = this.#begin();
    const sidecar = await running.sidecar;
    const early = await Promise.race([sidecar.attached, running.ended]);
    if (early !== undefined && !running.stopping) throw exitError(early);
    void running.ended.then((code) => running.stopping || endProgram(code));
  }

  async stop() {
    const running = this.#running;
    if (!running) return;
    running.stopping = true;
    (await running.sidecar).stop();
    const code = await running.ended;
    if (code !== 0) throw exitError(code);
  }

  /** @type {DeclaredApp["test"]} */
  async test(queue, body, fields = {}) {
    const handler = this.#handlers.get(queue);
    if (!handler) throw new Error(`the queue ${queue} has no handler`);
    const message = new ReceivedMessage({ queue, body: "", message_id: crypto.randomUUID() }, new AbortController());
    const [result] = await handler.run([Object.assign(message, encode(body), fields)]);
    return result;
  }

  #begin() {
    if (this.#running) throw new Error("the app is running already");
    const sidecar = this.#startSidecar();
    const ended = sidecar
      .then(({ exited }) => exited.finally(() => runLoggingFailures("onStop", this.#hooks.stop)))
      .finally(() => (this.#running = undefined));
    ended.catch(() => {}); // the caller gets a failed start from sidecar
    this.#running = { sidecar, ended, stopping: false };
    return this.#running;
  }

  async #startSidecar() {
    for (const hook of this.#hooks.start) await hook();
    return new Sidecar(this.#options, this.#handlers);
  }
}

module.exports = { App };
