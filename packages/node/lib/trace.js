"use strict";
// Continues traces, if the program has OpenTelemetry.

function loadOpenTelemetry() {
  try {
    return require("@opentelemetry/api");
  } catch {
    return undefined;
  }
}

const api = loadOpenTelemetry();

/** @type {<T>(fields: Record<string, string>, work: () => T) => T} */
function continueTrace(fields, work) {
  return api ? api.context.with(api.propagation.extract(api.ROOT_CONTEXT, fields), work) : work();
}

/**
 * Returns the headers of an outgoing message.
 * @type {(headers?: Record<string, string>) => Record<string, string>}
 */
function withTrace(headers) {
  const fields = {};
  api?.propagation.inject(api.context.active(), fields);
  return { ...fields, ...headers };
}

module.exports = { continueTrace, withTrace };
