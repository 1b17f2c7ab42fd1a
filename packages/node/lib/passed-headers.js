"use strict";
// Lets a received header arrive unchanged when the program passes it on.
//
// A handler gets each header as text, also one that is bytes, a number or repeated. For those, the holdfast binary sends
// the real value too. It goes back in a second header, from which the binary or the relay restores the first.

const { currentCall } = require("./places");

const carrierPrefix = "x-holdfast-typed-";

/** @type {WeakMap<object, { name: string, text: string, value: string }[]>} by a message's headers */
const originals = new WeakMap();

/** @type {(headers: Record<string, string>, values: Record<string, string>) => void} */
function noteReceivedValues(headers, values) {
  originals.set(headers, Object.entries(values).map(([name, value]) => ({ name, text: headers[name], value })));
}

/**
 * Adds the values of the headers that still have the name and the text with which they were received. A copy of a
 * message's headers is recognised while its handler runs.
 * @type {(headers?: Record<string, unknown>) => Record<string, unknown>}
 */
function withReceivedValues(headers) {
  const outgoing = { ...headers };
  const received = originals.get(headers ?? {}) ?? currentCall()?.messages.flatMap((message) => originals.get(message.headers) ?? []) ?? [];
  for (const { name, text, value } of received) {
    if (outgoing[name] !== text) continue;
    outgoing[carrierPrefix + name] ??= value;
    if (text.includes("\0")) delete outgoing[name]; // which PostgreSQL cannot store
  }
  return outgoing;
}

module.exports = { noteReceivedValues, withReceivedValues };
