"use strict";
// Checks and encodes a message that the program publishes.

const { encode } = require("./body");
const { withReceivedValues } = require("./passed-headers");
const { asKey, asText, isBinaryKey } = require("./text");
const { withTrace } = require("./trace");

/** @import { Message, Result } from "../index" */
/** @typedef {Result["published"][number] & { binaryKey?: boolean }} Outgoing */

/** @type {(name: string, value: unknown) => string} */
function asFlag(name, value) {
  if (typeof value !== "boolean") throw new TypeError(`${name} must be true or false`);
  return String(value);
}

/** @type {(name: string, value: unknown) => string[]} */
function asTexts(name, value) {
  if (!Array.isArray(value)) throw new TypeError(`${name} must be an array`);
  return value.map((entry) => asText(name, entry));
}

/** @typedef {(name: string, value: unknown) => string | string[]} Converter */

/** @type {Map<string, Converter>} for each option of publish, the function that checks it */
const converters = new Map(
  Object.entries({
    exchange: asText, queue: asText, id: asText, type: asText, correlationId: asText, contentType: asText, mandatory: asText,
    key: asKey, orderingKey: asKey,
    declare: asFlag, exact: asFlag, queueType: asText, queueArg: asTexts, transientQueue: asFlag, bind: asTexts, exchangeType: asText, transientExchange: asFlag,
  }),
);

/**
 * Checks a value with convert, and sets the field. A primitive is stored as it is, and an object as convert returns
 * it. null and undefined are skipped.
 * @type {(fields: Record<string, any>, name: string, value: unknown, convert: Converter) => void}
 */
function setChecked(fields, name, value, convert) {
  if (value === undefined || value === null) return;
  const text = convert(name, value);
  fields[name] = typeof value === "object" ? text : value;
}

/**
 * Checks the options of publish, encodes the body, and adds the current trace to the headers.
 * @type {(body: unknown, options: Parameters<Message["publish"]>[1]) => Outgoing}
 */
function outgoing(body, options) {
  const hasOneDestination = Boolean(options?.exchange) !== Boolean(options?.queue);
  if (!hasOneDestination) throw new TypeError("publish takes either an exchange or a queue");
  /** @type {Outgoing} */
  const message = encode(body);
  for (const [name, value] of Object.entries(options)) {
    if (name === "headers") continue;
    const convert = converters.get(name);
    if (!convert) {
      const advice = /^(delay|notBefore)$/.test(name) ? ": for a delay, use addToOutbox with notBefore" : "";
      throw new TypeError(`publish has no option ${name}${advice}`);
    }
    setChecked(message, name, value, convert);
  }
  if (isBinaryKey(options.key)) {
    if ((options.orderingKey ?? "") !== "") throw new TypeError("beside an orderingKey, key must be text");
    message.binaryKey = true;
  }
  message.headers = {};
  for (const [name, value] of Object.entries(withTrace(withReceivedValues(options.headers)))) setChecked(message.headers, name, value, asText);
  return message;
}

class PublishError extends Error {
  /** @param {{ outcomeUnknown?: boolean, messageId?: string, cause?: unknown }} options */
  constructor(reason = "", options = {}) {
    super(reason, options);
    this.name = "PublishError";
    this.outcomeUnknown = options.outcomeUnknown ?? false;
    this.messageId = options.messageId ?? "";
  }
}

module.exports = { PublishError, outgoing };
