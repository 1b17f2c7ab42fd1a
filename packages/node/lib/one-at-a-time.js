"use strict";
// Keeps a handler's statements from MySQL's driver until the one before has ended.
//
// After a deadlock, MySQL commits each further statement by itself, and commits.js refuses them. It cannot refuse those
// that are in the driver's own queue by then, as after Promise.all. The retry would repeat their effects.

const { EventEmitter } = require("./builtins");

/** @import { Client } from "./clients" */
/** @typedef {{ handlers: number, waiting: (() => void)[] }} Turns the first of waiting is running */

/** @type {WeakMap<object, Turns>} by connection; one that is in here has had its methods replaced */
const turnsByDriver = new WeakMap();

/**
 * Runs work, which is a handler. Call it after guardTransaction, so that a statement meets the guard in its turn.
 * @type {(client: Client, work: () => Promise<void>) => Promise<void>}
 */
async function oneAtATime({ isMySQL, driver }, work) {
  if (!isMySQL || !driver) return work();
  const turns = turnsByDriver.getOrInsertComputed(driver, () => install(driver));
  turns.handlers++;
  try {
    await work();
  } finally {
    turns.handlers--;
  }
}

/** @type {(driver: any) => Turns} */
function install(driver) {
  /** @type {Turns} */
  const turns = { handlers: 0, waiting: [] };
  // MariaDB's connector has the property info. Its interface with promises has no callbacks, and streams by another method.
  const hasPromises = Boolean(driver.info);
  for (const method of ["query", "execute"]) {
    const send = driver[method].bind(driver);
    driver[method] = (/** @type {any[]} */ ...args) => {
      if (turns.handlers === 0 && turns.waiting.length === 0) return send(...args);
      const callback = args.at(-1);
      if (typeof callback === "function") {
        inTurn(turns, (done) => send(...args.slice(0, -1), (/** @type {unknown[]} */ ...results) => (done(), callback(...results))), callback);
        return new EventEmitter(); // stands in for the driver's query object
      }
      if (!hasPromises) return send(...args); // a stream
      return new Promise((resolve, reject) => inTurn(turns, (done) => send(...args).finally(done).then(resolve, reject), reject));
    };
  }
  return turns;
}

/**
 * Calls send when the earlier statements have ended. send calls done at the end of its own. fail gets what it throws.
 * @type {(turns: Turns, send: (done: () => void) => void, fail: (error: unknown) => void) => void}
 */
function inTurn({ waiting }, send, fail) {
  function done() {
    waiting.shift();
    waiting[0]?.();
  }
  function start() {
    try {
      send(done);
    } catch (error) {
      done();
      fail(error);
    }
  }
  if (waiting.push(start) === 1) start();
}

module.exports = { oneAtATime };
