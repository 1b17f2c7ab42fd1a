"use strict";
// The errors with which a handler decides what becomes of a message.

/** @import { Result } from "../index" */

class Verdict extends Error {
  /** @param {{ cause?: unknown, group?: string, after?: number }} options */
  constructor(reason = "", options = {}) {
    super(reason, options);
    this.name = new.target.name;
    this.group = String(options.group ?? "");
    this.after = Number(options.after) || 0;
  }
}

class Retry extends Verdict {}
class Busy extends Verdict {}
class Outage extends Verdict {}
class Hold extends Verdict {}
class Park extends Verdict {}
class Malformed extends Verdict {}
class Discard extends Verdict {}

/** @type {[typeof Verdict, Result["verdict"]][]} */
const words = [[Busy, "busy"], [Outage, "outage"], [Hold, "hold"], [Park, "park"], [Malformed, "malformed"], [Discard, "discard"]];

/** @type {(error: unknown) => Result} */
function failed(error) {
  const verdict = words.find(([kind]) => error instanceof kind)?.[1] ?? "retry";
  return { verdict, error, published: [] };
}

module.exports = { Busy, Discard, Hold, Malformed, Outage, Park, Retry, Verdict, failed };
