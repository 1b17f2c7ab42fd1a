"use strict";
// Hands failures to Sentry, if the program has set it up. Unlike Python's SDK, Node's takes no events from a log.
//
// Sentry gets what the log gets: texts without credentials, and no variables of frames, which hold the message's body.

const { describe } = require("./exception");
const { isError } = require("./verdicts");

/** @typedef {Record<string, any>} Event */
/** @typedef {(data: Event) => Promise<Event | undefined>} Mask has the binary mask all texts; undefined is a failure */

const flushMs = 2000;
// The parts of an event that can quote an error, or what the handler has done. The others have ids, and what the
// program has set on purpose, such as tags.
const textParts = ["exception", "threads", "breadcrumbs", "message", "logentry", "extra", "request"];

// All of Sentry's SDKs share this global. An import would miss the program's copy under pnpm, and in a bundle.
function currentSDK() {
  const versions = Reflect.get(globalThis, "__SENTRY__");
  return versions?.[versions.version];
}

function currentScope() {
  const sdk = currentSDK();
  return sdk?.acs?.getCurrentScope() ?? sdk?.defaultCurrentScope; // acs is the async context strategy
}

/**
 * Keeps the tags and breadcrumbs of one call of a handler from all others. If the queue is sensitive, its messages may
 * carry secrets, so its events lose their breadcrumbs, which have the URLs that the handler calls.
 * @type {<T>(sensitive: boolean, work: () => T) => T}
 */
function inOwnScope(sensitive, work) {
  const contexts = currentSDK()?.acs;
  if (!contexts?.withIsolationScope) return work();
  return contexts.withIsolationScope((/** @type {any} */ scope) => {
    if (sensitive) scope.addEventProcessor((/** @type {object} */ event) => ({ ...event, breadcrumbs: [] }));
    return work();
  });
}

/** @type {(error: unknown, source: string, mask: Mask) => void} */
function captureInSentry(error, source, mask) {
  if (!currentScope()?.getClient()) return;
  const { type = "Error", message: reason } = describe(error);
  const scope = currentScope().clone(); // for this one event
  scope.addEventProcessor((/** @type {Event} */ event) => masked(event, type, mask));
  // Sentry would send all properties of anything but an Error.
  scope.captureException(isError(error) ? error : reason, { captureContext: { tags: { holdfast: source }, extra: { reason } } });
}

/**
 * Resolves to the event with masked texts, or else with only the error's type.
 * @type {(event: Event, type: string, mask: Mask) => Promise<Event>}
 */
async function masked(event, type, mask) {
  const entries = Object.entries(event);
  const rest = Object.fromEntries(entries.filter(([name]) => !textParts.includes(name)));
  const onlyType = { exception: { values: [{ type }] } };
  try {
    const parts = plainData(Object.fromEntries(entries.filter(([name]) => textParts.includes(name))));
    for (const { stacktrace } of [...(parts.exception?.values ?? []), ...(parts.threads?.values ?? [])]) {
      for (const frame of stacktrace?.frames ?? []) delete frame.vars;
    }
    return { ...rest, ...((await mask(parts)) ?? onlyType) };
  } catch {
    return { ...rest, ...onlyType };
  }
}

/**
 * Returns a copy that JSON can carry. A breadcrumb of the console has the very objects that were printed.
 * @type {(parts: Event) => Event}
 */
function plainData(parts) {
  const seen = new WeakSet();
  return JSON.parse(
    JSON.stringify(parts, (_, value) => {
      if (typeof value === "bigint") return String(value);
      if (typeof value !== "object" || value === null) return value;
      if (seen.has(value)) return "[Repeated]";
      seen.add(value);
      return value;
    }),
  );
}

async function flushSentry() {
  await currentScope()?.getClient()?.flush(flushMs);
}

module.exports = { captureInSentry, flushSentry, inOwnScope };
