"use strict";
// Runs holdfast consume as a child, and answers its lines.

const { spawn } = require("node:child_process");
const { constants } = require("node:os");
const { ReceivedMessage } = require("./message");
const { snakeCaseEntries, verdictLine } = require("./protocol");

/** @import { AppOptions } from "../index" */
/** @import { Handler } from "./handler" */

function findBinary() {
  if (process.env.HOLDFAST_BINARY) return process.env.HOLDFAST_BINARY;
  const name = `holdfast-mq-${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${name}/bin/holdfast${process.platform === "win32" ? ".exe" : ""}`);
  } catch (cause) {
    throw new Error(`the binary is missing: install the file ${name}-VERSION.tgz, or set HOLDFAST_BINARY to the path of holdfast`, { cause });
  }
}

class Sidecar {
  #handlers;
  #child;
  /** @type {Map<string, AbortController>} */
  #calls = new Map();
  #partialLine = "";
  #reportAttached = () => {};

  /**
   * Starts at once.
   * @param {AppOptions} options
   * @param {Map<string, Handler>} handlers
   */
  constructor({ broker, ...flags }, handlers) {
    const args = snakeCaseEntries(flags).flatMap(([name, values]) => [values].flat().map((value) => `--${name.replaceAll("_", "-")}=${value}`));
    const env = broker ? { ...process.env, HOLDFAST_BROKER: broker } : process.env; // other users can see arguments
    this.#handlers = handlers;
    this.#child = spawn(findBinary(), ["consume", "--stdio", ...args], { env, stdio: ["pipe", "pipe", "inherit"] });
    this.#child.stdin.on("error", () => {}); // it has ended, and its exit code says more
    this.#child.stdout.setEncoding("utf8").on("data", (text) => this.#read(text));

    /** @type {Promise<void>} */
    this.attached = new Promise((resolve) => (this.#reportAttached = resolve));
    /** @type {Promise<number>} its exit code */
    this.exited = new Promise((resolve, reject) => {
      this.#child.on("error", reject);
      this.#child.on("close", (code, signal) => {
        this.#calls.forEach((call) => call.abort());
        resolve(signal ? 128 + constants.signals[signal] : Number(code));
      });
    });
    const queues = [...handlers].map(([queue, handler]) => [queue, Object.fromEntries(snakeCaseEntries(handler.settings))]);
    this.#send({ pid: process.pid, queues: Object.fromEntries(queues) });
  }

  stop() {
    this.#send({ stop: true });
  }

  /** @param {string} text */
  #read(text) {
    const lines = text.split("\n");
    lines[0] = this.#partialLine + lines[0];
    this.#partialLine = lines.pop() ?? "";
    for (const line of lines) this.#receive(JSON.parse(line));
  }

  /** @param {Record<string, any>} line */
  #receive(line) {
    const handler = this.#handlers.get(line.queue);
    if (handler) {
      void this.#answer(handler, line.messages);
    } else if (line.cancel) {
      this.#send({ cancelled: line.cancel });
      this.#calls.get(line.cancel)?.abort();
      this.#calls.delete(line.cancel);
    } else if (line.attached) {
      this.#reportAttached();
    }
  }

  /** @type {(handler: Handler, requests: Record<string, any>[]) => Promise<void>} */
  async #answer(handler, requests) {
    const cancellation = new AbortController();
    this.#calls.set(requests[0].id, cancellation);
    const results = await handler.run(requests.map((request) => new ReceivedMessage(request, cancellation)));
    this.#calls.delete(requests[0].id);
    this.#send(...results.map((result, i) => verdictLine(requests[i].id, result)));
  }

  /**
   * Writes at once: if the next handler crashes, this verdict must have left.
   * @param {object[]} lines
   */
  #send(...lines) {
    this.#child.stdin.write(lines.map((line) => `${JSON.stringify(line)}\n`).join(""));
  }
}

module.exports = { Sidecar };
