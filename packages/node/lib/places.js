"use strict";
// Finds the place that a message came from, which is its queue and type. It keeps track of the running handler's call
// for that.
//
// The inbox is a table with a record for each handled message, by inbox name (consumer) and id. Two handlers that share
// a name and an id would take each other's messages for duplicates. So a record notes its place, and the database
// refuses an id from another one until a person has declared whether the two do the same work.

const { AsyncLocalStorage } = require("./builtins");

/** @import { Message } from "../index" */
/** @typedef {{ queue: string, type: string }} Place an unknown part is empty */
/** @typedef {{ messages: readonly Message[] }} RunningCall */

const maxPlaceBytes = 1024;

/** @type {WeakMap<Message, string>} the type that the inbox compares, which the binary chooses; a test's message has none */
const inboxTypes = new WeakMap();

/** @type {import("node:async_hooks").AsyncLocalStorage<RunningCall>} */
const runningCall = new AsyncLocalStorage();

/**
 * Runs a handler with its messages in the async context, where placeOf finds them if `once` is given only an id.
 * @type {<T>(messages: readonly Message[], work: () => Promise<T>) => Promise<T>}
 */
async function inCall(messages, work) {
  const call = { messages };
  try {
    return await runningCall.run(call, work);
  } finally {
    call.messages = []; // a timer or a connection that the handler has opened keeps this context after the call
  }
}

/** Returns the call of the handler that is running, if there is one. */
function currentCall() {
  return runningCall.getStore();
}

/**
 * Returns the place of a message, or undefined if nothing is known. For a bare id, it returns the place of the running
 * handler's message, or what all messages of its batch have in common.
 * @type {(message: any) => Place | undefined}
 */
function placeOf(message) {
  const messages = typeof message?.queue === "string" ? [message] : (currentCall()?.messages ?? []);
  const place = { queue: commonText(messages.map(({ queue }) => queue)), type: commonText(messages.map(typeOf)) };
  return place.queue || place.type ? place : undefined;
}

/** @type {(message: Message, type: string) => void} */
function setInboxType(message, type) {
  inboxTypes.set(message, type);
}

/**
 * Returns the binary's choice. A message of a test has its type, or else its key, unless that only repeats the queue's name.
 * @param {Message} message
 */
function typeOf(message) {
  const { type, key, queue } = message;
  return inboxTypes.get(message) ?? (type || (key === queue ? "" : key));
}

/**
 * Returns the text that all values share, or "". A text that the database would refuse gives "" too, because it must
 * not fail the message.
 * @param {unknown[]} values
 */
function commonText(values) {
  const [text] = values;
  if (typeof text !== "string" || values.some((value) => value !== text)) return "";
  const isStorable = Buffer.byteLength(text) <= maxPlaceBytes && !text.includes("\0") && !/\p{Surrogate}/u.test(text);
  return isStorable ? text : "";
}

module.exports = { currentCall, inCall, placeOf, setInboxType };
