"use strict";
// Implements app.test: runs a handler, and asks the holdfast binary what would become of the message, so that tests and
// production share one set of rules.
//
// The binary takes far longer to start than to answer, so it keeps running for as long as the tests' settings stay the
// same.

const { findBinary } = require("./binary");
const { clearTimeout, setTimeout, spawn } = require("./builtins");
const { lineAfterTimeout } = require("./call");
const { ReceivedMessage } = require("./message");
const { verdictLine } = require("./protocol");
const { inboxUseOf } = require("./records");
const { binaryArguments, settingsLine } = require("./sidecar");

/** @import { Socket } from "node:net" */
/** @import { AppOptions, Parked, TestResult } from "../index" */
/** @import { Queue } from "./queue" */
/** @typedef {Record<string, any>} Line */

// A test runner such as Jest loads this module again for each file, so an unused process must end by itself.
const idleMs = 2000;

/** One process of the binary, which answers each line in turn. It keeps the program alive only while an answer is due. */
class Outcomes {
  /** @type {Outcomes | undefined} */
  static #latest;
  #startedFor;
  #child;
  /** @type {{ resolve: (answer: Line) => void, reject: (error: Error) => void }[]} */
  #waiting = [];
  /** @type {Error | undefined} why it has ended */
  #failure;
  /** @type {NodeJS.Timeout | undefined} */
  #idleTimer;

  /**
   * Returns a process with the settings of this app.
   * @type {(options: AppOptions, queues: Map<string, Queue>) => Outcomes}
   */
  static of(options, queues) {
    const command = [findBinary(), ...binaryArguments(options)];
    const settings = { ...settingsLine(options, queues), test: true };
    const wanted = JSON.stringify([command, settings]);
    const latest = Outcomes.#latest;
    if (latest && latest.#startedFor === wanted && !latest.#failure) return latest;
    if (latest) latest.#retire();
    Outcomes.#latest = new Outcomes(command, settings, wanted);
    return Outcomes.#latest;
  }

  /**
   * @param {string[]} command
   * @param {Line} settings
   * @param {string} startedFor
   */
  constructor([binary, ...args], settings, startedFor) {
    this.#startedFor = startedFor;
    this.#child = spawn(binary, args);
    let partialLine = "";
    let reason = "";
    this.#child.stdin.on("error", () => {}); // it has ended, and says why
    this.#child.stderr.setEncoding("utf8").on("data", (text) => (reason += text));
    this.#child.stdout.setEncoding("utf8").on("data", (text) => {
      const lines = (partialLine + text).split("\n");
      partialLine = lines.pop() ?? "";
      for (const line of lines) this.#waiting.shift()?.resolve(JSON.parse(line));
      this.#refOrUnref();
    });
    this.#child.on("error", (error) => this.#end(error));
    this.#child.on("close", () => this.#end(new Error(reason.trim() || "holdfast has ended without an answer")));
    /** Rejects if a start would refuse the settings. */
    this.started = this.#exchange(settings);
    this.started.catch(() => {}); // each test gets that error
  }

  /** @param {Line} line */
  async ask(line) {
    const [, answer] = await Promise.all([this.started, this.#exchange(line)]);
    return answer;
  }

  /** @type {(line: Line) => Promise<Line>} */
  #exchange(line) {
    return new Promise((resolve, reject) => {
      this.#child.stdin.write(`${JSON.stringify(line)}\n`);
      this.#waiting.push({ resolve, reject });
      this.#refOrUnref();
    });
  }

  #refOrUnref() {
    const action = this.#waiting.length > 0 ? "ref" : "unref";
    this.#child[action]();
    for (const pipe of [this.#child.stdout, this.#child.stderr]) /** @type {Socket} */ (pipe)[action]();
    clearTimeout(this.#idleTimer);
    if (action === "unref") this.#idleTimer = setTimeout(() => this.#retire(), idleMs).unref();
  }

  /** Lets it exit once it has answered the lines that it has. */
  #retire() {
    this.#startedFor = "";
    this.#child.stdin.end();
  }

  /** @param {Error} error */
  #end(error) {
    this.#failure ??= error;
    for (const { reject } of this.#waiting.splice(0)) reject(this.#failure);
  }
}

/**
 * Runs the handler of queue, one of queues, and resolves to the message's outcome. cancellation belongs to the message.
 * `parked` is the argument for the onParked hooks, if the message would be parked.
 * @type {(options: AppOptions, queues: Map<string, Queue>, queue: Queue, message: ReceivedMessage, cancellation: AbortController)
 *   => Promise<{ result: TestResult, parked: Parked | undefined }>}
 */
async function runTest(options, queues, queue, message, cancellation) {
  const { timeouts } = await Outcomes.of(options, queues).started;
  const timer = setTimeout(() => cancellation.abort(), timeouts[queue.name] * 1000);
  const [result] = await queue.run([message]);
  clearTimeout(timer);
  ReceivedMessage.takePublished(message);

  const { exchange, key, type, replyTo, attempt, lap } = message;
  const headers = Object.fromEntries(Object.entries(message.headers ?? {}).filter(([, value]) => typeof value === "string"));
  const fields = { queue: queue.name, message_id: String(message.id), exchange, key: String(key), type, reply_to: replyTo, attempt, lap, headers };
  const line = cancellation.signal.aborted ? { ...lineAfterTimeout("test", result), timed_out: true } : verdictLine("test", result);
  // Another test may have replaced the process meanwhile.
  const { verdict, wait, reason = "", error = "" } = await Outcomes.of(options, queues).ask({ ...line, inbox: inboxUseOf(message)?.report(message), message: fields });
  const isParked = verdict === "park" || verdict === "malformed";
  const failure = result.verdict === "done" && error ? { error: new Error(error), published: [] } : {}; // it has returned without a commit
  return { result: { ...result, ...failure, verdict, wait, reason }, parked: isParked ? { message, reason, error } : undefined };
}

module.exports = { runTest };
