"use strict";
// The errors with which a handler decides what becomes of a message. index.d.ts says what each one does.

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
/** The handler has returned in time, but its ack has not come by the timeout. So this counts in spite of that timeout. */
class Unacknowledged extends Park {}

/** @type {[typeof Verdict, Result["verdict"]][]} each verdict's word for the holdfast binary, by precedence: those that keep a message come first */
const words = [[Outage, "outage"], [Busy, "busy"], [Hold, "hold"], [Retry, "retry"], [Park, "park"], [Malformed, "malformed"], [Discard, "discard"]];

/** @type {(value: unknown) => value is Error} */
function isError(value) {
  return value instanceof Error || Error.isError(value);
}

/**
 * Returns the verdict that the handler has thrown, if any. Among several in an AggregateError, the order of `words`
 * decides.
 * @type {(error: unknown) => Verdict | undefined}
 */
function chosenVerdict(error) {
  const all = new Set([error]);
  const leaves = [];
  for (const entry of all) { // this also visits the entries that it adds, each once
    if (entry instanceof AggregateError && Array.isArray(entry.errors)) entry.errors.forEach((inner) => all.add(inner));
    else leaves.push(entry);
  }
  const verdicts = leaves.filter((leaf) => leaf instanceof Verdict);
  const chosen = words.map(([kind]) => verdicts.find((verdict) => verdict instanceof kind)).find(Boolean);
  // If there is an ordinary error too, these verdicts would give up work that a retry can mend.
  const givesUp = chosen instanceof Park || chosen instanceof Malformed || chosen instanceof Discard;
  return givesUp && verdicts.length < leaves.length ? undefined : chosen;
}

/**
 * Returns the result for an error. Without a verdict, that is a retry.
 * @type {(error: unknown) => Result}
 */
function failed(error) {
  const chosen = chosenVerdict(error);
  const verdict = words.find(([kind]) => chosen instanceof kind)?.[1] ?? "retry";
  return { verdict, error, published: [] };
}

/**
 * Keeps one Discard from dropping several messages of a batch. It was probably meant for one, and has rolled back the
 * work of the others. They get Park instead, for which the binary first runs each message of a batch again alone.
 * @type {(results: Result[]) => Result[]}
 */
function withoutSharedDiscards(results) {
  /** @type {Map<unknown, number>} */
  const counts = new Map();
  for (const { verdict, error } of results) {
    if (verdict === "discard") counts.set(error, (counts.get(error) ?? 0) + 1);
  }
  return results.map((result) => ((counts.get(result.error) ?? 0) > 1 ? failed(new Park("Discard was thrown for the whole batch")) : result));
}

module.exports = { Busy, Discard, Hold, Malformed, Outage, Park, Retry, Unacknowledged, Verdict, chosenVerdict, failed, isError, withoutSharedDiscards };
