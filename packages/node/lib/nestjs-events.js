"use strict";
// Reads a message as NestJS's own transports do, so that handlers get the payload and the context that they know.
//
// Each exported function makes an Event, whose pattern selects the handler. It has a requestId if a caller waits for a
// reply. Its context also gets Holdfast's own message, as the property message. Throwing Malformed sets a message aside
// without a retry; with an empty text, its cause describes it.

const { KafkaContext, KafkaHeaders, KafkaParser, RmqContext } = require("@nestjs/microservices");
const { Channel } = require("./nestjs-channel");
const { addFailure } = require("./nestjs-failures");
const { keyBytes } = require("./text");
const { Malformed, Verdict } = require("./verdicts");

/** @import { Deserializer } from "@nestjs/microservices" */
/** @import { Message } from "../index" */
/** @typedef {{ pattern: string, data: unknown, context: object, channel?: Channel, requestId?: unknown }} Event */

const parser = new KafkaParser();
const envelopeFields = new Set(["pattern", "data", "id"]);

/** An RmqContext that notes whether the program has taken its channel, which is a sign that it acknowledges by hand. */
class WatchedRmqContext extends RmqContext {
  /** @override */
  getChannelRef() {
    const channel = super.getChannelRef();
    channel.isTaken = true;
    return channel;
  }
}

/**
 * Reads a record as Transport.KAFKA does. The pattern is the topic.
 * @type {(message: Message) => Event}
 */
function kafkaEvent(message) {
  const { exchange: topic, partition, offset, headers } = message;
  const key = message.orderingKey || message.key; // the record's key; the driver may show it in either
  const record = parser.parse({
    topic, partition, offset, headers,
    key: key ? keyBytes(key) : null, // a binary key comes as Base64
    value: message.tombstone ? null : message.body, // a tombstone is a record without a value
    timestamp: String(Date.parse(message.timestamp)), // milliseconds as a string, as in KafkaJS
  });
  // The holdfast binary commits the offsets and sends the heartbeats, so the context's functions for those do nothing.
  const doNothing = async () => {};
  // The arguments are the record, its partition and topic, the consumer, and the heartbeat.
  const context = new KafkaContext(/** @type {any} */ ([record, partition, topic, { commitOffsets: doNothing }, doNothing]));
  const requestId = headers[KafkaHeaders.REPLY_TOPIC] ? headers[KafkaHeaders.CORRELATION_ID] : undefined;
  // As in NestJS, the payload of a record without a value is the whole record.
  return { pattern: topic, data: record.value ?? record, context: Object.assign(context, { message }), requestId };
}

/**
 * Parses the body as JSON. If that fails, it returns the text or the bytes, provided that the content type names
 * another format. Otherwise the message is malformed.
 * @param {Message} message
 */
function parseBody({ body, contentType, tombstone }) {
  if (tombstone) return null;
  try {
    return JSON.parse(body.toString());
  } catch (cause) {
    if (contentType === "" || contentType.includes("json")) throw new Malformed("", { cause });
    return contentType.startsWith("text/") ? body.toString() : body;
  }
}

/**
 * Reports whether body is the { pattern, data, id } that NestJS's client sends, and not data with a field named
 * pattern.
 * @type {(body: any, message: Message) => boolean}
 */
function isEnvelope(body, { type, correlationId }) {
  if (body?.pattern === undefined) return false;
  if (correlationId !== "" && body.id === correlationId) return true; // a request, to which a serializer may have added fields
  const hasOnlyEnvelopeFields = Object.keys(body).every((name) => envelopeFields.has(name));
  if (!hasOnlyEnvelopeFields) return false;
  return "data" in body || !type; // without data, it is an envelope only if no type could select the handler
}

/**
 * Makes the Event of an envelope. A pattern that is an object, such as { cmd: "sum" }, becomes its JSON.
 * @type {(packet: { pattern?: unknown, data?: unknown, id?: unknown }, message: Message) => Event}
 */
function packetEvent(packet, message) {
  const pattern = typeof packet.pattern === "string" ? packet.pattern : String(JSON.stringify(packet.pattern));
  return { pattern, data: packet.data, ...rmqContext(message, pattern), requestId: packet.id };
}

/**
 * Reads a message with the program's own deserializer.
 * @type {(message: Message, deserializer: Deserializer) => Promise<Event>}
 */
async function deserializedEvent(message, deserializer) {
  let body = message.body.toString();
  try {
    body = JSON.parse(body);
  } catch {
    // As in NestJS, the deserializer gets the text if it is not JSON.
  }
  try {
    return packetEvent(await deserializer.deserialize(body, propertiesOf(message)), message);
  } catch (cause) {
    throw cause instanceof Verdict ? cause : new Malformed("", { cause });
  }
}

/**
 * Returns the message's properties as amqplib shows them: under its names, and without the empty ones.
 * @param {Message} message
 */
function propertiesOf({ id, type, headers, correlationId, replyTo, contentType, appId }) {
  const given = Object.entries({ messageId: id, type, headers, correlationId, replyTo, contentType, appId }).filter(([, value]) => value);
  return Object.fromEntries(given);
}

/**
 * Reads a message as Transport.RMQ does. Without NestJS's envelope, the pattern is the message's type, or else its key
 * or exchange, whichever has a handler.
 * @type {(message: Message, hasHandler: (pattern: string) => boolean) => Event}
 */
function queueEvent(message, hasHandler) {
  const body = parseBody(message);
  if (isEnvelope(body, message)) return packetEvent(body, message);
  // Only a Kafka record has a partition. Its key is usually data, so its topic (exchange) comes first.
  const names = message.partition === undefined ? [message.key, message.exchange] : [message.exchange, message.key];
  const pattern = message.type || (names.find(hasHandler) ?? names[0]);
  return { pattern, data: body, ...rmqContext(message, pattern) };
}

/**
 * Makes the RmqContext, with a stand-in for amqplib's channel. A nack during the call counts as its failure, also if
 * the handler returns normally.
 * @type {(message: Message, pattern: string) => { context: object, channel: Channel }}
 */
function rmqContext(message, pattern) {
  const { body, exchange, key, redelivered } = message;
  const delivery = { content: body, fields: { exchange, routingKey: key, redelivered }, properties: propertiesOf(message) };
  const channel = new Channel(delivery.fields, (verdict) => addFailure(context, verdict));
  /** @type {RmqContext} */
  const context = new WatchedRmqContext([delivery, channel, pattern]);
  return { channel, context: Object.assign(context, { message }) };
}

module.exports = { deserializedEvent, kafkaEvent, queueEvent };
