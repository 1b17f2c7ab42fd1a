"use strict";
// Runs `holdfast consume` as a child process, and exchanges lines of JSON with it.
//
// That binary talks to the broker, and decides about retries. It sends the messages for each call of a handler, and
// gets a verdict for each: done, retry, park (set aside for a person) and so on. It also cancels calls that have timed
// out, asks for health checks, and reports parked messages and its own state.
//
// In the other direction, the program asks "questions": to publish, for the app's health, or to mask the credentials in
// a text. One key of a line names its kind and holds its id: {"send": "7", ...} is answered by {"sent": "7", ...},
// "mask" by "masked", and "health" by "health".

const { findBinary } = require("./binary");
const { constants, spawn } = require("./builtins");
const { Call } = require("./call");
const { describe } = require("./exception");
const { ReceivedMessage } = require("./message");
const { snakeCaseEntries } = require("./protocol");

/** @import { Socket } from "node:net" */
/** @import { AppOptions } from "../index" */
/** @import { Hooks } from "./app" */
/** @import { Log } from "./log" */
/** @import { Queue } from "./queue" */
/** @typedef {Record<string, any>} Line */

// Questions are written in groups of at most this many. The groups are small, so that the binary can publish the first
// messages while the program is still making the next ones.
const maxBufferedLines = 16;

/** @param {AppOptions} options */
function binaryArguments(options) {
  // Each other option becomes a flag, which is repeated for an array. store goes into the first line instead.
  const flags = snakeCaseEntries({ ...options, broker: undefined, logger: undefined, store: undefined });
  return ["consume", "--stdio", ...flags.flatMap(([name, values]) => [values].flat().map((value) => `--${name.replaceAll("_", "-")}=${value}`))];
}

/** @param {AppOptions} options */
function spawnBinary(options) {
  const env = options.broker ? { ...process.env, HOLDFAST_BROKER: options.broker } : process.env; // not an argument, which other users could see
  return spawn(findBinary(), binaryArguments(options), { env, stdio: ["pipe", "pipe", "inherit"] });
}

/**
 * Returns the settings for the binary's first line.
 * @type {(options: AppOptions, queues: Map<string, Queue>) => Line}
 */
function settingsLine(options, queues) {
  return {
    protocol: 2, // the binary ignores signals, and stops at the line "stop"
    pid: process.pid,
    queues: Object.fromEntries([...queues].map(([name, queue]) => [name, queue.settings])),
    store: storeSettings(options.store),
  };
}

/** @param {AppOptions["store"]} store */
function storeSettings(store) {
  if (store === undefined || store === null) return undefined;
  return typeof store === "string" ? { url: store } : Object.fromEntries(snakeCaseEntries(store));
}

class Sidecar {
  #queues;
  #hooks;
  #log;
  #child;
  /** @type {Map<string, Call>} by the id of the call's first message */
  #calls = new Map();
  /** @type {Map<string, (answer: Line) => void>} the questions that wait for an answer, by id */
  #questions = new Map();
  #lastQuestionId = 0;
  /** @type {Set<Promise<void>>} the onParked hooks that are running */
  #parkedHooks = new Set();
  #partialLine = ""; // what has come after the last newline
  /** @type {string[]} the questions that were not written yet */
  #bufferedLines = [];
  #started = false; // the binary has accepted the settings
  #stopping = false;
  #ended = false;
  #reportReady = () => {}; // resolves ready
  #reportBroken = () => {}; // resolves broken
  #askToMask = this.ask.bind(this, "mask");

  /**
   * Starts at once. Without queues it only publishes, and lets the program exit whenever no answer is due.
   * @param {AppOptions} options
   * @param {Map<string, Queue>} queues
   * @param {Pick<Hooks, "parked" | "health" | "afterMessage">} hooks
   * @param {Log} log
   */
  constructor(options, queues, hooks, log) {
    this.#queues = queues;
    this.#hooks = hooks;
    this.#log = log;
    this.#child = spawnBinary(options);
    this.#child.stdin.on("error", () => {}); // the binary has ended, and its exit code says more
    this.#child.stdout.setEncoding("utf8").on("data", (text) => this.#read(text));

    /** @type {Promise<void>} all queues are attached (being consumed), or attaching has failed or is slow */
    this.ready = new Promise((resolve) => (this.#reportReady = resolve));
    /** @type {Promise<void>} the binary has found that the program needs a restart, as when a handler never ends */
    this.broken = new Promise((resolve) => (this.#reportBroken = resolve));
    /** @type {Promise<number>} its exit code */
    this.exited = new Promise((resolve, reject) => {
      this.#child.on("error", (error) => {
        this.#end(error);
        reject(error);
      });
      this.#child.on("close", (code, signal) => {
        const exitCode = signal ? 128 + constants.signals[signal] : Number(code); // as a shell reports it
        this.#end(exitError(exitCode));
        resolve(exitCode);
      });
    });
    this.exited.catch(() => {}); // no unhandled rejection: a program that only publishes gets the error in its answers
    this.#send({
      ...settingsLine(options, queues),
      parked: hooks.parked.length > 0, // whether to report parked messages
      health_check: hooks.health.length > 0, // whether to ask for health checks
    });
  }

  /**
   * Whether a question would be answered. After a stop, the binary may exit at any moment unless a call is
   * running.
   */
  get canAnswer() {
    const mayExit = this.#stopping && this.#calls.size === 0;
    return !this.#ended && !mayExit;
  }

  /**
   * Sends a question, and resolves to its answer. It adds the question's id to line, and never rejects. If the binary
   * ends first, the answer has an error.
   * @type {(kind: "send" | "health" | "mask", line: Line) => Promise<Line>}
   */
  ask(kind, line) {
    if (this.#ended) return Promise.resolve({ error: "holdfast has ended" });
    this.#lastQuestionId++;
    line[kind] = String(this.#lastQuestionId);
    this.#bufferedLines.push(JSON.stringify(line));
    // If no other question is open, or the group is full, it is written at once. Otherwise the first line of a group
    // schedules the write for the next microtask.
    if (this.#questions.size === 0 || this.#bufferedLines.length >= maxBufferedLines) this.#send();
    else if (this.#bufferedLines.length === 1) void Promise.resolve().then(() => this.#send());
    return new Promise((resolve) => {
      this.#questions.set(line[kind], resolve);
      if (this.#questions.size === 1) this.#refOrUnrefChild();
    });
  }

  /** Asks the binary to finish the running calls and to exit. */
  stop() {
    this.#stopping = true;
    this.#refOrUnrefChild();
    this.#send({ stop: true });
  }

  /** Waits for the onParked hooks that are running. */
  async finishHooks() {
    await Promise.all(this.#parkedHooks);
  }

  /**
   * Lets a binary without queues keep the program alive only while an answer or its exit is due. Node does not exit
   * while a child or its pipe is referenced.
   */
  #refOrUnrefChild() {
    if (this.#queues.size > 0 || this.#ended) return;
    const action = this.#questions.size > 0 || this.#stopping ? "ref" : "unref";
    this.#child[action]();
    /** @type {Socket} */ (this.#child.stdout)[action]();
  }

  /**
   * Aborts the calls, and fails the open questions. If the binary had started, it may have acted on them, so their
   * outcome is unknown.
   * @param {Error} error
   */
  #end(error) {
    this.#ended = true;
    this.#calls.forEach((call) => call.abort());
    this.#questions.forEach((resolve) => resolve({ error: error.message, unknown: this.#started }));
    this.#questions.clear();
  }

  /** @param {string} text */
  #read(text) {
    const lines = text.split("\n");
    lines[0] = this.#partialLine + lines[0];
    this.#partialLine = lines.pop() ?? "";
    for (const line of lines) this.#receive(JSON.parse(line));
  }

  /** @param {Line} line of the kind that its keys show: a call has queue, an answer has its question's id, and so on */
  #receive(line) {
    const queue = this.#queues.get(line.queue);
    if (queue) void this.#call(queue, line.messages);
    else if (line.sent || line.health || line.masked) this.#answered(line.sent ?? line.health ?? line.masked, line);
    else if (line.cancel) this.#cancel(line.cancel);
    else if (line.check) void this.#check(line.check);
    else if (line.parked) void this.#parked(line.parked);
    else this.#changeState(line);
  }

  /** @param {Line} line */
  #changeState({ started, attached, away, broken }) {
    if (started) {
      this.#started = true;
      this.#refOrUnrefChild();
    }
    const readyToPublish = started && this.#queues.size === 0; // without queues, there is nothing to attach
    if (attached || away || readyToPublish) this.#reportReady(); // away: attaching has failed, or is slow
    if (broken) {
      this.#log.error(`the program needs a restart: ${broken}`);
      this.#reportBroken();
    }
  }

  /**
   * Runs a handler, and sends its verdicts. requests has the encoded messages: one, or a batch.
   * @type {(queue: Queue, requests: Line[]) => Promise<void>}
   */
  async #call(queue, requests) {
    const call = new Call(queue, requests, this.#log, this.#askToMask);
    this.#calls.set(requests[0].id, call);
    const verdicts = await call.run();
    this.#calls.delete(requests[0].id);
    this.#send(...verdicts);
  }

  /** @type {(id: string, answer: Line) => void} */
  #answered(id, answer) {
    this.#questions.get(id)?.(answer);
    this.#questions.delete(id);
    if (this.#questions.size === 0) this.#refOrUnrefChild();
  }

  /**
   * Aborts a call that has timed out, and tells the binary where its handler was, and what it has committed.
   * @param {string} id
   */
  #cancel(id) {
    const call = this.#calls.get(id); // undefined if its verdict crossed the cancel
    this.#send({ cancelled: id, exception: call?.timeOut(), inboxes: call?.seenCommits() });
    call?.abort();
    this.#calls.delete(id);
  }

  /**
   * Runs the health checks, and answers the binary. The afterMessage hooks follow, as they do after a handler, since a
   * check may use the same resources.
   * @param {string} id
   */
  async #check(id) {
    const error = await this.#findHealthFailure();
    await this.#log.runHooks("afterMessage", this.#hooks.afterMessage);
    this.#send({ checked: id, error });
  }

  async #findHealthFailure() {
    try {
      for (const check of this.#hooks.health) {
        const healthy = await check();
        if (healthy === false) return "the health check has returned false";
      }
      return undefined;
    } catch (error) {
      return describe(error).message || "the health check has failed";
    }
  }

  /** @param {Line} parked */
  async #parked({ queue, message: request, reason = "", error = "" }) {
    // The hooks get the same kind of message as a handler, but nothing ever aborts its signal.
    const message = new ReceivedMessage({ queue, body: "", ...request }, new AbortController());
    ReceivedMessage.takePublished(message); // makes message.publish fail, since no verdict follows that could carry a publication
    const running = this.#log.runParkedHooks(this.#hooks.parked, { message, reason, error });
    this.#parkedHooks.add(running);
    await running;
    this.#parkedHooks.delete(running);
  }

  /**
   * Writes the waiting questions and these lines at once. A verdict must have left before the next handler can crash
   * the process.
   * @param {object[]} lines
   */
  #send(...lines) {
    for (const line of lines) this.#bufferedLines.push(JSON.stringify(line));
    if (this.#bufferedLines.length === 0) return;
    this.#child.stdin.write(`${this.#bufferedLines.join("\n")}\n`);
    this.#bufferedLines = [];
  }
}

/** @param {number} code */
function exitError(code) {
  return new Error(`holdfast has ended with exit code ${code}: see its log on stderr`);
}

module.exports = { Sidecar, binaryArguments, exitError, settingsLine };
