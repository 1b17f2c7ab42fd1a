"use strict";
// Reads a message as NestJS's own transports do, so that handlers get the payload and the context that they know.

const { KafkaContext, KafkaHeaders, KafkaParser, RmqContext } = require("@nestjs/microservices");
const { addFailure } = require("./nestjs-failures");
const { keyBytes } = require("./text");
const { Malformed, Park, Retry } = require("./verdicts");

/** @import { Message } from "../index" */
/** @typedef {{ pattern: string, data: unknown, context: object, wantsReply: boolean }} Event */

const parser = new KafkaParser();
const envelopeFields = new Set(["pattern", "data", "id"]);

/** @type {(message: Message) => Event} */
function kafkaEvent(message) {
  const { exchange: topic, partition, offset, headers } = message;
  const key = message.orderingKey || message.key;
  const record = parser.parse({
    topic, partition, offset, headers,
    key: key ? keyBytes(key) : null,
    value: message.tombstone ? null : message.body,
    timestamp: String(Date.parse(message.timestamp)),
  });
  const byTheBinary = async () => {};
  const context = new KafkaContext(/** @type {any} */ ([record, partition, topic, { commitOffsets: byTheBinary }, byTheBinary]));
  const wantsReply = Boolean(headers[KafkaHeaders.REPLY_TOPIC] && headers[KafkaHeaders.CORRELATION_ID]);
  return { pattern: topic, data: record.value ?? record, context: Object.assign(context, { message }), wantsReply };
}

/** @param {Message} message */
function parseBody({ body, contentType, tombstone }) {
  if (tombstone) return null;
  try {
    return JSON.parse(body.toString());
  } catch (cause) {
    if (contentType === "" || contentType.includes("json")) throw new Malformed("", { cause });
    return contentType.startsWith("text/") ? body.toString() : body;
  }
}

/** @type {(message: Message, hasHandler: (pattern: string) => boolean) => Event} */
function queueEvent(message, hasHandler) {
  const body = parseBody(message);
  const isEnvelope = body?.pattern !== undefined && Object.keys(body).every((name) => envelopeFields.has(name));
  if (isEnvelope && ("data" in body || !message.type)) {
    const pattern = typeof body.pattern === "string" ? body.pattern : JSON.stringify(body.pattern);
    return { pattern, data: body.data, context: rmqContext(message, pattern), wantsReply: body.id !== undefined };
  }
  const names = message.partition === undefined ? [message.key, message.exchange] : [message.exchange, message.key]; // Kafka's key is usually data
  const pattern = message.type || (names.find(hasHandler) ?? names[0]);
  return { pattern, data: body, context: rmqContext(message, pattern), wantsReply: false };
}

/** @type {(message: Message, pattern: string) => object} */
function rmqContext(message, pattern) {
  const { body, exchange, key, redelivered, id, type, headers, correlationId, replyTo, contentType, appId } = message;
  const given = Object.entries({ messageId: id, type, headers, correlationId, replyTo, contentType, appId }).filter(([, value]) => value);
  const delivery = { content: body, fields: { exchange, routingKey: key, redelivered }, properties: Object.fromEntries(given) };
  /** @type {(delivery: unknown, requeue?: boolean) => void} */
  const reject = (_, requeue = true) => addFailure(context, new (requeue ? Retry : Park)("the handler has rejected the message"));
  /** @type {(delivery: unknown, allUpTo?: boolean, requeue?: boolean) => void} */
  const nack = (rejected, _, requeue) => reject(rejected, requeue);
  const context = new RmqContext([delivery, { ack() {}, nack, reject }, pattern]);
  return Object.assign(context, { message });
}

module.exports = { kafkaEvent, queueEvent };
