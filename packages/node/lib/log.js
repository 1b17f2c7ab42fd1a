"use strict";
// Tells the program's logger and Sentry of failures, at a bounded rate.

const { describe, stackTrace } = require("./exception");
const { captureInSentry } = require("./sentry");

/** @import { AppOptions } from "../index" */
/** @typedef {NonNullable<AppOptions["logger"]>} Logger */

const periodMs = 60_000;
const maxOfOneKind = 5; // so that a flood does not hide another bug
const maxOfAllKinds = 60;

/** @type {Logger} */
const jsonLogger = { error: (msg) => console.error(JSON.stringify({ time: new Date(), level: "ERROR", msg })) };

class Log {
  #logger;
  #periodStart = -Infinity;
  /** @type {string[]} the kind of each failure that was logged in this period */
  #logged = [];
  #leftOut = 0;

  /** @param {AppOptions} options */
  constructor({ logger, log }) {
    if (logger && typeof logger.error !== "function") throw new TypeError("logger must have a method error");
    this.#logger = logger ?? (log === "json" ? jsonLogger : undefined);
  }

  /** @param {Logger} logger */
  defaultTo(logger) {
    this.#logger ??= logger;
  }

  /**
   * Passes one string: loggers agree on no other argument, and would print all properties of an error.
   * @param {string} text
   */
  error(text) {
    contain(() => (this.#logger ?? console).error(`holdfast: ${text}`));
  }

  /**
   * source is a queue, or the name of a hook.
   * @type {(source: string, text: string, error: unknown) => void}
   */
  failure(source, text, error) {
    const exception = describe(error);
    if (!this.#admit(JSON.stringify([source, exception.type, exception.frames[0]]))) {
      this.#leftOut++;
      return;
    }
    const note = this.#leftOut > 0 ? ` (${this.#leftOut} earlier failures were not logged)` : "";
    this.#leftOut = 0;
    contain(() => captureInSentry(error, source));
    this.error(`${text}${note}: ${stackTrace(exception)}`);
  }

  /**
   * Never rejects.
   * @type {(name: string, hooks: Function[], ...args: unknown[]) => Promise<void>}
   */
  async runHooks(name, hooks, ...args) {
    for (const hook of hooks) {
      try {
        await hook(...args);
      } catch (error) {
        this.failure(name, `a hook of ${name} has failed`, error);
      }
    }
  }

  /** @param {string} kind */
  #admit(kind) {
    if (performance.now() - this.#periodStart >= periodMs) {
      this.#periodStart = performance.now();
      this.#logged = [];
    }
    if (this.#logged.length >= maxOfAllKinds || this.#logged.filter((other) => other === kind).length >= maxOfOneKind) return false;
    this.#logged.push(kind);
    return true;
  }
}

/**
 * A broken logger must not end the process, which would count as a crash of its messages.
 * @param {() => unknown} report
 */
function contain(report) {
  new Promise((resolve) => resolve(report())).catch((error) => process.emitWarning(`holdfast cannot report a failure: ${describe(error).message}`));
}

module.exports = { Log };
