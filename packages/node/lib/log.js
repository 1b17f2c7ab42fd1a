"use strict";
// Tells the program's logger and Sentry of failures, at a bounded rate.

const { findBinary } = require("./binary");
const { spawnSync } = require("./builtins");
const { describe, stackTrace } = require("./exception");
const { captureInSentry } = require("./sentry");
const { Verdict } = require("./verdicts");

/** @import { AppOptions } from "../index" */
/** @import { Exception } from "./exception" */
/** @typedef {(line: Record<string, unknown>) => Promise<Record<string, any>>} Ask has the running binary mask a text */
/** @typedef {NonNullable<AppOptions["logger"]>} Logger */

const periodMs = 60_000;
const maxPerSource = 20;
const maskMs = 5000;

/** @type {Logger} */
const jsonLogger = {
  error: (msg) => console.error(JSON.stringify({ time: new Date(), level: "ERROR", msg })),
  warn: (msg) => console.error(JSON.stringify({ time: new Date(), level: "WARN", msg })),
};

class Log {
  #logger;
  #periodStart = -Infinity;
  /** @type {Map<string, Set<string>>} for each source, the kinds of failure that were logged in this period */
  #logged = new Map();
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
   * A logger need only have the method error.
   * @param {string} text
   */
  warn(text) {
    /** @type {Logger & { warn?: unknown }} */
    const logger = this.#logger ?? console;
    contain(() => (typeof logger.warn === "function" ? logger.warn(`holdfast: ${text}`) : logger.error(`holdfast: ${text}`)));
  }

  /**
   * source is a queue, or the name of a hook. The binary masks the error's credentials, so that all logs follow the same rules.
   * @type {(source: string, text: string, error: unknown, call?: { ask: Ask, headers: object }) => void}
   */
  failure(source, text, error, call) {
    const exception = describe(error);
    if (!this.#admit(source, kindOf(exception))) {
      this.#leftOut++;
      return;
    }
    const note = this.#leftOut > 0 ? ` (${this.#leftOut} earlier failures were not logged)` : "";
    this.#leftOut = 0;
    contain(() => captureInSentry(error, source));
    const deliberate = error instanceof Verdict && !exception.cause && !error.cause; // its frames would show no bug
    const request = { text: stackTrace(deliberate ? { ...exception, frames: [] } : exception), headers: call?.headers, own_log: Boolean(this.#logger) };
    /** @param {Record<string, any>} answer */
    const write = (answer) => {
      if (!answer.shown) this.error(`${text}${note}: ${answer.text ?? maskAlone(request) ?? stackTrace({ ...exception, message: "", cause: undefined })}`);
    };
    if (call) void call.ask(request).then(write);
    else write({});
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

  /** @type {(source: string, kind: string) => boolean} */
  #admit(source, kind) {
    if (performance.now() - this.#periodStart >= periodMs) {
      this.#periodStart = performance.now();
      this.#logged.clear();
    }
    const kinds = this.#logged.get(source) ?? new Set();
    if (kinds.has(kind) || kinds.size >= maxPerSource) return false;
    this.#logged.set(source, kinds.add(kind));
    return true;
  }
}

/**
 * Tells failures apart by where they and their causes were thrown. A text counts only if there are no frames.
 * @type {(exception: Exception) => string}
 */
function kindOf({ type, message, frames, cause }) {
  return JSON.stringify([type, frames.length > 0 ? frames : message]) + (cause ? kindOf(cause) : "");
}

/**
 * Starts the binary for this one text, since a hook can fail while none runs. Returns undefined if that fails.
 * @type {(request: object) => string | undefined}
 */
function maskAlone(request) {
  try {
    const input = `${JSON.stringify({ ...request, mask: "1" })}\n`;
    const { stdout } = spawnSync(findBinary(), ["consume", "--stdio"], { input, encoding: "utf8", timeout: maskMs, maxBuffer: Infinity });
    return JSON.parse(stdout).text;
  } catch {
    return undefined;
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
