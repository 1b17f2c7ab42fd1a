"use strict";
// Reports failures to the program's logger and to Sentry, at a bounded rate.
//
// A stack may quote credentials, so the holdfast binary masks its text first. The binary's answer also says whether it
// has "shown" the failure to a person itself, in which case nothing is logged here. A Verdict is an error that a
// handler throws on purpose, such as Park.

const { findBinary } = require("./binary");
const { setTimeout, spawnSync } = require("./builtins");
const { describe, stackTrace } = require("./exception");
const { captureInSentry } = require("./sentry");
const { Verdict } = require("./verdicts");

/** @import { AppOptions, Parked } from "../index" */
/** @import { Exception } from "./exception" */
/** @typedef {(line: Record<string, unknown>) => Promise<Record<string, any>>} Ask has the running binary mask a text */
/** @typedef {NonNullable<AppOptions["logger"]>} Logger */

const periodMs = 60_000; // of the rate limit
const maxPerSource = 20; // how many kinds of failure one source may log in a period
const maskTimeoutMs = 5000; // for the process of askAlone
const parkedPausesMs = [1000, 2000]; // between the three tries of onParked, as in Go; short, because a stop waits for them

/** @type {Logger} for log: "json", so that these lines match the binary's on stderr */
const jsonLogger = {
  error: (msg) => console.error(JSON.stringify({ time: new Date(), level: "ERROR", msg })),
  warn: (msg) => console.error(JSON.stringify({ time: new Date(), level: "WARN", msg })),
};

/** Logs each kind of failure once a minute for each source, which is a queue or the name of a hook. */
class Log {
  #logger; // undefined means the console
  #periodStart = -Infinity;
  /** @type {Map<string, Set<string>>} for each source, the kinds of failure that were logged in this period */
  #logged = new Map();
  #refusedCount = 0; // the failures that the rate limit has refused since it last let one through

  /** @param {AppOptions} options */
  constructor({ logger, log }) {
    if (logger && typeof logger.error !== "function") throw new TypeError("logger must have a method error");
    this.#logger = logger ?? (log === "json" ? jsonLogger : undefined);
  }

  /** @param {Logger} logger is used unless the options have chosen one */
  defaultTo(logger) {
    this.#logger ??= logger;
  }

  /**
   * Logs an error. The logger gets a single string, because loggers agree on no other argument, and would print all
   * properties of an Error.
   * @param {string} text
   */
  error(text) {
    reportSafely(() => (this.#logger ?? console).error(`holdfast: ${text}`));
  }

  /**
   * Logs a warning, through the logger's method error if it has no warn.
   * @param {string} text
   */
  warn(text) {
    /** @type {Logger & { warn?: unknown }} */
    const logger = this.#logger ?? console;
    reportSafely(() => (typeof logger.warn === "function" ? logger.warn(`holdfast: ${text}`) : logger.error(`holdfast: ${text}`)));
  }

  /**
   * Logs text with the error's masked stack, unless the rate limit refuses it, and reports whether it has. `ask` reaches
   * the running binary, and `headers` are the message's, whose credentials the stack may quote.
   * @type {(source: string, text: string, error: unknown, about?: { ask?: Ask, headers?: object | undefined }) => boolean}
   */
  failure(source, text, error, { ask, headers: allHeaders } = {}) {
    const exception = describe(error);
    if (!this.#admit(source, kindOf(exception))) {
      this.#refusedCount++;
      return false;
    }
    const note = this.#refusedCount > 0 ? ` (${this.#refusedCount} earlier failures were not logged)` : "";
    this.#refusedCount = 0;
    const headers = Object.fromEntries(Object.entries(allHeaders ?? {}).filter(([, value]) => typeof value === "string")); // the handler may have added others
    const maskData = async (/** @type {object} */ data) => (await ask?.({ data, headers }))?.data ?? askAlone({ data, headers })?.data;
    reportSafely(() => captureInSentry(error, source, maskData));
    const deliberate = error instanceof Verdict && !exception.cause && !error.cause; // its frames would show no bug
    // own_log tells the binary that the program has set up a logger. That is part of its decision on "shown".
    const request = { text: stackTrace(deliberate ? { ...exception, frames: [] } : exception), headers, own_log: Boolean(this.#logger) };
    /** @param {Record<string, any>} answer */
    const write = (answer) => {
      if (answer.shown) return;
      // Without a text from the running binary, start one to mask it. If that fails too, log only the error's type and
      // frames.
      const stack = answer.text ?? askAlone(request)?.text ?? stackTrace({ ...exception, message: "", cause: undefined });
      this.error(`${text}${note}: ${stack}`);
    };
    if (ask) void ask(request).then(write);
    else write({}); // which falls back to askAlone
    return true;
  }

  /**
   * Runs the hooks one after the other, and logs their failures. It never rejects. Only those of onParked have an
   * argument. Each of their failures gets at least a warning, since nothing else tells a person which messages to look at.
   * @type {(name: string, hooks: Function[], ...args: [] | [Parked]) => Promise<void>}
   */
  async runHooks(name, hooks, ...args) {
    const message = args[0]?.message;
    const text = `a hook of ${name} has failed${message ? ` for message ${JSON.stringify(message.id)} of ${message.queue}` : ""}`;
    for (const hook of hooks) {
      try {
        await hook(...args);
      } catch (error) {
        const isLogged = this.failure(name, text, error, { headers: message?.headers });
        if (!isLogged && message) this.warn(`${text}: ${describe(error).type ?? "an error"}`);
      }
    }
  }

  /**
   * Runs the hooks of onParked, and gives each that fails two more tries. Only its last failure is logged.
   * @type {(hooks: Function[], parked: Parked) => Promise<void>}
   */
  async runParkedHooks(hooks, parked) {
    let due = hooks;
    for (const pauseMs of parkedPausesMs) {
      const failed = [];
      for (const hook of due) {
        try {
          await hook(parked);
        } catch {
          failed.push(hook);
        }
      }
      if (failed.length === 0) return;
      due = failed;
      await new Promise((resolve) => setTimeout(resolve, pauseMs));
    }
    await this.runHooks("onParked", due, parked);
  }

  /**
   * Reports whether the rate limit lets this failure through, and counts it.
   * @type {(source: string, kind: string) => boolean}
   */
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
 * Tells failures apart by their type, and by where they and their causes were thrown. The text, which often has an id
 * in it, counts only if there are no frames.
 * @type {(exception: Exception) => string}
 */
function kindOf({ type, message, frames, cause }) {
  return JSON.stringify([type, frames.length > 0 ? frames : message]) + (cause ? kindOf(cause) : "");
}

/**
 * Has a new process of the binary mask a text or data, for when no running one can be asked. Returns its answer, or
 * undefined if that fails.
 * @type {(request: object) => Record<string, any> | undefined}
 */
function askAlone(request) {
  try {
    const input = `${JSON.stringify({ ...request, mask: "1" })}\n`; // "1" is the request's id
    const { stdout } = spawnSync(findBinary(), ["consume", "--stdio"], { input, encoding: "utf8", timeout: maskTimeoutMs, maxBuffer: Infinity });
    return JSON.parse(stdout);
  } catch {
    return undefined;
  }
}

/**
 * Runs report, and turns its failure into a warning. A broken logger must not end the process, because the binary would
 * count that as a crash against the messages that are running.
 * @param {() => unknown} report
 */
function reportSafely(report) {
  // The promise catches both a throw and a rejection, and still calls report at once.
  new Promise((resolve) => resolve(report())).catch((error) => process.emitWarning(`holdfast cannot report a failure: ${describe(error).message}`));
}

module.exports = { Log };
