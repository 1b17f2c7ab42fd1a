"use strict";
// Converts between bodies and the program's values.

const { Malformed } = require("./verdicts");

/** @import { Message, QueueOptions } from "../index" */

const utf8 = new TextDecoder("utf-8", { fatal: true });

/** @param {unknown} value */
function encode(value) {
  if (value instanceof Uint8Array) return { body: Buffer.from(value), contentType: "application/octet-stream" };
  if (typeof value === "string") return { body: Buffer.from(value), contentType: "text/plain" };
  if (value === undefined || value instanceof Promise) throw new TypeError(`${value} cannot be sent as JSON`);
  return { body: Buffer.from(JSON.stringify(value)), contentType: "application/json" };
}

/** @type {(read: () => unknown) => unknown} */
function orMalformed(read) {
  try {
    return read();
  } catch (cause) {
    throw new Malformed("", { cause });
  }
}

/** @param {Message} message */
function parse(message) {
  return message.tombstone ? null : orMalformed(() => JSON.parse(utf8.decode(message.body)));
}

/** @type {(format: QueueOptions["body"]) => (message: Message) => unknown} */
function decoder(format = "json") {
  if (format === "json") return parse;
  if (format === "bytes") return (message) => message.body;
  if (format === "text") return (message) => orMalformed(() => utf8.decode(message.body));
  if (!format?.["~standard"]) throw new TypeError('body must be a Standard Schema, "json", "text" or "bytes"');
  return async (message) => {
    const result = await format["~standard"].validate(parse(message));
    if (!result.issues) return result.value;
    const findings = result.issues.map((issue) => {
      const path = Array.from(issue.path ?? [], (part) => String(typeof part === "object" ? part.key : part));
      return `${path.join(".") || "the body"}: ${issue.message}`;
    });
    throw new Malformed(findings.join("; "));
  };
}

module.exports = { decoder, encode };
